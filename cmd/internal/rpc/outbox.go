package rpc

import (
	"context"
	"math/rand/v2"
	"time"
)

// These are the numbers of destinations for which a sender keeps an outbox. Another destination evicts the outbox whose
// last RPC began longest ago. That is a dead or slow destination, because the others finish in milliseconds.
const (
	outboxesMax      = 2048
	replyOutboxesMax = 512 // for destinations that get only low-priority replies
)

// After a failed RPC the next one waits for a backoff, which doubles with each failure. The backoff counts from the
// start of the failed RPC, so a timeout has already served it. Together with backoffMaxPeer, that keeps a network stall
// from delaying the election that follows it.
const (
	backoffMin      = 25 * time.Millisecond
	backoffMaxPeer  = 250 * time.Millisecond // for contacts, nodes in a roster, and joins, which package control paces
	backoffMaxOther = 2 * time.Second
)

// outbox holds the queue and the backoff of one destination. Sender.mu guards the fields that change.
type outbox struct {
	queue
	to     string
	ctx    context.Context // ends when the outbox is removed
	cancel context.CancelFunc
	wake   chan struct{} // ends a sleep

	reply    bool      // whether it has held only low-priority replies
	running  bool      // whether a goroutine delivers its messages
	failures int       // consecutive RPCs that got no response
	began    time.Time // when the last RPC began; zero if the destination has been heard from since
	jitter   float64   // the fraction of the backoff that applies, from 0.5 to 1
}

// begin records the start of an RPC for the message that peek returned.
func (o *outbox) begin(now time.Time) {
	o.pop()
	o.began = now
}

// end records the result of an RPC, and returns the number of queued messages that it dropped as a consequence.
func (o *outbox) end(err error, now time.Time) (dropped int) {
	if isNetworkError(err) {
		o.failures++
		o.jitter = 0.5 + rand.Float64()/2
	} else {
		o.failures = 0
	}
	if err != nil {
		return o.abort(now.Add(-sendTimeout))
	}
	o.delivered()
	return 0
}

// backoff returns how long the next RPC must still wait.
func (o *outbox) backoff(limit time.Duration, now time.Time) time.Duration {
	if o.failures == 0 || o.began.IsZero() {
		return 0
	}
	full := min(backoffMin<<min(o.failures-1, 16), limit)
	return o.began.Add(time.Duration(o.jitter * float64(full))).Sub(now)
}

// resetBackoff lets the next RPC begin immediately, even if an RPC that is in flight fails.
func (o *outbox) resetBackoff() {
	o.failures, o.began = 0, time.Time{}
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// sleep returns after d, after resetBackoff, or when the outbox is removed. It also returns after backoffMaxPeer,
// because the destination may have entered a roster meanwhile.
func (o *outbox) sleep(d time.Duration) {
	select {
	case <-time.After(min(d, backoffMaxPeer)):
	case <-o.wake:
	case <-o.ctx.Done():
	}
}

// outboxes holds the outboxes of a sender by destination. Low-priority replies have a table of their own, so they
// cannot evict other messages.
type outboxes struct {
	priority, replies lru[string, *outbox]
}

func (o *outboxes) find(to string) *outbox {
	if box, ok := o.priority.get(to); ok {
		return box
	}
	box, _ := o.replies.get(to)
	return box
}

func (o *outboxes) table(box *outbox) (table *lru[string, *outbox], limit int) {
	if box.reply {
		return &o.replies, replyOutboxesMax
	}
	return &o.priority, outboxesMax
}

// open returns the outbox for a message, and the number of queued messages that were evicted to make room for it.
func (o *outboxes) open(ctx context.Context, to string, reply bool) (box *outbox, evicted int) {
	switch box = o.find(to); {
	case box == nil:
		box = &outbox{to: to, reply: reply, wake: make(chan struct{}, 1)}
		box.ctx, box.cancel = context.WithCancel(ctx)
	case box.reply && !reply:
		o.replies.remove(to)
		box.reply = false
	default:
		return box, 0
	}
	table, limit := o.table(box)
	table.put(to, box)
	if _, oldest, ok := table.trim(limit); ok {
		oldest.cancel()
		evicted, oldest.waiting = len(oldest.waiting), nil
	}
	return box, evicted
}

// touch makes an outbox the last to be evicted.
func (o *outboxes) touch(box *outbox) {
	table, _ := o.table(box)
	table.put(box.to, box)
}

// release is called when the goroutine of an outbox ends. It removes the outbox, unless that holds a backoff or
// expects more parts.
func (o *outboxes) release(box *outbox) {
	box.running = false
	if box.ctx.Err() == nil && box.failures == 0 && len(box.waiting) == 0 {
		table, _ := o.table(box)
		table.remove(box.to)
		box.cancel()
	}
}
