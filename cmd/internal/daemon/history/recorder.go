package history

import (
	"context"
	"sync"
	"time"

	"rollcall/cmd/internal/daemon/wakeup"
	"rollcall/control/protocol"
	"rollcall/view/publish"
)

// These constants control how a member queries the leader for the reason of a view change.
const (
	// queryDelay postpones the query until the failover is over, because each query needs a new connection.
	queryDelay = 100 * time.Millisecond
	// queryStagger is the delay per slot, so that the members do not all query simultaneously.
	queryStagger    = time.Millisecond
	queryTries      = 2 // queryTries allows for a lost RPC or a restart of the leader's daemon.
	queryRetryDelay = 200 * time.Millisecond
	// queryTimeout limits each attempt. The event and all later events stay hidden meanwhile.
	queryTimeout = 1400 * time.Millisecond
	// eventWait is needed because a heartbeat can announce a decision before the leader has recorded its event.
	eventWait = time.Second
)

// recorder passes events to the log in order. For a view change that another node led, only that leader knows the
// evidence, the number of rounds and the decision times. The recorder queries them before it publishes the event.
type recorder struct {
	publish func(publish.EventDocument)
	// query returns the leader's event for the same change.
	query func(ctx context.Context, e *publish.EventDocument) (*publish.EventDocument, error)
	rank  func() int // returns the number of members that query before this one

	added wakeup.Signal // raised when an event is added

	mu    sync.Mutex
	queue []*queuedEvent // the events that have not been published yet
	more  chan struct{}
}

type queuedEvent struct {
	event    publish.EventDocument
	complete chan struct{} // closed when the event is final; nil if it was final from the start
}

func newRecorder(
	publishEvent func(publish.EventDocument),
	query func(context.Context, *publish.EventDocument) (*publish.EventDocument, error),
	rank func() int,
) *recorder {
	return &recorder{publish: publishEvent, query: query, rank: rank, more: make(chan struct{}, 1)}
}

// add records an event. It does not block.
func (r *recorder) add(e publish.EventDocument) {
	defer r.added.Raise()
	r.mu.Lock()
	defer r.mu.Unlock()
	queued := &queuedEvent{event: e}
	switch {
	case isIncomplete(&e):
		queued.complete = make(chan struct{})
		go r.complete(queued)
	case len(r.queue) == 0:
		r.publish(e)
		return
	}
	r.queue = append(r.queue, queued)
	notify(r.more)
}

// isIncomplete reports whether an event needs details from another node. That applies to a change of this node's group
// that another node led, and to an epoch that this node led and in which members were removed.
func isIncomplete(e *publish.EventDocument) bool {
	if isMultiGroupEpoch(e) {
		return e.From != 0 && e.Leader == e.Node && len(e.Removed) > 0
	}
	return e.Level == 0 && e.Kind == protocol.EventInstalled.String() && e.CommitNS == 0 && e.Leader != "" && e.Leader != e.Node
}

// complete queries the missing details of an event, with up to queryTries attempts.
func (r *recorder) complete(queued *queuedEvent) {
	defer close(queued.complete)
	e := queued.event
	wait := queryDelay + time.Duration(r.rank())*queryStagger
	for range queryTries {
		time.Sleep(wait)
		ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
		leaderEvent, err := r.query(ctx, &e)
		cancel()
		if err == nil {
			copyLeaderFields(&e, leaderEvent)
			r.mu.Lock()
			queued.event = e
			r.mu.Unlock()
			return
		}
		wait = queryRetryDelay
	}
}

// run publishes queued events as they become final, until ctx ends.
func (r *recorder) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.more:
		}
		for next := r.first(); next != nil; next = r.publishFirst(next) {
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

func (r *recorder) first() *queuedEvent {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		return nil
	}
	return r.queue[0]
}

// publishFirst publishes the first event of the queue and returns the next one.
func (r *recorder) publishFirst(first *queuedEvent) *queuedEvent {
	r.mu.Lock()
	r.publish(first.event)
	r.queue = r.queue[1:]
	r.mu.Unlock()
	return r.first()
}

// flush publishes all queued events, complete or not. It is called at shutdown.
func (r *recorder) flush() {
	for next := r.first(); next != nil; next = r.publishFirst(next) {
	}
}

// queuedComplete returns the queued events that need no query, and only wait for an earlier event.
func (r *recorder) queuedComplete() (list []publish.EventDocument) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, queued := range r.queue {
		if queued.complete == nil {
			list = append(list, queued.event)
		}
	}
	return list
}

// copyLeaderFields copies the fields that only the leader knows from leaderEvent to e.
func copyLeaderFields(e, leaderEvent *publish.EventDocument) {
	e.Why, e.Evidence, e.RoundsUsed = leaderEvent.Why, leaderEvent.Evidence, leaderEvent.RoundsUsed
	e.LastEvidenceNS, e.VerdictNS, e.CommitNS = leaderEvent.LastEvidenceNS, leaderEvent.VerdictNS, leaderEvent.CommitNS
	// This daemon's first view lists all members as joined, so the leader's reason does not apply.
	if e.From == 0 && leaderEvent.From != 0 {
		e.Why = firstEpoch
	}
}
