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
//
// A member's silence is evidence of its failure only if the fault cannot be the leader's or the network's. One rule
// decides that: one and the same quorum, the witnesses, must have answered each of the last k rounds. A stall leaves no
// witnesses until k rounds after its end. Neither does a leader's link that flaps, or that loses enough frames to make
// a healthy member miss k rounds, whatever the size of the group.
//
// If the whole network loses frames, no leader has witnesses. A member therefore also fails if a quorum answered the
// last round, and the member has answered none in the tally's whole history.
type Sweep struct {
	Over     uint64 // the completed rounds that count for failure detection
	Accusing uint64 // the subset of Over up to the last round that a quorum answered
	Suspects Bitmap // the members that have missed at least SuspectAt such rounds in a row
	Failed   Bitmap // the failed members, which have missed at least k and are in Judged
	Accused  Bitmap // the failed members whose leases have certainly expired
	Doubtful Bitmap // the members that have missed the last round in Over
	QuorumAt uint64 // the last round that a quorum answered
	Lost     bool   // whether k or more rounds have completed since QuorumAt

	Witnessed bool   // whether a quorum has answered each of the last k rounds
	Judged    Bitmap // the members whose silence, if any, is evidence
}

// history is the number of rounds that a tally remembers.
const history = 64

// Sweep evaluates each member against the completed rounds. It counts rounds instead of time, so a leader that was
// starved of CPU has sent fewer rounds and accuses no member.
func (t *Tally) Sweep(now Time, level uint8, self uint16) (s Sweep) {
	k := int(t.Rounds)
	s.Over, s.QuorumAt = t.roundsOver(now), t.QuorumAt
	quorate := s.Over != 0 && t.decides(level, t.answeredAll(self, newestRounds(s.Over, 1)))
	if quorate {
		s.QuorumAt = t.Round - uint64(bits.TrailingZeros64(s.Over))
	}
	s.Accusing = s.Over &^ LastRounds(t.Round-s.QuorumAt)
	if t.starting() { // The members of a first view get unlimited time to start.
		s.QuorumAt, s.Accusing = t.Round, 0
	}
	s.Lost = s.Over != 0 && t.WithoutQuorum(&s) >= k
	s.Witnessed = s.Over == 0 || t.decides(level, t.answeredAll(self, newestRounds(s.Over, max(k, 1))))
	others := t.New.Minus(Of(self))
	for m := range others.All() {
		h, missed := &t.Heard[m], t.Missed(m, s.Accusing)
		if t.Missed(m, s.Over) > 0 {
			s.Doubtful.Set(m)
		}
		if missed >= SuspectAt(level, k) {
			s.Suspects.Set(m)
		}
		if s.Witnessed || quorate && t.Round-max(h.Entered, h.Round) >= history {
			s.Judged.Set(m)
		}
		if missed >= k && s.Judged.Has(m) {
			s.Failed.Set(m)
			if t.memberLeaseEnded(now, m) {
				s.Accused.Set(m)
			}
		}
	}
	return s
}

// answeredAll returns the leader, and the members that have answered every round in the mask. It omits a member that
// has promised a higher ballot, because that member replies but no longer follows this leader.
func (t *Tally) answeredAll(self uint16, rounds uint64) Bitmap {
	present, all := Of(self), t.New.Or(t.Old)
	for m := range all.All() {
		if h := &t.Heard[m]; h.Strayed == 0 && rounds&^h.Aligned(h.Answered, t.Round) == 0 {
			present.Set(m)
		}
	}
	return present
}

// Gaps returns how often a member has missed some of the remembered rounds and then answered again. A crash causes no
// gap, and a stall causes one.
func (t *Tally) Gaps(slot uint16) int {
	h := &t.Heard[slot]
	answered := h.Aligned(h.Answered, t.Round)
	return bits.OnesCount64(answered << 1 &^ answered & LastRounds(t.Round-h.Entered))
}

// newestRounds returns the n newest rounds in a mask.
func newestRounds(rounds uint64, n int) uint64 {
	older := rounds
	for ; n > 0 && older != 0; n-- {
		older &= older - 1
	}
	return rounds &^ older
}

// roundsOver returns the mask of the completed rounds that count for failure detection.
func (t *Tally) roundsOver(now Time) (mask uint64) {
	minAge := MissedAfter(t.Interval())
	for b := range uint64(history) {
		if t.Counted>>b&1 == 1 && now.Since(t.SentTime(t.Round-b)) >= minAge {
			mask |= 1 << b
		}
	}
	return mask
}

// SentTime returns the send time of a round, which must be one of the last 64.
func (t *Tally) SentTime(round uint64) Time { return t.SentAt[round%uint64(len(t.SentAt))] }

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

// WithoutQuorum returns the number of completed rounds since the last round that a quorum answered.
func (t *Tally) WithoutQuorum(s *Sweep) int {
	return bits.OnesCount64(s.Over & LastRounds(t.Round-s.QuorumAt))
}
