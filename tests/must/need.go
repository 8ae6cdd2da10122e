package must

import (
	"errors"
	"fmt"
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

// SkipForHost skips the test because the host's CPU, kernel or container lacks something that no package provides. CI
// allows such a skip, and the summary of the run names it.
func SkipForHost(t testing.TB, format string, args ...any) {
	t.Helper()
	reason := oneLine(fmt.Sprintf(format, args...))
	t.Attr(AttrHostLacks, reason)
	t.Skip(reason)
}
