package plane

import (
	"rollcall/control/rules"
	"rollcall/dataplane/wire"
)

// Plane is a data plane: it sends, receives and answers frames. It has a register for each rules.Place and a tally for
// each level. Only the goroutine that drives the node may call its methods, except for Interrupt, Stats and Describe,
// which any goroutine may call. Apart from Close, no method makes a call that can wait for a lock of the kernel or
// for a disk (see Worker).
type Plane interface {
	// Now reads CLOCK_BOOTTIME.
	Now() rules.Time

	// Wait blocks until the deadline, an Interrupt, or a change in a register or tally that needs the daemon's
	// attention. It returns the wake reasons, which are empty after a deadline or an Interrupt alone. The data plane
	// detects silent leaders itself and reports WakeSilent, so the caller needs no deadline for that. While Wait
	// blocks, it sends the heartbeats that are due, unless the kernel's clock does.
	Wait(deadline rules.Time) (Wakes, error)

	// Snapshot copies the register at p into r. If t is not nil, it also copies the level's tally, including at least
	// the members whose slots are in of. It makes no system call.
	Snapshot(p rules.Place, r *rules.Register, t *rules.Tally, of rules.Bitmap)

	// Apply executes one operation atomically on the operation's Place. For OperationVacate, the data plane generates
	// the new incarnation. If an OperationHeartbeat requests an immediate heartbeat, it has been sent when Apply
	// returns.
	Apply(c rules.Operation) error

	// Trouble returns the error from sending the latest heartbeats, or nil if they were sent to all members.
	Trouble() error

	// Name sets the roster of this node's group at a level. The roster determines whose replies count and where
	// requests are sent.
	Name(level uint8, r *rules.Roster) error

	// Send timestamps and signs each request, delivers it to the local registers among its recipients, and then sends
	// it to the other recipients. It continues after a failure, and returns the first error.
	Send(out []rules.Outgoing) error

	// SetKeys replaces the keys that sign and verify frames. If k lacks the key that currently signs the group's
	// frames, SetKeys returns ErrKeySigns and changes nothing.
	SetKeys(k *wire.Keys) error

	// Stamp records in all registers that the daemon is alive, along with its health bits. It also starts the data
	// plane's housekeeping, so call it soon after Wait returns and at least once per Options.MaxSleep.
	Stamp(health uint16)

	// Show records the state of each occupied slot of level 0, for tools that read the pinned maps.
	Show(states *[rules.Slots]uint32)

	// Interrupt makes the Wait in progress, or the next one, return.
	Interrupt()

	// Stats returns the number of frames for each rules.Reason since the register was created.
	Stats() [rules.Reasons]uint64

	// Describe reports how frames are served, and why any better mode is unavailable.
	Describe() Description

	// Pages returns the shared memory that clients map: the published view, and the register that holds the lease.
	Pages() Pages

	// Close releases everything that should not outlive the daemon. Pinned programs keep answering frames until Detach
	// is called.
	Close() error
}

// Wakes holds the reasons to wake the daemon, for each place.
type Wakes = rules.Wakes

// Confirmable are the wake reasons that the daemon can confirm by reading the register and the tally, so reporting them
// spuriously is harmless. WakeHandOver and WakeInstance leave no such trace. If one of them is lost, the peer repeats
// its frame, whereas a spurious one would start an election or make the node leave the cluster.
const Confirmable = rules.WakeCommitted | rules.WakeRemoved | rules.WakeRoster |
	rules.WakeQuorum | rules.WakePromise | rules.WakeOutbid | rules.WakeRounds | rules.WakeNews

// Overdue returns the wake reasons to report for a register after events may have been lost.
func Overdue(p rules.Place, r *rules.Register, now rules.Time) rules.Wake {
	switch {
	case p > 0 && r.State == rules.RegisterVacant:
		return 0
	case r.Serves() && r.HeartbeatAt != 0 && now.Since(r.HeartbeatAt) >= r.SilentAfter():
		return Confirmable | rules.WakeSilent
	}
	return Confirmable
}

// Pages describes two files that clients map read-only. The descriptors stay open until Close.
type Pages struct {
	View         int    // the descriptor of the published view, which is len(ViewPage) bytes long
	ViewPage     []byte // the publisher's writable mapping of View
	Register     int    // the descriptor of RegisterSize bytes that start with the rules.Register of level 0
	RegisterSize int
}
