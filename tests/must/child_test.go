package must

import (
	"fmt"
	"strings"
	"testing"
)

// skipRecorder is a test that records the first line of the reason for a skip, and does not end.
type skipRecorder struct {
	testing.TB
	reason string
}

func (s *skipRecorder) Skipf(format string, args ...any) {
	s.reason, _, _ = strings.Cut("skipped: "+fmt.Sprintf(format, args...), "\n")
}

func TestSkipOfChildIsRepeated(t *testing.T) {
	for output, want := range map[string]string{
		"    a_test.go:1: a log\n--- PASS: TestA (0.00s)\n":      "",
		"    a_test.go:1: needs root\n--- SKIP: TestA (0.00s)\n": "skipped: needs root",
		"--- PASS: TestA (0.00s)\n    --- SKIP: TestA/b (0.00s)": "skipped: ",
	} {
		s := &skipRecorder{TB: t}
		SkipIfChildSkipped(s, []byte(output))
		if s.reason != want {
			t.Errorf("%q: got %q, want %q", output, s.reason, want)
		}
	}
}
