package rules

import (
	"math/bits"
	"time"
)

// RoundsMax is the most rounds that a tally's history has room for.
const RoundsMax = 32

// SuspectAfter is ceil(k/2), the rounds after which silence is suspicious.
func SuspectAfter(k int) int { return (k + 1) / 2 }

// SuspectAt is after how many missed rounds the leader of a level suspects a member, where k is that level's: as many
// as in a group of nodes. The rounds that a level has beyond these are for leases (RoundsAt), and the knocks at a
// silent leader's group need not wait for them.
func SuspectAt(level uint8, k int) int { return SuspectAfter(max(k-2*int(level), 0)) }

// MissedAfter is the age at which a round is over, and counts as missed where it was not answered: 7/8 of an
// interval, so that the jitter of whoever keeps the time costs no whole interval.
func MissedAfter(i time.Duration) time.Duration { return i - i/8 }

// Sweep is what the rounds so far show.
type Sweep struct {
	Over     uint64 // rounds that count and are over: bit i is round Round-i
	Accusing uint64 // of those, the ones that accuse whoever did not answer them
	Suspects Bitmap // missed some of them since their last answer (SuspectAt)
	Fallen   Bitmap // missed k
	Accused  Bitmap // … and their leases have surely ended
	Doubtful Bitmap // missed any
	QuorumAt uint64 // last round that a quorum answered
	Lost     bool   // k rounds and more came after it
}

// Sweep judges the members by the rounds that are over. It counts rounds, never seconds: a leader that was starved
// sent fewer rounds and accuses nobody. A round that nobody answered accuses nobody either.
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

// roundsOver is the set of rounds that count and are over.
func (t *Tally) roundsOver(now Time) (mask uint64) {
	ripe := MissedAfter(t.Interval())
	for b := range uint64(64) {
		if t.Counted>>b&1 == 1 && now.Since(t.SentTime(t.Round-b)) >= ripe {
			mask |= 1 << b
		}
	}
	return mask
}

// SentTime is when a round left, of the last 64.
func (t *Tally) SentTime(round uint64) Time { return t.SentAt[round%uint64(len(t.SentAt))] }

// mayJudgeAlone reports whether this node needs no third member's answer to accuse another: in a group of two the
// lower slot goes on alone.
func (t *Tally) mayJudgeAlone(level uint8, self uint16) bool {
	in := t.New
	if !t.decided() {
		in = in.Or(t.Old)
	}
	return Voters(level, in).Len() <= 2 && t.decides(level, Of(self))
}

// decides reports whether those in have are a quorum of the view and of its anchor.
func (t *Tally) decides(level uint8, have Bitmap) bool {
	return Decides(level, have, t.New) && Decides(level, have, t.Old)
}

// Missed counts the rounds of the set since the member entered, or last answered.
func (t *Tally) Missed(slot uint16, rounds uint64) int {
	h := &t.Heard[slot]
	return bits.OnesCount64(rounds & LastRounds(t.Round-max(h.Entered, h.Round)))
}

// LastRounds is the set of the last n rounds.
func LastRounds(n uint64) uint64 {
	if n > 63 {
		return ^uint64(0)
	}
	return 1<<n - 1
}

// findQuorum finds the last round that a quorum answered. Members that promised a higher ballot do not count: they
// answer, but follow no more. The members of an instance's first view are given time to set up.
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

// WithoutQuorum counts the rounds that are over and came after the last that a quorum answered.
func (t *Tally) WithoutQuorum(s *Sweep) int {
	return bits.OnesCount64(s.Over & LastRounds(t.Round-s.QuorumAt))
}
