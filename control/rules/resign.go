package rules

import "math/bits"

// A leader's tally keeps sending heartbeats while its daemon is stopped or starved of CPU. That is harmless until the
// daemon has work to do: a member has failed, a decision has to be announced, or a child group has reported a change.
// If the daemon does not react in time, the tally resigns with a final heartbeat that has FlagAway set, so the
// followers need not wait for a timeout.
//
// The final heartbeat lists the accused members, which have missed k rounds and whose leases have certainly expired.
// The daemon would use the same condition to propose their removal. No further heartbeat is sent under this ballot,
// even if the daemon returns at that moment, so the leases of the accused members cannot be extended.
//
// An accusation is valid for as long as the register would refuse an ordinary prepare (Register.Calm). If the final
// heartbeat reaches no possible successor, the normal election after a silent leader takes place.

// waitedTooLong reports whether work has been waiting for the daemon for more than Patience rounds. An idle daemon may
// sleep or be starved for longer. As with any removal, members that fail together should be removed together, so the
// tally waits up to ceil(k/2) rounds while some suspects cannot be accused yet.
func (t *Tally) waitedTooLong(s *Sweep, daemonAt Time) bool {
	awaitsDecision := t.Quorate != 0 && !t.decided()
	pending := !s.Failed.Empty() || awaitsDecision || daemonAt.Before(t.ReportAt)
	if !pending || t.SentTime(t.Round).Before(daemonAt) {
		t.Attended = t.Round
	}
	waitedRounds := bits.OnesCount64(s.Over & LastRounds(t.Round-t.Attended))
	doubtful := s.Suspects.Minus(s.Accused)
	overdue := waitedRounds > int(t.Patience) || t.Round-t.Attended >= history // Uneven rounds may not count.
	return overdue && (doubtful.Empty() || waitedRounds > SuspectAfter(int(t.Rounds)))
}
