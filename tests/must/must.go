// Package must provides helpers for setup steps that a test cannot continue without, and selects tests by suite.
package must

import (
	"fmt"
	"time"
)

// Test is implemented by the tests and benchmarks of packages testing and rapid.
type Test interface {
	Helper()
	Fatal(args ...any)
}

// Do fails the test at the caller's line if err is not nil. Use it for errors that are not the subject of the test.
func Do(t Test, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

// Await polls until ok returns true. After the timeout, it fails the test with a message that ends with what.
func Await(t Test, timeout time.Duration, what string, ok func() bool) {
	t.Helper()
	// The pause grows, so that a short wait ends promptly and a long one uses little CPU time.
	const pauseMax = 10 * time.Millisecond
	deadline := time.Now().Add(timeout)
	for pause := time.Millisecond; !ok(); pause = min(pause+time.Millisecond, pauseMax) {
		if time.Now().After(deadline) {
			t.Fatal(fmt.Sprintf("timed out after %v waiting until %s", timeout, what))
		}
		time.Sleep(pause)
	}
}
