package placement

import (
	"time"

	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// The table of virtual clusters is part of the top group's roster, so that whoever votes for a view can find out who
// runs what in it, and each later leader goes on from it. That leader draws it up (see Scheduler). Where there are
// groups below, their members get it with the content of the epoch (see hierarchy).

// LocalRequest is a request about virtual clusters that was submitted on this host and awaits the root's answer.
type LocalRequest struct {
	protocol.VirtualOrder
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

// An order that the leader has not confirmed is sent again every RetryInterval and with each new epoch, for
// RequestTimeout in all: it can be given any number of times. A node takes MaxLocalRequests at once.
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
