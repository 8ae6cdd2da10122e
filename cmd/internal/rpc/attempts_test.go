package rpc

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"
)

// TestConnectsAnewToWhoCalls: an attempt that got no answer is made anew as soon as that daemon calls, but not one that
// has just begun, nor one to another.
func TestConnectsAnewToWhoCalls(t *testing.T) {
	unanswered := errors.New("no answer")
	for _, c := range []struct {
		caller string
		after  time.Duration
		tries  int
	}{
		{"a:1", time.Minute, 2},
		{"a:1", 0, 1},
		{"b:1", time.Minute, 1},
	} {
		var a attempts
		began, tries := time.Now(), 0
		_, err := a.connect(t.Context(), "a:1", func(ctx context.Context) (net.Conn, error) {
			tries++
			a.calledBy(c.caller, began.Add(c.after))
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			return nil, unanswered
		})
		if tries != c.tries || !errors.Is(err, unanswered) || len(a.to) > 0 {
			t.Errorf("%s calls after %v: %d tries, %v, %d under way; want %d", c.caller, c.after, tries, err, len(a.to), c.tries)
		}
	}
}
