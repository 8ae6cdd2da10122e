package scale

import (
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file models the sending side of cmd/internal/rpc, and rpc_server.go the receiving side.

// CPU times of the real daemon. BenchmarkCall in cmd/internal/rpc measures both ends of an RPC together, so the split
// between the ends is an estimate. BenchmarkContent in this package measures the last two.
const (
	handshakeCPU = 500 * time.Microsecond // at each end
	callCPU      = 15 * time.Microsecond  // at each end, over an open connection

	// The following times are for each 1,000 bytes of JSON.
	encodeCPU  = 13 * time.Microsecond // to encode and compress a message
	sendCPU    = 2 * time.Microsecond
	receiveCPU = 11 * time.Microsecond
	packCPU    = 3 * time.Microsecond // to turn a view into a delta
	applyCPU   = 6 * time.Microsecond // to turn a delta into a view
)

// Timeouts and limits of the sender.
const (
	dialTimeout = time.Second
	sendTimeout = 5 * time.Second
	keepAlive   = 20 * time.Second       // after which an idle connection is closed, unless it is persistent
	retransmit  = 200 * time.Millisecond // TCP's first timeout on an open connection

	queueMax        = 64 // messages for one destination
	largeMessage    = 4 << 10
	backoffMin      = 25 * time.Millisecond
	backoffMaxPeer  = 250 * time.Millisecond
	backoffMaxOther = 2 * time.Second
)

// endpoint is the RPC state of a running daemon. A crash discards it, which ends its calls and connections.
type endpoint struct {
	host *host

	// The daemon has two CPUs. The model gives one to handshakes and the other to messages.
	handshakes, messages cpu

	outboxes  map[string]*outbox // by address: a name and an IP address of one daemon share no connection
	encoded   any                // the last large payload, whose encoding the next receiver shares
	replyRate rateLimit
	keepDue   bool // whether a refresh of the persistent connections is scheduled

	server
}

// cpu does work in the order of arrival.
type cpu struct{ freeAt time.Duration }

// run queues work, and returns how long from now it takes to finish.
func (c *cpu) run(now, work time.Duration) time.Duration {
	c.freeAt = max(c.freeAt, now) + work
	return c.freeAt - now
}

// message is a protocol.Message with its size as JSON.
type message struct {
	protocol.Message
	size int
	// payload identifies the roster or group state that makes the message large. It is nil for a small message.
	payload any
}

// isDeferrable reports whether the message has low priority between daemons that do not know each other.
func (m *message) isDeferrable() bool {
	if m.Level == 0 {
		return m.Kind == protocol.MessageJoin || m.Kind == protocol.MessageAnswer
	}
	return m.Kind == protocol.MessageWant || m.Kind == protocol.MessageGroupState
}

// replaces reports whether the message makes an older, queued one obsolete. Small deltas build on each other.
func (m *message) replaces(o *message) bool {
	switch {
	case m.Forward != nil || m.Kind != o.Kind || m.Level != o.Level || m.Group != o.Group || m.Seat != o.Seat || m.Instance != o.Instance:
		return false
	case m.GroupState != nil:
		return m.payload != nil && o.payload != nil
	case m.Answer != nil && o.Answer != nil && m.Answer.Status != o.Answer.Status:
		return false
	}
	return m.Kind == protocol.MessageWant || m.Version == o.Version && m.Holds == o.Holds && m.Name == o.Name && m.Inquiry == o.Inquiry
}

// cost scales a CPU time per 1,000 bytes to the message.
func (m *message) cost(perKB time.Duration) time.Duration {
	return perKB * time.Duration(m.size) / 1000
}

// outbox holds the queue and the connection for one destination. It has one call in flight at most.
type outbox struct {
	from       *endpoint
	to         *host // nil if the name does not resolve
	queue      []*message
	inFlight   *message
	running    bool
	conn       *connection // nil or closed if there is none
	persistent bool
	failures   int           // consecutive failed calls
	began      time.Duration // when the last call began
}

func (e *endpoint) outbox(address string) *outbox {
	b := e.outboxes[address]
	if b == nil {
		b = &outbox{from: e, to: e.host.w.resolve(address)}
		e.outboxes[address] = b
	}
	return b
}

// SendMessage implements world.Host.
func (h *host) SendMessage(l *protocol.Envelope) {
	m := h.w.newMessage(&l.Message)
	if !h.rpc.answerInline(l.To, m) {
		h.rpc.outbox(l.To).send(m)
	}
}

// send queues a message. A nil message only opens the connection.
func (box *outbox) send(m *message) {
	switch {
	case m == nil:
	case m.GroupState != nil && m.payload != nil && box.inFlight != nil && box.inFlight.payload == m.payload:
		return
	default:
		box.queue = slices.DeleteFunc(box.queue, func(o *message) bool { return o != nil && m.replaces(o) })
		box.queue = box.queue[max(0, len(box.queue)+1-queueMax):]
	}
	box.queue = append(box.queue, m)
	if !box.running {
		box.running = true
		box.next()
	}
}

// next begins the next call when the sender's rules allow it.
func (box *outbox) next() {
	e, w := box.from, box.from.host.w
	switch {
	case !e.isRunning():
	case len(box.queue) == 0:
		box.queue, box.running = nil, false
	case box.backoff() > 0:
		w.After(box.backoff(), box.next)
	default:
		box.inFlight, box.queue, box.began = box.queue[0], box.queue[1:], w.Now
		(&call{outbox: box, m: box.inFlight, deadline: w.Now + sendTimeout}).begin()
	}
}

// backoff returns how long the next call must still wait after failed ones.
func (box *outbox) backoff() time.Duration {
	h := box.from.host
	if box.failures == 0 {
		return 0
	}
	limit := backoffMaxOther
	if m := box.queue[0]; m != nil && m.Kind == protocol.MessageJoin || box.to != nil && h.hasPriorityFor(box.to) {
		limit = backoffMaxPeer
	}
	return box.began + min(backoffMin<<min(box.failures-1, 16), limit) - h.w.Now
}

// isRunning reports whether the daemon has not crashed.
func (e *endpoint) isRunning() bool { return e.host.rpc == e }

// hasPriorityFor reports whether another host has priority here, as a contact or as a member of a roster.
func (h *host) hasPriorityFor(other *host) bool {
	return slices.Contains(h.w.contacts, other.peer.RPC) ||
		slices.ContainsFunc(h.rosters[:], func(r *rules.Roster) bool { return r != nil && r.Named(other.peer.Name) != nil })
}

// keepConnections opens the persistent connections that the daemon asks for, in both directions. Like the real daemon,
// it does so a moment after a change.
func (e *endpoint) keepConnections() {
	if e.keepDue {
		return
	}
	e.keepDue = true
	e.host.w.After(time.Second/2, func() {
		if e.keepDue = false; !e.isRunning() {
			return
		}
		for _, address := range e.host.daemon.Callees() {
			b := e.outbox(address)
			if b.persist(); b.to.up {
				b.to.rpc.outbox(e.host.peer.RPC).persist()
			}
		}
	})
}

func (box *outbox) persist() {
	open := box.conn.isOpen()
	if box.persistent = true; !open && !box.running {
		box.send(nil)
	}
}

// call is one attempt to deliver a message.
type call struct {
	*outbox
	m        *message
	server   *endpoint // the daemon that the connection leads to
	deadline time.Duration
	ended    bool
	answer   *message // travels in the response
}

// begin uses the open connection, or dials.
func (c *call) begin() {
	from, to := c.from.host, c.to
	switch {
	case to == nil:
		from.w.After(time.Millisecond, c.fail)
	case c.conn.isOpen():
		c.server = c.conn.server
		c.request()
	case to.firewalled || from.w.lost(from, to) || from.w.lost(to, from):
		from.w.After(dialTimeout, c.fail)
	default:
		c.server = to.rpc
		wait, ok := time.Duration(0), true
		if c.isLowPriorityReply() {
			wait, ok = c.from.replyRate.reserve(from.w.Now)
		}
		if !ok {
			from.w.After(0, c.fail)
			return
		}
		c.after(wait+3*frameLatency, func() { c.server.accept(c) })
	}
}

func (c *call) isLowPriorityReply() bool {
	h, m := c.from.host, c.m
	return m != nil && m.isDeferrable() &&
		(m.Kind == protocol.MessageAnswer || m.Kind == protocol.MessageGroupState) && !h.hasPriorityFor(c.to)
}

// after continues the call when d has passed. The call times out instead if that is too late or the server crashes.
func (c *call) after(d time.Duration, then func()) {
	w := c.from.host.w
	if w.Now+d > c.deadline {
		c.timeOut()
		return
	}
	w.After(d, func() {
		if c.server.isRunning() {
			then()
		} else {
			c.timeOut()
		}
	})
}

func (c *call) timeOut() {
	w := c.from.host.w
	w.After(c.deadline-w.Now, c.fail)
}

// request encodes and sends the message over the open connection.
func (c *call) request() {
	e, m, w := c.from, c.m, c.from.host.w
	c.conn.usedAt = w.Now
	if m == nil {
		c.end()
		return
	}
	work := callCPU + m.cost(sendCPU)
	if m.payload == nil || m.payload != e.encoded {
		work += m.cost(encodeCPU)
	}
	if m.payload != nil && m.payload != e.encoded {
		if e.encoded = m.payload; m.GroupState != nil {
			work += m.cost(packCPU)
		}
	}
	w.meter.message(e.host, c.to, m)
	c.transmit(e.messages.run(w.Now, work)+frameLatency, retransmit)
}

// transmit lets the request arrive after d. If the network loses it, TCP sends it again after a timeout that doubles.
func (c *call) transmit(d, timeout time.Duration) {
	c.after(d, func() {
		if from := c.from.host; from.w.lost(from, c.to) || from.w.lost(c.to, from) {
			c.transmit(timeout, 2*timeout)
			return
		}
		c.server.receive(c)
	})
}

// respond ends the call when the response has arrived.
func (c *call) respond() {
	c.from.host.w.After(frameLatency, func() {
		if c.answer != nil && c.from.isRunning() {
			c.from.host.deliver(delivery{m: &c.answer.Message})
		}
		c.end()
	})
}

// fail ends the call and its connection.
func (c *call) fail() {
	if !c.ended {
		c.conn.close()
		c.finish(c.failures + 1)
	}
}

func (c *call) end() { c.finish(0) }

// finish ends the call, and begins the outbox's next one.
func (c *call) finish(failures int) {
	c.ended, c.inFlight, c.failures = true, nil, failures
	c.next()
}
