package placement

import (
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// The VM table is part of the top level's roster. Every voter can therefore derive the placement for a view that it
// votes for, and every later root continues from the same table. The root builds the tables (see Scheduler). In a
// cluster of several groups, the other nodes receive the table with the epoch's group state (see package hierarchy).

// LocalRequest is a request about virtual clusters that was submitted on this host and awaits the root's answer.
type LocalRequest struct {
	protocol.VirtualCommand
	// Deadline is when the node gives up, and RetryAt is when it sends the request again.
	Deadline, RetryAt rules.Time
	// SentEpoch is the epoch that this host had installed when it last sent the request.
	SentEpoch uint64
	// Redirects counts the redirects since then.
	Redirects int

	// Answered is set once the outcome is known.
	Answered bool
	// Failure explains why the request failed. It is empty on success.
	Failure string
	// DecidedIn is the view that contains the request. The node reports success only after installing that view.
	DecidedIn uint64
}

// A node resends an unconfirmed request after each RetryInterval and with each new epoch, until RequestTimeout has
// passed. That is safe because requests are idempotent.
const (
	// RetryInterval is the pause before an unconfirmed request is sent again.
	RetryInterval = 250 * time.Millisecond
	// RequestTimeout is how long a node keeps trying.
	RequestTimeout = 15 * time.Second
	// MaxLocalRequests is how many requests may be pending on one node.
	MaxLocalRequests = 64
)

// LocalRequests lists the requests of this host whose outcomes have not been reported yet.
type LocalRequests []LocalRequest

// Answer records the outcome of a request, and the sequence number of the view that contains it.
func (l LocalRequests) Answer(id uint64, why string, seq uint64) {
	for i := range l {
		if o := &l[i]; o.ID == id && !o.Answered {
			o.Answered, o.Failure, o.DecidedIn = true, why, seq
		}
	}
}
