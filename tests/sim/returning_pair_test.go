package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// TestReturningPairRemovesPartnerPromptly restarts the daemon of a pair's leader and crashes its partner, while the
// group rejoins the cluster. The search for a witness must not delay the removal.
func TestReturningPairRemovesPartnerPromptly(t *testing.T) {
	for seed := range uint64(4) {
		o := layout(2, 2, 2)
		o.Seed, o.Kernel = seed, true
		s := startCluster(t, o)
		leader := s.leaderOf(0, 2)
		partner := without(s.hostsIn(2), leader)[0]
		s.partition(leader, partner)
		s.Run(3 * time.Second)
		s.partition()
		upper := leader.kernel.Registers[control.LeaderAt(1)]
		s.until(s.Now+time.Minute, func() bool { return upper.State == control.RegisterJoining })
		partner.powerOff()
		leader.killDaemon()
		leader.startDaemon()
		began := s.Now
		s.until(began+time.Minute, func() bool { return leader.reg.Committed.Members.Len() == 1 })
		if took := s.Now - began; took > s.intervals(float64(s.Rounds+3)) {
			t.Errorf("seed %d: the removal took %v", seed, took)
		}
	}
}
