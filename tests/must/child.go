package must

import (
	"regexp"
	"testing"
)

// childSkip matches the announcement of a skipped test or subtest, and the message before it if there is one.
var childSkip = regexp.MustCompile(`(?m)(?:^ +\S+\.go:\d+: (.*)\n)?^ *--- SKIP: `)

// SkipIfChildSkipped skips the test if the child process that ran it with -test.v skipped it or one of its subtests.
// The exit status of such a child is 0, so the test would otherwise pass.
func SkipIfChildSkipped(t testing.TB, output []byte) {
	t.Helper()
	if match := childSkip.FindSubmatch(output); match != nil {
		t.Skipf("%s\nThe child process skipped a test:\n%s", match[1], output)
	}
}
