package sim

import (
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/rules"
)

// TestForeignHeartbeatsExtendNoLease sends an isolated node heartbeats that differ from its leader's only in the
// cluster (G10).
func TestForeignHeartbeatsExtendNoLease(t *testing.T) {
	s := startGroup(t, 5, 3)
	victim := s.followers(1)[0]
	var last control.Frame
	s.beforeRequest = func(h *host, f *control.Frame) {
		if h == victim {
			last = *f
		}
	}
	s.Run(s.intervals(3))
	s.isolate(victim.id, true)
	for i := range uint64(30) {
		s.Run(s.Interval)
		foreign, before := last, *victim.registers()
		foreign.Cluster, foreign.Round = last.Cluster+1, last.Round+i+1
		if _, got := victim.kernel.Serve(victim.Clock(), &foreign); got.Reply || before != *victim.registers() {
			t.Fatalf("foreign heartbeat %d has an effect: %+v", i, got)
		}
	}
	if last.Round == 0 || victim.hasValidView() {
		t.Errorf("the node's last round is %d, and its view is valid: %v", last.Round, victim.hasValidView())
	}
}

// TestPingIsHarmlessWithoutMembership pings nodes that have left, are cut off or have no daemon (G14).
func TestPingIsHarmlessWithoutMembership(t *testing.T) {
	s := startCluster(t, multiGroup(3, 3))
	cluster := s.root().reg.Cluster
	s.isolate(s.root().id, true)
	s.hosts[4].command(control.OrderLeave, 0)
	s.hosts[8].powerOff()
	s.hosts[8].powerOn()
	s.hosts[8].killDaemon()
	for range 50 {
		s.Run(s.Interval)
		for _, h := range s.hosts {
			ping, before := rules.NewPing(cluster, 0, h.reg.Promised+1, h.reg.BeatRound+1), *h.registers()
			if _, got := h.kernel.Serve(h.Clock(), &ping); !got.Reply || got.Wake != 0 || before != *h.registers() {
				t.Fatalf("%s ignores a ping or changes its state: %+v", h.name, got)
			}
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
		command(control.OrderLeave, victim, s.leaderOf(0, 1))
		s.Run(3 * time.Second)
		command(control.OrderJoin, victim)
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

// TestEpochsUseTheOnlyReachableLeader cuts a group's leader off from all other groups' hosts except for one leader,
// restarts its daemon, and crashes a node on each side (G16).
func TestEpochsUseTheOnlyReachableLeader(t *testing.T) {
	for via := uint16(1); via < 9; via++ {
		o := multiGroup(10, 4)
		o.Kernel = true
		s := startCluster(t, o)
		far := s.leaderOf(0, 9)
		for _, h := range without(s.except(s.hostsIn(9)...), s.leaderOf(0, via)) {
			s.cutBoth(far, h)
		}
		s.Run(3 * time.Second)
		far.killDaemon()
		far.startDaemon()
		dead := []*host{s.ordinaryMemberOf(9), s.ordinaryMemberOf(0)}
		each(dead, (*host).powerOff)
		if !s.Until(30*time.Second, func() bool { return allShowSize(s.except(dead...), o.Hosts-2) }) {
			t.Errorf("the views do not pass through the leader of group %d", via)
		}
	}
}

// TestLeaverIsKnownAlthoughRootCrashes crashes the root shortly after a node of another group has asked to leave (G17).
func TestLeaverIsKnownAlthoughRootCrashes(t *testing.T) {
	for delay := time.Duration(0); delay < time.Second; delay += delay/3 + time.Millisecond {
		t.Run(delay.String(), func(t *testing.T) {
			s := startCluster(t, multiGroup(3, 5))
			root := s.root()
			leaver := s.ordinaryMemberOf((root.group + 1) % 3)
			leavers, w := leaversFor(leaver), s.watchLeavers()
			leaver.command(control.OrderLeave, 0)
			s.Run(delay)
			root.powerOff()
			s.Run(10 * time.Second)
			w.expectKnown(s.except(leaver, root), leavers)
		})
	}
}
