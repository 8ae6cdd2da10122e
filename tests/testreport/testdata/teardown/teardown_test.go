package teardown

import (
	"log"
	"testing"
)

func TestMain(m *testing.M) {
	m.Run()
	log.Fatal("the teardown failed")
}

func TestPasses(t *testing.T) {}
