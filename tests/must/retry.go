package must

import "fmt"

// attemptsMax is how often Retry runs an attempt at most.
const attemptsMax = 4

// RetriedTest is the part of testing.TB that Retry uses.
type RetriedTest interface {
	Helper()
	Failed() bool
	Attr(key, value string)
	Skip(args ...any)
}

// Retry is the only way in which a test may repeat itself. It calls attempt until an attempt decides the test. Such an
// attempt reports its failures to the test as usual, and returns "". An attempt that proves nothing, for example
// because the computer stalled, returns the reason instead.
//
// Retry records each repetition in an attribute. If no attempt decides the test, Retry marks it as inconclusive and
// skips it. Calls must not be nested.
func Retry(t RetriedTest, attempt func() (reason string)) {
	t.Helper()
	for number := 1; ; number++ {
		reason := oneLine(attempt())
		if reason == "" || t.Failed() {
			return
		}
		if number == attemptsMax {
			reason = fmt.Sprintf("none of %d attempts decided the test; in the last one, %s", attemptsMax, reason)
			t.Attr(AttrInconclusive, reason)
			t.Skip("inconclusive: " + reason)
			return
		}
		t.Attr(AttrRetried, reason)
	}
}
