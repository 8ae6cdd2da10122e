package rpc

import (
	"bytes"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// content returns the messages that carry one group state with the given bytes per part.
func content(level uint8, seq uint64, parts, size int) (all []protocol.Message) {
	for i := range parts {
		m := hello("cn002")
		m.Kind, m.Instance, m.Level = protocol.MessageGroupState, 1, level
		m.GroupState = &protocol.GroupState{Seq: seq, Part: i, Parts: parts, Body: bytes.Repeat([]byte{byte(seq)}, size)}
		all = append(all, m)
	}
	return all
}

func TestQueueReplacesOnlyObsoleteMessages(t *testing.T) {
	type messages = []protocol.Message
	large := func(seq uint64) messages { return content(1, seq, 2, compressMin) }
	roster := func(level uint8, group uint16, epoch uint64) messages {
		return messages{{Kind: protocol.MessageRoster, Level: level, Group: group, Epoch: epoch, Roster: &rules.Roster{}}}
	}
	command := func(id, epoch uint64) messages {
		return messages{{Kind: protocol.MessageVirtual, Version: id, Epoch: epoch}}
	}
	for name, c := range map[string]struct {
		sent     []messages
		inFlight bool  // the first call begins before the second element of sent is queued
		want     []int // indexes into sent
	}{
		"newer roster":          {sent: []messages{roster(0, 0, 1), command(1, 1), roster(0, 0, 2)}, want: []int{1, 2}},
		"roster in flight":      {sent: []messages{roster(0, 0, 1), roster(0, 0, 2)}, inFlight: true, want: []int{0, 1}},
		"other level or group":  {sent: []messages{roster(0, 0, 1), roster(1, 0, 1), roster(0, 1, 1)}, want: []int{0, 1, 2}},
		"different VM commands": {sent: []messages{command(1, 1), command(2, 1)}, want: []int{0, 1}},
		"repeated VM command":   {sent: []messages{command(1, 1), command(2, 1), command(1, 1)}, want: []int{0, 1}},
		"different readmissions": {
			sent: []messages{{{Kind: protocol.MessageReadmit, Name: "a"}}, {{Kind: protocol.MessageReadmit, Name: "b"}}}, want: []int{0, 1},
		},
		"reply to an inquiry": {
			sent: []messages{{{Kind: protocol.MessageJoin, Inquiry: protocol.Inquiry{At: 1}}}, {{Kind: protocol.MessageJoin}}}, want: []int{0, 1},
		},
		"chain of deltas":      {sent: []messages{large(1), content(1, 2, 1, 10), content(1, 3, 1, 10)}, want: []int{0, 1, 2}},
		"repeated delta":       {sent: []messages{content(1, 2, 1, 10), content(1, 2, 1, 10)}, want: []int{0}},
		"newer full view":      {sent: []messages{large(1), large(2)}, want: []int{1}},
		"repeated full view":   {sent: []messages{large(1), large(1)}, want: []int{0}},
		"full view in flight":  {sent: []messages{large(1), large(1), large(2), large(3)}, inFlight: true, want: []int{0, 3}},
		"view and group state": {sent: []messages{large(1), content(0, 1, 2, compressMin)}, want: []int{0, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			var q queue
			var cache payloads
			var got []*payload
			for i, all := range c.sent {
				for _, m := range all {
					q.add(cache.of(&m), time.Now())
				}
				if i == 0 && c.inFlight {
					got = append(got, q.peek())
					q.pop()
				}
			}
			for q.peek() != nil {
				got = append(got, q.peek())
				q.pop()
				q.delivered()
			}
			var want messages
			for _, i := range c.want {
				want = append(want, c.sent[i]...)
			}
			if !slices.EqualFunc(got, want, func(p *payload, m protocol.Message) bool { return p.holds(&m) }) {
				t.Errorf("delivered %d messages, want the %d of %v in order", len(got), len(want), c.want)
			}
		})
	}
}

func TestFailureDropsRemainingPartsAndStaleMessages(t *testing.T) {
	var q queue
	now := time.Now()
	for _, m := range content(1, 1, 3, compressMin) {
		q.add(&payload{message: m}, now)
	}
	fresh := &payload{message: protocol.Message{Kind: protocol.MessageLeave}}
	q.add(&payload{message: hello("cn002")}, now.Add(-time.Minute))
	q.add(fresh, now)
	q.pop()
	if dropped := q.abort(now.Add(-sendTimeout)); dropped != 3 || q.peek() != fresh {
		t.Errorf("dropped %d messages, want two parts and the stale join", dropped)
	}
}

func TestFullQueueDropsTheOldest(t *testing.T) {
	var q queue
	dropped := 0
	for id := range uint64(queueMax + 5) {
		dropped += q.add(&payload{message: protocol.Message{Kind: protocol.MessageVirtual, Version: id}}, time.Now())
	}
	if first := q.peek().message.Version; dropped != 5 || first != 5 {
		t.Errorf("dropped %d, and the first message is number %d; want 5 and 5", dropped, first)
	}
}

func TestBackoff(t *testing.T) {
	var b outbox
	now := time.Now()
	fail := func(after time.Duration) {
		b.add(&payload{}, now)
		b.begin(now)
		now = now.Add(after)
		b.end(&url.Error{Err: errors.New("no answer")}, now)
	}
	seen := map[time.Duration]bool{}
	for i := range 20 {
		fail(0)
		full, wait := min(backoffMin<<i, backoffMaxOther), b.backoff(backoffMaxOther, now)
		if wait < full/2 || wait > full {
			t.Errorf("after %d failures: waits %v, want %v to %v", i+1, wait, full/2, full)
		}
		if full == backoffMaxOther {
			seen[wait] = true
		}
	}
	if len(seen) < 2 {
		t.Error("the backoff has no jitter")
	}
	if fail(dialTimeout); b.backoff(backoffMaxPeer, now) > 0 {
		t.Error("a peer has to wait after a stall, although the last call ran into its timeout")
	}
	fail(0)
	if b.resetBackoff(); b.backoff(backoffMaxOther, now) > 0 {
		t.Error("a destination that was heard from has to wait")
	}
}

func TestSharedContentIsEncodedOnce(t *testing.T) {
	var cache payloads
	bodies := map[*byte]bool{}
	for range rules.Slots { // each receiver's request produces an equal copy
		for _, m := range content(1, 1, 3, compressMin) {
			p := cache.of(&m)
			if _, err := p.request(t.Context(), "a:1"); err != nil {
				t.Fatal(err)
			}
			bodies[&p.body[0]] = true
		}
	}
	if len(bodies) != 3 {
		t.Errorf("3 parts were encoded %d times", len(bodies))
	}
	for seq := range uint64(2 * payloadsMax) {
		cache.of(&content(1, seq, 1, 10)[0])
	}
	if len(cache.recent) != payloadsMax {
		t.Errorf("the cache holds %d payloads, want %d", len(cache.recent), payloadsMax)
	}
}

// TestQueueKeepsInterleavedTransfers queues an epoch of three parts as the root does for a daemon that is both a
// receiver and the forwarder for another receiver. A forwarder may send each part before the next one arrives.
func TestQueueKeepsInterleavedTransfers(t *testing.T) {
	for _, sendsAtOnce := range []bool{false, true} {
		var q queue
		var cache payloads
		sent := map[protocol.MessageKind]int{}
		drain := func() {
			for p := q.peek(); p != nil; p = q.peek() {
				if p.message.GroupState.Part == sent[p.message.Kind] {
					sent[p.message.Kind]++
				}
				q.pop()
				q.delivered()
			}
		}
		for _, m := range content(1, 2, 3, compressMin) {
			q.add(cache.of(&m), time.Now())
			m.Kind, m.Forward = protocol.MessageForward, &protocol.Forward{To: "far:1", Kind: m.Kind, From: m.From}
			if q.add(cache.of(&m), time.Now()); sendsAtOnce {
				drain()
			}
		}
		if drain(); sent[protocol.MessageGroupState] != 3 || sent[protocol.MessageForward] != 3 || len(q.waiting) > 0 {
			t.Errorf("the queue sent %v in order and keeps %d transfers, want 3 parts of each", sent, len(q.waiting))
		}
	}
}

func drainParts(q *queue) (l []string) {
	for p := q.peek(); p != nil; p = q.peek() {
		l = append(l, fmt.Sprintf("%d/%d", p.message.GroupState.Part, p.message.GroupState.Parts))
		q.pop()
		q.delivered()
	}
	return l
}

// TestQueueAddsNoPartToCompleteTransfer queues the full state of an epoch while its large delta is in flight.
func TestQueueAddsNoPartToCompleteTransfer(t *testing.T) {
	var q queue
	var cache payloads
	q.add(cache.of(&content(1, 2, 1, compressMin)[0]), time.Now())
	q.pop()
	for _, m := range content(1, 2, 3, compressMin) {
		q.add(cache.of(&m), time.Now())
	}
	q.delivered()
	if got := fmt.Sprint(drainParts(&q)); got != "[0/3 1/3 2/3]" || len(q.waiting) > 0 {
		t.Errorf("the queue sent %s and keeps %d transfers", got, len(q.waiting))
	}
}

// TestQueueRepeatsTruncatedTransfer forwards a state whose sender lost its last parts, and later repeats it.
func TestQueueRepeatsTruncatedTransfer(t *testing.T) {
	var q queue
	var cache payloads
	parts := content(1, 2, 3, compressMin)
	q.add(cache.of(&parts[0]), time.Now())
	drainParts(&q)
	for _, m := range parts {
		q.add(cache.of(&m), time.Now().Add(time.Hour))
	}
	if got := fmt.Sprint(drainParts(&q)); got != "[0/3 1/3 2/3]" {
		t.Errorf("the queue sent %s of the repeated state", got)
	}
}

// TestQueueIgnoresPartOfOtherMessage forwards two requests. The second one has a stray part, which Validate accepts.
func TestQueueIgnoresPartOfOtherMessage(t *testing.T) {
	var q queue
	m := protocol.Message{Kind: protocol.MessageForward, Forward: &protocol.Forward{To: "far:1", Kind: protocol.MessageWant}}
	q.add(&payload{message: m}, time.Now())
	m.GroupState = &protocol.GroupState{Part: 1, Parts: 2}
	if q.add(&payload{message: m}, time.Now()); len(q.waiting) != 1 || len(q.waiting[0].parts) != 1 {
		t.Error("the queue has accepted the stray part")
	}
}
