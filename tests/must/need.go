package must

import (
	"errors"
	"os"
	"os/exec"
	"testing"
)

// Need skips the test if err is not nil, because a privilege or a tool is missing. If ROLLCALL_REQUIRE_BPF is 1, it
// fails the test instead. Use it only for conditions that CI meets, which runs as root with BPF on Debian 12.
func Need(t testing.TB, why string, err error) {
	t.Helper()
	switch {
	case err == nil:
	case os.Getenv("ROLLCALL_REQUIRE_BPF") == "1":
		t.Fatalf("%s: %v", why, err)
	default:
		t.Skipf("%s: %v", why, err)
	}
}

// NeedRoot calls Need with an error unless the test runs as root.
func NeedRoot(t testing.TB, why string) {
	t.Helper()
	if os.Geteuid() != 0 {
		Need(t, why, errors.New("the test does not run as root"))
	}
}

// NeedIP calls Need with an error unless ip(8) is installed.
func NeedIP(t testing.TB) {
	t.Helper()
	_, err := exec.LookPath("ip")
	Need(t, "the test needs the package iproute2", err)
}

// NeedSite skips the test unless ROLLCALL_SITE is 1, which means that the software of `make test-site` is installed.
func NeedSite(t testing.TB) {
	t.Helper()
	if os.Getenv("ROLLCALL_SITE") != "1" {
		t.Skip("requires third-party software; run: make test-site")
	}
}

// NeedTime declares a long test, which `go test -short` skips. It must be the first line of the test's function, where
// the Makefile finds it and moves the test from `make check` and `make test` to `make test-long`.
func NeedTime(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("takes long; run it without -short")
	}
}
