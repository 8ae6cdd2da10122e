package rpc

import (
	"sync"
	"time"

	"rollcall/control/rules"
)

// idleClass is a class of idle outbound connections with limits of its own, so that it cannot evict the connections of
// another class. A request may use a connection of any class.
type idleClass int

const (
	idlePersistent idleClass = iota // to a peer in persistentPeers
	idleOrdinary
	idleReply // last used for a low-priority reply
	idleClasses
)

// These limits apply to idle connections that are not persistent.
const (
	idleClientTimeout = 20 * time.Second // shorter than any server's idleTimeout
	idleMax           = 2 * rules.Slots  // enough for a group and the level above it
	replyIdleMax      = 128
)

// idleLimits holds the number of connections that each class keeps, and the time for which it keeps them.
var idleLimits = [idleClasses]struct {
	count int
	age   time.Duration
}{
	idlePersistent: {persistentMax, persistentFor},
	idleOrdinary:   {idleMax, idleClientTimeout},
	idleReply:      {replyIdleMax, idleClientTimeout},
}

// outbound tracks the connections of a sender by RPC address. An idle connection has no goroutine and no timer.
type outbound struct {
	mu       sync.Mutex
	idle     [idleClasses]lru[string, *outboundConn]
	requests map[string]int // requests counts the requests in progress.
	closedAt time.Time      // closedAt is the time of the last call of closeAll.
}

// begin records the start of a request, and must be followed by end. If reuse is set and a connection to the peer is
// idle, begin passes that connection to the caller. Otherwise it returns nil.
func (o *outbound) begin(to string, reuse bool, now time.Time) *outboundConn {
	o.expire(now)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.requests == nil {
		o.requests = map[string]int{}
	}
	o.requests[to]++
	if !reuse {
		return nil
	}
	return o.take(to)
}

// take removes and returns an idle connection to a peer, or returns nil. The caller must hold o.mu.
func (o *outbound) take(to string) *outboundConn {
	for class := range o.idle {
		if c, ok := o.idle[class].get(to); ok {
			o.idle[class].remove(to)
			return c
		}
	}
	return nil
}

// end records the end of a request.
func (o *outbound) end(to string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.requests[to]--; o.requests[to] == 0 {
		delete(o.requests, to)
	}
}

// isBusy reports whether a request to a peer is in progress.
func (o *outbound) isBusy(to string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.requests[to] > 0
}

// keep stores a connection that has become idle, or closes it if its class already contains one to that peer. A second
// connection to a persistent peer counts as one that is not persistent.
func (o *outbound) keep(to string, c *outboundConn, why purpose, persistent bool, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	class := idleOrdinary
	if persistent && !o.idle[idlePersistent].has(to) {
		class = idlePersistent
	} else if why == forReply {
		class = idleReply
	}
	if o.idle[class].has(to) || !c.dialedAt.After(o.closedAt) {
		go c.abort()
		return
	}
	c.idleSince = now
	o.idle[class].put(to, c)
	if _, evicted, ok := o.idle[class].trim(idleLimits[class].count); ok {
		go evicted.abort()
	}
}

// expire closes the connections that have been idle for too long. It returns immediately.
func (o *outbound) expire(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for class := range o.idle {
		for idle := &o.idle[class]; idle.len() > 0; {
			to, c := idle.oldest()
			if now.Sub(c.idleSince) < idleLimits[class].age {
				break
			}
			idle.remove(to)
			go c.abort()
		}
	}
}

// closeTo closes the idle connections to one peer.
func (o *outbound) closeTo(to string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for c := o.take(to); c != nil; c = o.take(to) {
		go c.abort()
	}
}

// closeAll closes all idle connections. The connections that are in use are closed when they become idle.
func (o *outbound) closeAll() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closedAt = time.Now()
	for class := range o.idle {
		for c := range o.idle[class].values {
			go c.abort()
		}
	}
	clear(o.idle[:])
}
