package rpc

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"
)

// A connection attempt without an answer restarts as soon as that peer sends a message. An attempt that has just begun
// does not restart, and neither does an attempt to another peer.
func TestDialRestartsWhenPeerReturns(t *testing.T) {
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
			a.peerIsUp(c.caller, began.Add(c.after))
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			return nil, unanswered
		})
		if tries != c.tries || !errors.Is(err, unanswered) || len(a.to) > 0 {
			t.Errorf("message from %s after %v: got %d tries, error %v and %d pending attempts; want %d tries",
				c.caller, c.after, tries, err, len(a.to), c.tries)
		}
	}
}
