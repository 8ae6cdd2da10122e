package protocol

import (
	"math/bits"
	"time"
)

// Pauses and timeouts on which several parts of the protocol must agree.
const (
	// LeaderlessGroupTimeout is the least time for which the slot of a silent leader is kept if there are no other
	// nodes to probe. It does not depend on the heartbeat interval, because messages do not get faster with it.
	LeaderlessGroupTimeout = 2 * time.Second
	// GroupElectionTimeout is how long a child group without a leader is kept, unless probes show that it cannot elect
	// one.
	GroupElectionTimeout = 10 * time.Second
)

// Messages may be lost, so a daemon repeats a request until it has its effect. If many daemons may ask at once, the
// pause doubles with each request.
const (
	// RetryInterval is the first pause between two copies of a request, a roster or an invitation.
	RetryInterval = 250 * time.Millisecond
	// MaxRetryInterval is the limit up to which that pause doubles.
	MaxRetryInterval = 4 * time.Second
	// PromptRetryInterval is the longest pause of a node that must notice quickly that the network is back. An example
	// is a leader that asks for its group's slot, because the group is out of the view meanwhile.
	PromptRetryInterval = time.Second
	// RequestTTL is how long a daemon keeps a request that it cannot act on yet. It exceeds MaxRetryInterval, so the
	// request of a node that still waits does not expire.
	RequestTTL = 5 * time.Second
	// SeatRetryInterval is the pause while all seats are taken. It lets a founder ask again before other nodes are
	// invited.
	SeatRetryInterval = InviteDelay - time.Second
	// RefusedRetryInterval is the pause after a refusal.
	RefusedRetryInterval = 5 * time.Second
)

// MaxRedirects is how many redirects a node follows without a pause. The limit is needed because a host that is
// about to form a group and the leader above it redirect to each other.
const MaxRedirects = 4

const (
	// JoinerTimeout is how long a leader waits for joining nodes to confirm the roster before it continues without
	// them. The leader of a large group can take more time.
	JoinerTimeout = 2 * time.Second
	// AdmissionTimeout is how long an admission may take before the leader abandons it.
	AdmissionTimeout = 10 * time.Second
)

// MessageLatency is how long a message usually takes to reach another daemon. If heartbeats are more frequent than
// that, their replies carry news faster than messages do.
const MessageLatency = 5 * time.Millisecond

// InviteDelay is how long a founder's seat stays free before other nodes are invited to it, because the founder may
// return.
const InviteDelay = 3 * time.Second

// MaxStepInterval is the longest time between two steps of a node. Anything more urgent has its own event or
// deadline.
const MaxStepInterval = 10 * time.Second

// MaxSleep returns the longest time for which a driver may sleep, whatever the deadline. The daemon then shows that it
// is alive at least twice within Config.DaemonGrace.
func MaxSleep(grace time.Duration) time.Duration { return min(MaxStepInterval, grace/2) }

// MaxWaiting is how many waiting nodes a founder counts by name in one period.
const MaxWaiting = 1 << 16

// FreshFor is how long a node relies on what another daemon has reported. Founders ask once a second.
const FreshFor = 4 * time.Second

// OverhearEvery is the shortest time between two calls of Host.Overhear by a driver.
const OverhearEvery = 50 * time.Millisecond

// Backoff returns first, doubled once for each attempt, but at most limit.
func Backoff(first, limit time.Duration, attempt int) time.Duration {
	return min(first<<min(attempt, 8), max(first, limit))
}

// Spread returns the i-th element of a sequence that is spread evenly below size: 0, 1/2, 1/4, 3/4, 1/8 of size, and so
// on. The sequence repeats after 256 elements, so it visits every number only if size is at most 256.
func Spread(i, size int) int { return int(bits.Reverse8(uint8(i))) * size / 256 }
