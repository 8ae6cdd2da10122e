package sim

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control/record"
)

// This file checks the parts of class world.Recovery that the liveness phase does not: how long a recovery may take,
// and that a cluster which waits for a repair uses up none of its counters.

// recoveryTime returns the time within which hosts that are up and connected must agree. It grows with settings that
// are slower than the defaults, and with the time of a write.
func (w *World) recoveryTime() time.Duration {
	scale := max(1, float64(w.FoundWait)/float64(10*time.Second), float64(w.Interval)/float64(100*time.Millisecond))
	limit := time.Duration(scale*float64(RecoveryTime)) + w.recoveryWrites()
	if w.founderLacksFrames {
		limit += 2 * w.FoundWait
	}
	return limit
}

// recoveryWrites returns how long a recovery may wait for the founders' disks.
func (w *World) recoveryWrites() time.Duration {
	if w.Virtual {
		return RecoveryWritesWithVMs * w.slowestWrite()
	}
	return RecoveryWrites * w.slowestWrite()
}

// slowestWrite returns the longest time that a write to a founder's disk takes.
func (w *World) slowestWrite() time.Duration {
	slowest := w.Disk
	for _, h := range w.ranked[:w.Founders] {
		slowest = max(slowest, h.slowDisk)
	}
	return slowest
}

// At the default settings, a recovery may take RecoveryTime plus the time of RecoveryWrites writes to a founder's disk.
// With VMs, each attempt to admit a node also stores a table.
const (
	RecoveryTime          = 30 * time.Second
	RecoveryWrites        = 12
	RecoveryWritesWithVMs = 40
)

// retriesEndAfter is the time after the last fault or repair from which a cluster must not use another number.
const retriesEndAfter = time.Minute

// checkRetry checks the use of another generation or instance. An attempt is a retry if nothing has changed since the
// previous one. Retries that continue for long would exhaust the numbers if the fault lasted.
func (h *host) checkRetry(what string) {
	w := h.w
	idle, isRetry := w.Now-w.changedAt, w.attemptedAt[h.name+what] >= w.changedAt
	if w.attemptedAt == nil {
		w.attemptedAt = map[string]time.Duration{}
	}
	w.attemptedAt[h.name+what] = w.Now
	if w.changedAt != 0 && isRetry && !w.isNoisy() && w.slowestWrite() <= w.FoundWait && idle > retriesEndAfter+w.recoveryWrites() {
		w.fail("liveness", "%s uses up %s, although nothing has changed for %v", h.name, what, idle)
	}
}

// checkAttempts checks the proposals that a founder has made between two of its records. A vote for another founder's
// proposal is no attempt of its own. A founder without a register cannot probe, so it needs one attempt to learn that
// no frames arrive, and its turn may come late.
func (h *host) checkAttempts(before, after *record.InstanceRecord) {
	hasProposed := slices.ContainsFunc(after.Votes, func(v record.BootstrapVote) bool { return v.Proposer == h.name })
	if hasProposed && (after.Tried > before.Tried || after.TriedGeneration > before.TriedGeneration) {
		h.checkRetry("a number of the top level")
	}
}

// checkAppointments checks the generations of groups that a decided view assigns.
func (l *ledger) checkAppointments(c *decision) {
	if c.level == 0 || c.previous == nil {
		return
	}
	before := l.rosters[c.previous.proposal.Roster]
	for _, e := range l.rosters[c.proposal.Roster].Entries {
		if before.At(e.Slot) != nil && before.At(e.Slot).Below.Generation() < e.Below.Generation() {
			l.w.ranked[0].checkRetry(fmt.Sprint("a generation of group ", e.Slot))
		}
	}
}
