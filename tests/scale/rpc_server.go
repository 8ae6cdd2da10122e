package scale

import (
	"slices"
	"time"

	"rollcall/control/protocol"
)

// Limits of the server.
const (
	priorityMax = 2048 // connections; another one evicts the connection that has been idle for longest
	idleMax     = 256  // the same for connections of low priority

	handshakeEvery   = time.Second / 500 // the rate of low-priority handshakes, in each direction
	handshakeBurst   = 256
	handshakeWaitMax = 500 * time.Millisecond
)

// server is the receiving side of an endpoint.
type server struct {
	inbound   []*connection
	rate      rateLimit
	answering *call // the request to join that the current step reads
}

// connection is a TLS connection from an outbox to a server.
type connection struct {
	client   *outbox
	server   *endpoint
	usedAt   time.Duration
	priority bool
	closed   bool
}

// isOpen reports whether the client can use the connection. It may be nil.
func (c *connection) isOpen() bool {
	if c == nil || c.closed || !c.client.from.isRunning() {
		return false
	}
	rebooted := !c.server.isRunning() && c.server.host.up // only a host that is up again resets the connection
	return !rebooted && (c.client.persistent || c.server.host.w.Now-c.usedAt < keepAlive)
}

func (c *connection) close() {
	if c != nil {
		c.closed = true
	}
}

// rateLimit is a token bucket for low-priority handshakes.
type rateLimit struct{ fullAt time.Duration }

// reserve takes a token and returns how long to wait for it. It takes none if the wait would be too long.
func (r *rateLimit) reserve(now time.Duration) (wait time.Duration, ok bool) {
	fullAt := max(r.fullAt, now) + handshakeEvery
	if wait = max(0, fullAt-now-handshakeBurst*handshakeEvery); wait > handshakeWaitMax {
		return 0, false
	}
	r.fullAt = fullAt
	return wait, true
}

// accept handles a new TCP connection.
func (e *endpoint) accept(c *call) {
	w := e.host.w
	if c.m == nil || !c.m.isDeferrable() || e.host.hasPriorityFor(c.from.host) {
		e.handshake(c, true)
	} else if wait, ok := e.rate.reserve(w.Now); ok {
		c.after(wait, func() { e.handshake(c, false) })
	} else {
		c.fail()
	}
}

// handshake spends the CPU time of both ends, and then lets the call send its request.
func (e *endpoint) handshake(c *call, priority bool) {
	w := e.host.w
	c.conn.close()
	c.conn = &connection{client: c.outbox, server: e, usedAt: w.Now, priority: priority}
	e.makeRoom(priority)
	e.inbound = append(e.inbound, c.conn)
	w.meter.connections = max(w.meter.connections, len(e.inbound))
	serverTakes := e.handshakes.run(w.Now, handshakeCPU)
	if !c.ended {
		c.after(serverTakes+frameLatency, func() { c.after(c.from.handshakes.run(w.Now, handshakeCPU), c.request) })
	}
}

// makeRoom evicts the connection that has been idle for longest, if its class is full.
func (e *endpoint) makeRoom(priority bool) {
	e.inbound = slices.DeleteFunc(e.inbound, func(c *connection) bool { return !c.isOpen() })
	var oldest *connection
	room := idleMax
	if priority {
		room = priorityMax
	}
	for _, c := range e.inbound {
		if c.priority == priority && c.client.inFlight == nil {
			if room--; oldest == nil || c.usedAt < oldest.usedAt {
				oldest = c
			}
		}
	}
	if room <= 0 {
		oldest.close()
	}
}

// receive decodes a request and hands it to the daemon's loop. The response to a join waits for the loop, so that it
// can carry the answer.
func (e *endpoint) receive(c *call) {
	h, m := e.host, c.m
	work := callCPU + m.cost(receiveCPU)
	if m.GroupState != nil {
		work += m.cost(applyCPU)
	}
	c.after(e.messages.run(h.w.Now, work), func() {
		if c.ended {
			return
		}
		if back := e.outboxes[m.From.RPC]; back != nil {
			back.failures = 0
		}
		if !m.isDeferrable() {
			c.conn.priority = true
		}
		h.w.meter.received(c.from.host, h, m)
		if m.Kind == protocol.MessageJoin {
			h.deliver(delivery{m: &m.Message, call: c})
			return
		}
		h.deliver(delivery{m: &m.Message})
		c.respond()
	})
}

// answerInline puts the first answer to a join into the response, and reports whether it did.
func (e *endpoint) answerInline(to string, m *message) bool {
	c := e.answering
	if c == nil || c.answer != nil || m.Kind != protocol.MessageAnswer || to != c.m.From.RPC {
		return false
	}
	c.answer = m
	e.host.w.meter.message(e.host, c.from.host, m)
	return true
}

// delivery is a message that waits for the daemon's loop.
type delivery struct {
	m    *protocol.Message
	call *call // the call that waits for the answer, or nil
}

func (h *host) deliver(d delivery) {
	h.inbox = append(h.inbox, d)
	h.stepSoon()
}

// dropInbox discards the messages of a daemon that ends.
func (h *host) dropInbox() {
	for _, d := range h.inbox {
		if d.call != nil {
			d.call.timeOut()
		}
	}
	h.inbox = nil
}
