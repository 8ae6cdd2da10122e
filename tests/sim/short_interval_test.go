package sim

import (
	"testing"
	"time"
)

// TestLeaderResignsDespiteUnevenRounds stops the leader's daemon at the shortest interval, while the heartbeat timer is
// late by varying amounts. The kernel must still resign soon after a member has crashed.
func TestLeaderResignsDespiteUnevenRounds(t *testing.T) {
	for _, late := range []time.Duration{0, 200 * time.Microsecond, 250 * time.Microsecond, 300 * time.Microsecond} {
		o := defaults(1)
		o.Kernel, o.FoundWait, o.Rounds = true, 200*time.Millisecond, 10
		o.setTiming(200*time.Microsecond, 100*time.Microsecond)
		s := startGroupWith(t, o)
		s.Run(300 * time.Millisecond)
		s.BeatDelay = late
		lead, victim := s.leader(), s.followers(1)[0]
		lead.stopDaemon()
		victim.powerOff()
		if !s.Until(30*time.Millisecond, func() bool { return lead.tally.Away != 0 }) {
			t.Errorf("with timers up to %v late, the kernel does not resign within 30 ms", late)
		}
	}
}
