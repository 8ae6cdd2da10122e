package rpc

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// lostAfter is from when on an attempt to connect is taken for lost, if its daemon turns out to be there.
const lostAfter = 50 * time.Millisecond

// errBack ends such an attempt.
var errBack = errors.New("the daemon is back")

// attempts are those to connect that are under way. TCP repeats one that a dead host left unanswered after a second,
// and all messages to that host wait behind it: those too that let it in when it is back.
type attempts struct {
	mu sync.Mutex
	to map[string]*attempt // the last, by address
}

type attempt struct {
	began time.Time
	end   context.CancelCauseFunc
}

// connect tries to, and once more if the daemon calls meanwhile.
func (a *attempts) connect(ctx context.Context, address string, try func(context.Context) (net.Conn, error)) (net.Conn, error) {
	first, end := context.WithCancelCause(ctx)
	defer end(nil)
	done := a.begin(address, &attempt{time.Now(), end})
	c, err := try(first)
	done()
	if err != nil && errors.Is(context.Cause(first), errBack) {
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

// calledBy notes that the daemon at an address is there.
func (a *attempts) calledBy(address string, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if one := a.to[address]; one != nil && now.Sub(one.began) >= lostAfter {
		one.end(errBack)
	}
}
