package cli

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rollcall/view/publish"
)

func TestExitCodes(t *testing.T) {
	for want, err := range map[int]error{
		exitOK:          nil,
		exitError:       errors.New("other"),
		exitNoView:      fmt.Errorf("read: %w", errNoView),
		exitUnreachable: fmt.Errorf("reach: %w", publish.ErrUnreachable),
		exitTimeout:     fmt.Errorf("wait: %w", publish.ErrTimeout),
	} {
		if got := exitCode(err); got != want {
			t.Errorf("exit code of %v is %d, want %d", err, got, want)
		}
	}
	if exitCode(context.Canceled) != exitOK || exitCode(context.DeadlineExceeded) != exitTimeout {
		t.Error("want exitOK for an interrupt and exitTimeout for a deadline")
	}
	if exitCode(&publish.APIError{Status: 403, Message: "not entitled"}) != exitError {
		t.Error("want exitError for a rejected request")
	}
}

// TestInterruptedCommandFails checks that an interrupted command exits with an error, so that a script does not
// continue.
func TestInterruptedCommandFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, args := range [][]string{{"wait", "cn004", "alive"}, {"leave"}, {"vc", "stop", "mpi"}, {"view"}} {
		if r := invoke(ctx, start(t).socket, args...); r.code != exitError || !strings.Contains(r.errors, "interrupted") {
			t.Errorf("%v: %v", args, r)
		}
	}
}

// A script may run a command right after it has started the daemon, so no command may give up at the first attempt.
func TestLeaveWaitsForStartingDaemon(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"leave"}, {"leave", "--until-start"}} {
		began := time.Now()
		r := invoke(t.Context(), filepath.Join(t.TempDir(), "socket"), args...)
		if waited := time.Since(began); r.code != exitUnreachable || waited < time.Second {
			t.Errorf("%v gave up after %v: %v", args, waited, r)
		}
	}
}

// TestTimeoutAcceptsSecondsAndUnits checks that --timeout accepts plain seconds as well as durations with a unit.
func TestTimeoutAcceptsSecondsAndUnits(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"5": 5 * time.Second, "0.5": time.Second / 2, "1m30s": 90 * time.Second, "0": 0, "-3s": -1, "-3": -1, "soon": -1, "": -1,
	} {
		a := app{timeout: -1}
		if err := a.setTimeout(text); a.timeout != want || (err == nil) != (want >= 0) {
			t.Errorf("%q is %v, error %v; want %v", text, a.timeout, err, want)
		}
	}
}
