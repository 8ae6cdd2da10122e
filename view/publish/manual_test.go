package publish_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestManualCompiles: programs that the manual shows are parts of the examples beside this test.
func TestManualCompiles(t *testing.T) {
	examples := readFile(t, "example_test.go")
	shown := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(readFile(t, "../../docs/programs.md"), -1)
	if len(shown) == 0 {
		t.Fatal("the manual shows no program")
	}
	for _, program := range shown {
		if indented := regexp.MustCompile(`(?m)^(.)`).ReplaceAllString(program[1], "\t$1"); !strings.Contains(examples, indented) {
			t.Errorf("no example has this program of the manual:\n%s", program[1])
		}
	}
}
