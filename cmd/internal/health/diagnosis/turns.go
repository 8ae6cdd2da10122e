package diagnosis

import (
	"sync"
	"time"
)

// turnWait is how long a query waits for the previous ones.
const turnWait = time.Second

// turns lets the queries to a group's leader share one connection. Each simultaneous query would cost both ends a TLS
// handshake, and after a cluster has started, all its members have queries for every screen.
type turns struct {
	byGroup sync.Map // byGroup holds a channel for each group, which is full while a query has its turn.
}

// take waits until the previous queries to a group's leader have ended, but at most for turnWait. The caller must call
// end after its query.
func (t *turns) take(group uint16) (end func()) {
	stored, _ := t.byGroup.LoadOrStore(group, make(chan struct{}, 1))
	turn := stored.(chan struct{})
	select {
	case turn <- struct{}{}:
		return func() { <-turn }
	case <-time.After(turnWait):
		return func() {}
	}
}
