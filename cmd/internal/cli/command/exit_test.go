package command

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"rollcall/view/publish"
)

func TestExitCodes(t *testing.T) {
	for want, err := range map[int]error{
		ExitOK:          nil,
		ExitError:       errors.New("other"),
		ExitNoView:      fmt.Errorf("read: %w", ErrNoView),
		ExitUnreachable: fmt.Errorf("reach: %w", publish.ErrUnreachable),
		ExitTimeout:     fmt.Errorf("wait: %w", publish.ErrTimeout),
	} {
		if got := exitCode(err); got != want {
			t.Errorf("exit code of %v is %d, want %d", err, got, want)
		}
	}
	if exitCode(context.Canceled) != ExitOK || exitCode(context.DeadlineExceeded) != ExitTimeout {
		t.Error("want exitOK for an interrupt and exitTimeout for a deadline")
	}
	if exitCode(&publish.APIError{Status: 403, Message: "not entitled"}) != ExitError {
		t.Error("want exitError for a rejected request")
	}
}

// TestTimeoutAcceptsSecondsAndUnits checks that --timeout accepts plain seconds as well as durations with a unit.
func TestTimeoutAcceptsSecondsAndUnits(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"5": 5 * time.Second, "0.5": time.Second / 2, "1m30s": 90 * time.Second, "0": 0, "-3s": -1, "-3": -1, "soon": -1, "": -1,
	} {
		a := App{Timeout: -1}
		if err := a.setTimeout(text); a.Timeout != want || (err == nil) != (want >= 0) {
			t.Errorf("%q is %v, error %v; want %v", text, a.Timeout, err, want)
		}
	}
}
