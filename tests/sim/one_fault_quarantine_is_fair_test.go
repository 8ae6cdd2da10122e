package sim

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that only a node's own failures count towards its quarantine (G13).

var quarantineSeeds = flag.Uint64("quarantine-seeds", 60, "how many seeds TestSwitchStallsQuarantineNoNode runs")

// TestSwitchStallsQuarantineNoNode stalls a switch, an uplink or the whole network, in one direction or both. The ports
// stop together, but one of them returns late. The limit is one removal, so no removal may count (G13).
func TestSwitchStallsQuarantineNoNode(t *testing.T) {
	for seed := uint64(1); seed <= *quarantineSeeds; seed++ {
		r := rand.New(rand.NewPCG(seed, 13))
		o := multiGroup(3, 3+r.IntN(3))
		o.setTiming(100*time.Millisecond, time.Millisecond)
		o.Seed, o.Quarantine, o.Kernel, o.Virtual = seed, 1, r.IntN(2) == 0, r.IntN(2) == 0
		s := startCluster(t, o)
		stall, at := o.drawStall(r), s.hosts[r.IntN(len(s.hosts))]
		if stall.Scope == ScopeLink {
			stall.Scope = ScopeSwitch
		}
		longest := []time.Duration{600 * time.Millisecond, 10 * time.Second}[seed%2] // A short one may depose a leader.
		stall.Length, stall.Skew = logUniform(r, 400*time.Millisecond, longest), min(stall.Skew, o.Interval)
		s.stall(at, *stall)
		// If the leader's port returns late from a stall that is hardly longer than an election, the members see only
		// that their leader has failed.
		looksLikeCrash := at == s.leaderOf(0, at.group) && stall.Length < 1400*time.Millisecond
		if (stall.Scope == ScopeSwitch || stall.Scope == ScopeNetwork) && !looksLikeCrash {
			s.stall(at, Stall{Scope: ScopeLink, Direction: stall.Direction, Length: stall.Length + 2*time.Second})
		}
		s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			for _, e := range out.Events {
				if e.Kind == protocol.EventQuarantined {
					t.Errorf("G13: seed %d, %v at %s: %s quarantines %v", seed, stall, at.name, h.name, e.Nodes)
				}
			}
		}
		s.Run(stall.Length + 3*time.Second)
		s.within(30*time.Second, func() bool { return s.agreed(s.hosts) })
		if !s.agreed(s.hosts) {
			t.Errorf("G13: seed %d, %v at %s: some nodes stay out", seed, stall, at.name)
		}
	}
}

// TestQuarantineCountSurvivesLeavesAndLeaders alternates crashes of a node with graceful departures of that node and
// of its leader. Exactly the third crash must cause a quarantine (G13).
func TestQuarantineCountSurvivesLeavesAndLeaders(t *testing.T) {
	o := multiGroup(3, 6)
	o.Quarantine, o.Kernel = 3, true
	s := startCluster(t, o)
	victim := s.hostsIn(1)[5]
	var gone []*host
	for crashes := 1; crashes <= 3; crashes++ {
		gone = append(gone, s.leaderOf(0, 1))
		command(protocol.CommandLeave, victim, s.leaderOf(0, 1))
		s.Run(3 * time.Second)
		command(protocol.CommandJoin, victim)
		s.agree(s.except(gone...), 5*time.Second)
		s.Run(3 * time.Second)
		victim.powerOff()
		s.Run(3 * time.Second)
		victim.powerOn()
		if s.Run(5 * time.Second); victim.hasValidView() != (crashes < 3) {
			t.Fatalf("after %d crashes, the node has a valid view: %v", crashes, victim.hasValidView())
		}
	}
}
