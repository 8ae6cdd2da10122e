package rules

import (
	"math/bits"
	"time"
)

// RoundsMax is the largest supported value of k, which is limited by the length of a tally's history.
const RoundsMax = 32

// SuspectAfter returns ceil(k/2), the number of silent rounds after which a node is suspected.
func SuspectAfter(k int) int { return (k + 1) / 2 }

// SuspectAt returns the number of missed rounds after which a leader at the given level suspects a member. The argument
// k is that level's value. The result is the same as at level 0, because the extra rounds of a higher level exist only
// for leases (see RoundsAt). The TCP probes to a silent leader's group need not wait for them.
func SuspectAt(level uint8, k int) int { return SuspectAfter(max(k-2*int(level), 0)) }

// MissedAfter returns the age at which a round is complete, so that a missing reply counts as a miss. It is 7/8 of the
// interval i, because otherwise timer jitter could delay failure detection by a whole interval.
func MissedAfter(i time.Duration) time.Duration { return i - i/8 }

// Sweep is the result of evaluating the rounds so far. In its bit masks, bit i stands for round Tally.Round-i.
type Sweep struct {
	Over     uint64 // the completed rounds that count for failure detection
	Accusing uint64 // the subset of Over in which a missing reply is evidence of a failure
	Suspects Bitmap // the members that have missed at least SuspectAt such rounds in a row
	Fallen   Bitmap // the failed members, which have missed at least k
	Accused  Bitmap // the failed members whose leases have certainly expired
	Doubtful Bitmap // the members that have missed at least one
	QuorumAt uint64 // the last round that a quorum answered
	Lost     bool   // whether k or more rounds have completed since QuorumAt
}

// Sweep evaluates each member against the completed rounds. It counts rounds instead of time, so a leader that was
// starved of CPU has sent fewer rounds and accuses no member. A round that no other host answered is not evidence
// either, because the leader's own link may be at fault.
func (t *Tally) Sweep(now Time, level uint8, self uint16) (s Sweep) {
	others := t.New.Or(t.Old)
	others.Clear(self)
	answered := uint64(0)
	for m := others.First(); m < Slots; m = others.Next(m + 1) {
		if !t.Kin.Has(m) {
			answered |= t.Heard[m].Aligned(t.Heard[m].Answered, t.Round)
		}
	}
	s.Over = t.roundsOver(now)
	s.Accusing = s.Over
	if !t.mayJudgeAlone(level, self) {
		s.Accusing &= answered
	}
	k := int(t.Rounds)
	for m := others.First(); m < Slots; m = others.Next(m + 1) {
		if missed := t.Missed(m, s.Accusing); t.New.Has(m) {
			if missed > 0 {
				s.Doubtful.Set(m)
			}
			if missed >= SuspectAt(level, k) {
				s.Suspects.Set(m)
			}
			if missed >= k {
				s.Fallen.Set(m)
				if t.memberLeaseEnded(now, m) {
					s.Accused.Set(m)
				}
			}
		}
	}
	t.findQuorum(level, self, others, &s)
	return s
}

// roundsOver returns the mask of the completed rounds that count for failure detection.
func (t *Tally) roundsOver(now Time) (mask uint64) {
	minAge := MissedAfter(t.Interval())
	for b := range uint64(64) {
		if t.Counted>>b&1 == 1 && now.Since(t.SentTime(t.Round-b)) >= minAge {
			mask |= 1 << b
		}
	}
	return mask
}

// SentTime returns the send time of a round, which must be one of the last 64.
func (t *Tally) SentTime(round uint64) Time { return t.SentAt[round%uint64(len(t.SentAt))] }

// mayJudgeAlone reports whether this node can accuse another without a third member as a witness. That is the case in a
// group of at most two voters in which it is a quorum by itself.
func (t *Tally) mayJudgeAlone(level uint8, self uint16) bool {
	in := t.New
	if !t.decided() {
		in = in.Or(t.Old)
	}
	return Voters(level, in).Len() <= 2 && t.decides(level, Of(self))
}

// decides reports whether have is a joint quorum of the proposed view and its anchor.
func (t *Tally) decides(level uint8, have Bitmap) bool {
	return Decides(level, have, t.New) && Decides(level, have, t.Old)
}

// Missed returns how many rounds in the mask came after the member's last reply, or after it entered the view.
func (t *Tally) Missed(slot uint16, rounds uint64) int {
	h := &t.Heard[slot]
	return bits.OnesCount64(rounds & LastRounds(t.Round-max(h.Entered, h.Round)))
}

// LastRounds returns the mask of the last n rounds.
func LastRounds(n uint64) uint64 {
	if n > 63 {
		return ^uint64(0)
	}
	return 1<<n - 1
}

// findQuorum sets s.QuorumAt and s.Lost. A member that has promised a higher ballot does not count, because it replies
// but no longer follows this leader. The quorum is never considered lost while the group's first view is undecided,
// because its members are still starting up.
func (t *Tally) findQuorum(level uint8, self uint16, others Bitmap, s *Sweep) {
	s.QuorumAt = t.QuorumAt
	newest := s.Over & -s.Over
	if newest == 0 || t.Seq == t.Began && !t.decided() {
		return
	}
	with := Of(self)
	for m := others.First(); m < Slots; m = others.Next(m + 1) {
		if h := &t.Heard[m]; h.Strayed == 0 && h.Aligned(h.Answered, t.Round)&newest != 0 {
			with.Set(m)
		}
	}
	if t.decides(level, with) {
		s.QuorumAt = t.Round - uint64(bits.TrailingZeros64(newest))
		return
	}
	s.Lost = t.WithoutQuorum(s) >= int(t.Rounds)
}

// WithoutQuorum returns the number of completed rounds since the last round that a quorum answered.
func (t *Tally) WithoutQuorum(s *Sweep) int {
	return bits.OnesCount64(s.Over & LastRounds(t.Round-s.QuorumAt))
}
