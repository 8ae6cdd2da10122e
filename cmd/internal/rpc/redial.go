package rpc

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// lostAfter is the age from which a pending connection attempt is considered lost if the peer turns out to be up.
const lostAfter = 50 * time.Millisecond

// errPeerIsBack cancels a connection attempt that is considered lost.
var errPeerIsBack = errors.New("the peer is reachable again")

// attempts tracks the connection attempts in progress, so that they can be restarted. TCP waits a second before it
// retransmits a SYN that a dead host ignored. All messages to that host wait behind the attempt, including those that
// readmit the host when it returns.
type attempts struct {
	mu sync.Mutex
	to map[string]*attempt // to holds the latest attempt for each address.
}

type attempt struct {
	began time.Time
	end   context.CancelCauseFunc
}

// connect calls try. It calls try a second time if a message from the peer cancels the first attempt.
func (a *attempts) connect(ctx context.Context, address string, try func(context.Context) (net.Conn, error)) (net.Conn, error) {
	first, end := context.WithCancelCause(ctx)
	defer end(nil)
	done := a.begin(address, &attempt{time.Now(), end})
	c, err := try(first)
	done()
	if err != nil && errors.Is(context.Cause(first), errPeerIsBack) {
		return try(ctx)
	}
	return c, err
}

func (a *attempts) begin(address string, one *attempt) (done func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.to == nil {
		a.to = map[string]*attempt{}
	}
	a.to[address] = one
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.to[address] == one {
			delete(a.to, address)
		}
	}
}

// peerIsUp records that the daemon at address has sent a message. It cancels a pending attempt that is at least
// lostAfter old.
func (a *attempts) peerIsUp(address string, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if one := a.to[address]; one != nil && now.Sub(one.began) >= lostAfter {
		one.end(errPeerIsBack)
	}
}
