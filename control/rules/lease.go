package rules

import "time"

// A register tracks two leases: its lease in its own group, and the upper lease that its leader passes down from the
// levels above. docs/internals/protocol.md defines the numbered lease rules.

// recordTiming records a heartbeat's timing parameters and status, extends the leases (lease rule 1), and records the
// reply that is about to be sent.
//
// Both leases are measured from the time at which this register sent the reply that the heartbeat acknowledges. The
// heartbeat may have been delayed for any length of time, but that reply was certainly sent before it. This costs one
// round, which is why higher levels have longer leases (see RoundsAt).
func (r *Register) recordTiming(now Time, f *Frame) {
	a := &f.Ask
	r.SilenceUS = 0
	if r.HeartbeatAt != 0 {
		r.SilenceUS = clampUS(now.Since(r.HeartbeatAt))
	}
	if f.Ballot != r.HeartbeatBallot {
		r.Replied = [2]Replied{}
		r.resetRails(f.Round)
	}
	r.HeartbeatBallot, r.HeartbeatRound, r.HeartbeatAt, r.Key = f.Ballot, f.Round, now, f.Key
	r.newByRail(f)
	r.IntervalUS, r.LeaseUS, r.Rounds = a.IntervalUS, a.LeaseUS, uint32(a.Rounds)
	r.Heard = a.Heard1.Or(a.Heard2)
	behind := r.hasOutdatedEpoch(a)
	if !behind {
		r.Epoch, r.EpochDigest = a.Epoch, a.EpochDigest
	}
	if f.Flags&FlagAway != 0 {
		r.Away, r.Accused = 1, a.Stale
	} else {
		r.Away, r.Accused, r.Stale, r.Frozen = 0, Bitmap{}, a.Stale, uint32(f.Flags&FlagFrozen/FlagFrozen)
	}
	if a.UpperUS == NoUpper {
		r.UpperUntil = MaxTime
	}
	if r.State == RegisterMember && r.knowsDecided(f) {
		at := Time(0)
		if a.Heard1.Has(r.Slot) {
			at = r.repliedAt(f.Round - 1)
		}
		if at == 0 && a.Heard2.Has(r.Slot) {
			at = r.repliedAt(f.Round - 2)
		}
		if until := at + Time(a.LeaseUS)*1000; at != 0 && r.LeaseUntil < until {
			r.LeaseUntil = until
		}
		if at != 0 && a.UpperUS != NoUpper && !behind {
			r.UpperUntil = at + Time(a.UpperUS)*1000
		}
	}
	r.Replied[1] = r.Replied[0]
	r.Replied[0] = Replied{Round: f.Round, At: now}
}

// hasOutdatedEpoch reports whether a heartbeat's epoch must be ignored because it is lower than the register's. This
// happens if the leader has not joined the level above yet, or if the root has started from an outdated record. The
// node's view would never change under such a lease. A new register begins with the first epoch that it may trust.
func (r *Register) hasOutdatedEpoch(a *Ask) bool {
	return a.UpperUS != NoUpper && r.UpperUntil != MaxTime && a.Epoch < r.Epoch
}

// knowsDecided reports whether the register knows the latest view that the heartbeat announces as decided. If it does
// not, the node may have been removed in that view, and the acknowledgment for its slot may be meant for another node.
//
// The heartbeat must also continue from the register's decided view, as every leader of its group does. Otherwise it
// comes from another cluster with the same name and key.
func (r *Register) knowsDecided(f *Frame) bool {
	c, a := &r.Committed, &f.Ask
	agrees := c.Digest == 0 || c.Digest == a.Digest
	continues := a.Seq > c.Seq || a.Seq == c.Seq && agrees
	return continues && c.Seq >= a.Committed && c.Ballot.Generation() == f.Ballot.Generation()
}

func (r *Register) repliedAt(round uint64) Time {
	for _, e := range r.Replied {
		if e.Round == round {
			return e.At
		}
	}
	return 0
}

// Valid reports whether the node may trust its view, which requires both its own lease and the upper lease.
func (r *Register) Valid(now Time) bool { return r.Leased(now) && now < r.UpperUntil }

// Leased reports whether the node's lease in its own group is running. It ignores the levels above.
func (r *Register) Leased(now Time) bool { return r.State == RegisterMember && now < r.LeaseUntil }

// Outdates reports whether a heartbeat has announced a later epoch than the given one, or a different digest for the
// same epoch. The daemon must not trust such a view, and must fetch the current one.
func (r *Register) Outdates(epoch, digest uint64) bool {
	contradicts := r.Epoch == epoch && r.EpochDigest != digest && r.EpochDigest != 0
	return r.Epoch > epoch || contradicts
}

// RemainingUS returns the remaining time of the shorter lease in microseconds, as the value of Ask.UpperUS for the
// level below.
func (r *Register) RemainingUS(now Time) uint32 {
	switch until := min(r.LeaseUntil, r.UpperUntil); {
	case !r.Valid(now):
		return 0
	case until == MaxTime:
		return NoUpper
	default:
		return min(clampUS(until.Since(now)), NoUpper-1)
	}
}

// LeaseLength returns the lease length L, which is 3.5 intervals for k = 5. In general it is at most k - 1.5 intervals,
// so that L plus one interval fits into the time during which prepares are refused. It is also at most 0.75 k
// intervals, so that a removal never has to wait for a lease to expire.
func LeaseLength(interval time.Duration, rounds int) time.Duration {
	k := time.Duration(rounds)
	return interval * min(20*k-30, 15*k) / 20
}

// RoundsAt returns k for a level, given k for level 0. Each level adds two rounds. An upper lease is already one round
// old when it is passed down, and it ages by another round until the next heartbeat of the level below. With the extra
// rounds, it survives as many lost heartbeats as a lease in the node's own group.
func RoundsAt(level uint8, rounds int) int { return min(rounds+2*int(level), RoundsMax) }

// LeaseEnded reports whether a member's lease has certainly expired (lease rules 3 to 5). The argument at is the
// arrival time of the member's last reply, or zero if there was none under this ballot. The time calmUntil is when all
// leases from earlier leaders have expired. The length is extended by a quarter to allow for clock drift.
func LeaseEnded(now, calmUntil, at Time, length time.Duration) bool {
	return !now.Before(calmUntil) && (at == 0 || now.Since(at) >= length*5/4)
}

// memberLeaseEnded applies LeaseEnded to the member in the given slot.
func (t *Tally) memberLeaseEnded(now Time, slot uint16) bool {
	return LeaseEnded(now, t.CalmUntil, t.Heard[slot].ReplyAt, time.Duration(t.LeaseUS)*time.Microsecond)
}
