package history

import (
	"context"
	"sync"
	"time"

	"rollcall/control"
	"rollcall/view/publish"
)

// How a leader is asked why it changed the view.
const (
	askAfter   = 100 * time.Millisecond // the change, when nobody is in a hurry any more: each call makes a connection
	askApart   = time.Millisecond       // between members, lest all of a group call at once
	askTries   = 2                      // the call may be lost, or the leader's daemon be starting anew
	askAgain   = 200 * time.Millisecond
	askWithin  = 1400 * time.Millisecond // each; so long a record waits for the answer, and what happened later with it
	noteWithin = time.Second             // a beat may tell of a decision before the leader's own record does
)

// recorder writes down what happened, in order. Of a change that another node led, that one alone
// knows the evidence, the rounds and the times of the decision: it is asked for them before the
// record is shown.
type recorder struct {
	show func(publish.EventDocument)
	// ask returns the leader's record of the same change.
	ask  func(ctx context.Context, e *publish.EventDocument) (*publish.EventDocument, error)
	rank func() int // how many members ask before this one

	noted publish.Signal // something was added

	mu    sync.Mutex
	queue []*recorded // not shown yet
	more  chan struct{}
}

type recorded struct {
	event    publish.EventDocument
	complete chan struct{} // closed when the event is not going to change; nil: it never was to
}

func newRecorder(
	show func(publish.EventDocument),
	ask func(context.Context, *publish.EventDocument) (*publish.EventDocument, error),
	rank func() int,
) *recorder {
	return &recorder{show: show, ask: ask, rank: rank, more: make(chan struct{}, 1)}
}

// add never waits.
func (r *recorder) add(e publish.EventDocument) {
	defer r.noted.Raise()
	r.mu.Lock()
	defer r.mu.Unlock()
	of := &recorded{event: e}
	switch {
	case lacks(&e):
		of.complete = make(chan struct{})
		go r.complete(of)
	case len(r.queue) == 0:
		r.show(e)
		return
	}
	r.queue = append(r.queue, of)
	select {
	case r.more <- struct{}{}:
	default:
	}
}

// lacks reports whether a record is of a change of the own group that another node led, or of an epoch that this node
// led and for which other groups removed members.
func lacks(e *publish.EventDocument) bool {
	if ofSeveral(e) {
		return e.From != 0 && e.Leader == e.Node && len(e.Removed) > 0
	}
	return e.Level == 0 && e.Kind == control.EventInstalled.String() && e.CommitNS == 0 && e.Leader != "" && e.Leader != e.Node
}

// complete asks, and once more where that failed.
func (r *recorder) complete(of *recorded) {
	defer close(of.complete)
	e := of.event
	wait := askAfter + time.Duration(r.rank())*askApart
	for range askTries {
		time.Sleep(wait)
		ctx, cancel := context.WithTimeout(context.Background(), askWithin)
		led, err := r.ask(ctx, &e)
		cancel()
		if err == nil {
			adopt(&e, led)
			r.mu.Lock()
			of.event = e
			r.mu.Unlock()
			return
		}
		wait = askAgain
	}
}

// run shows the records that wait until ctx ends.
func (r *recorder) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.more:
		}
		for next := r.first(); next != nil; next = r.shown(next) {
			if next.complete == nil {
				continue
			}
			select {
			case <-ctx.Done():
				return
			case <-next.complete:
			}
		}
	}
}

func (r *recorder) first() *recorded {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		return nil
	}
	return r.queue[0]
}

// shown shows the first of the queue, and returns the next.
func (r *recorder) shown(first *recorded) *recorded {
	r.mu.Lock()
	r.show(first.event)
	r.queue = r.queue[1:]
	r.mu.Unlock()
	return r.first()
}

// rest shows what still waits, as it is: the daemon ends.
func (r *recorder) rest() {
	for next := r.first(); next != nil; next = r.shown(next) {
	}
}

// own lists the records that wait though nothing of them does.
func (r *recorder) own() (list []publish.EventDocument) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, of := range r.queue {
		if of.complete == nil {
			list = append(list, of.event)
		}
	}
	return list
}

// adopt takes over what only the leader knows.
func adopt(e, led *publish.EventDocument) {
	e.Why, e.Evidence, e.RoundsUsed = led.Why, led.Evidence, led.RoundsUsed
	e.LastEvidenceNS, e.VerdictNS, e.CommitNS = led.LastEvidenceNS, led.VerdictNS, led.CommitNS
	if e.From == 0 && led.From != 0 { // this daemon began with it, and lists all members: not what the leader tells of
		e.Why = firstEpoch
	}
}
