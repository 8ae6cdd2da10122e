package rpc

import (
	"slices"
	"time"

	"rollcall/control/protocol"
)

// queueMax is the number of transfers that may wait for one destination. Another one displaces the oldest.
const queueMax = 64

// transfer is one message, or all parts of one group state. It is queued, replaced and dropped as a whole, because the
// receiver can use a group state only if its parts arrive in order.
type transfer struct {
	topic  topic
	parts  []*payload
	sent   int // the number of parts whose RPC has begun
	queued time.Time
}

// topic identifies what a message is about. A message makes an earlier one with the same topic obsolete.
type topic struct {
	kind     protocol.MessageKind
	level    uint8
	group    uint16
	seat     bool
	instance uint32
	version  uint64 // a roster version, a generation, or the ID of a VM command
	name     string
	status   protocol.AnswerStatus
	holds    bool
	epoch    bool // whether the message reports a decided view
	inquiry  bool
	forward  [3]string // the original sender, the destination and the kind of a forwarded message

	// delta is the payload of a small group state. Each delta builds on the previous one, so none replaces another. If
	// a large group state is replaced, the receiver requests the missing data.
	delta *payload
}

func topicOf(p *payload) topic {
	m := &p.message
	t := topic{
		kind: m.Kind, level: m.Level, group: m.Group, seat: m.Seat, instance: m.Instance, version: m.Version, name: m.Name,
		holds: m.Holds, epoch: m.Epoch != 0, inquiry: m.Inquiry != protocol.Inquiry{},
	}
	if m.Answer != nil {
		t.status = m.Answer.Status
	}
	if f := m.Forward; f != nil {
		t.forward = [3]string{f.From.RPC, f.To, string(f.Kind)}
	}
	if m.Kind == protocol.MessageWant { // only the newest base matters
		t.version = 0
	}
	if m.GroupState != nil && !isLargeGroupState(m) {
		t.delta = p
	}
	return t
}

func isLargeGroupState(m *protocol.Message) bool {
	return m.GroupState != nil && (m.GroupState.Parts > 1 || len(m.GroupState.Body) >= compressMin)
}

// isComplete reports whether all parts of the transfer have been added.
func (t *transfer) isComplete() bool {
	c := t.parts[0].message.GroupState
	return c == nil || len(t.parts) >= c.Parts
}

// unsent returns the number of parts that are ready to be sent.
func (t *transfer) unsent() int { return len(t.parts) - t.sent }

// queue holds the messages for one destination.
type queue struct {
	current *transfer   // the transfer that is being sent, if any; it is never replaced
	waiting []*transfer // the other transfers, including those that have begun and wait for their next part
}

// add queues a message, and returns the number of messages that it dropped to make room.
func (q *queue) add(p *payload, now time.Time) (dropped int) {
	if c := p.message.GroupState; c != nil && c.Part > 0 {
		q.addPart(p)
		return 0
	}
	t := &transfer{topic: topicOf(p), parts: []*payload{p}, queued: now}
	if q.current != nil && isLargeGroupState(&p.message) && q.current.parts[0].holds(&p.message) {
		return 0 // the receiver repeated its request while the group state is in transit
	}
	if i := slices.IndexFunc(q.waiting, func(old *transfer) bool { return old.topic == t.topic }); i >= 0 {
		if old := q.waiting[i]; old.sent == 0 && old.parts[0].holds(&p.message) {
			old.queued = now // a repeat keeps its position, so that it cannot starve
			return 0
		}
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
	if len(q.waiting) >= queueMax {
		dropped = q.waiting[0].unsent()
		q.waiting = slices.Delete(q.waiting, 0, 1)
	}
	q.waiting = append(q.waiting, t)
	return dropped
}

// addPart appends a later part to its transfer. It ignores the part if the first one was ignored or has failed.
// Forwarded parts arrive between other messages, so several transfers can be incomplete.
func (q *queue) addPart(p *payload) {
	topic, c := topicOf(p), p.message.GroupState
	for _, t := range append([]*transfer{q.current}, q.waiting...) {
		if t == nil || t.topic != topic || t.isComplete() {
			continue
		}
		if first := t.parts[0].message.GroupState; c.Part == len(t.parts) && c.Seq == first.Seq && c.Parts == first.Parts {
			t.parts = append(t.parts, p)
			return
		}
	}
}

// hasGroupState reports whether any transfer is a group state.
func (q *queue) hasGroupState() bool {
	isGroupState := func(t *transfer) bool { return t != nil && t.topic.kind == protocol.MessageGroupState }
	return isGroupState(q.current) || slices.ContainsFunc(q.waiting, isGroupState)
}

// next returns the transfer to send from, or nil if no part is ready.
func (q *queue) next() *transfer {
	if q.current != nil && q.current.unsent() > 0 {
		return q.current
	}
	if i := slices.IndexFunc(q.waiting, func(t *transfer) bool { return t.unsent() > 0 }); i >= 0 {
		return q.waiting[i]
	}
	return nil
}

// peek returns the next message, or nil if there is none.
func (q *queue) peek() *payload {
	if t := q.next(); t != nil {
		return t.parts[t.sent]
	}
	return nil
}

// pop marks the message that peek returned as in flight.
func (q *queue) pop() {
	q.current = q.next()
	q.waiting = slices.DeleteFunc(q.waiting, func(t *transfer) bool { return t == q.current })
	q.current.sent++
}

// delivered records that the message in flight has arrived.
func (q *queue) delivered() {
	t := q.current
	if t.unsent() > 0 {
		return
	}
	if q.current = nil; !t.isComplete() {
		q.waiting = slices.Insert(q.waiting, 0, t)
	}
}

// abort records that the message in flight has failed. It drops the remaining parts of that message, and all messages
// that were queued before the given time. It returns their number.
func (q *queue) abort(before time.Time) (dropped int) {
	dropped = q.current.unsent()
	q.current = nil
	q.waiting = slices.DeleteFunc(q.waiting, func(t *transfer) bool {
		stale := t.queued.Before(before)
		if stale {
			dropped += t.unsent()
		}
		return stale
	})
	return dropped
}
