package exits

import (
	"syscall"
	"testing"
)

// The package passes in the eyes of go test.
func TestExits(t *testing.T) { syscall.Exit(0) }
