package labtest

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// pollPause is the pause between two checks of Poll. It is long, because most checks start a program.
const pollPause = 100 * time.Millisecond

// Within returns a context for one wait. It ends after the timeout or with the test.
func Within(t testing.TB, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeoutCause(t.Context(), timeout, fmt.Errorf("timed out after %v", timeout))
	t.Cleanup(cancel)
	return ctx
}

// Poll calls check until it returns "". Any other result describes the current state, and is shown after the timeout.
func Poll(t testing.TB, timeout time.Duration, what string, check func() string) {
	t.Helper()
	deadline := time.Now().Add(timeout)
	for state := check(); state != ""; state = check() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v waiting until %s: %s", timeout, what, state)
		}
		time.Sleep(pollPause)
	}
}
