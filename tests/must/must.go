// Package must provides helpers for setup steps that a test cannot continue without.
package must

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
