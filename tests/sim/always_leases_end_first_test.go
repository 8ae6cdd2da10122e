package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that a node's leases end before its removal is decided (G4).

// TestIsolatedNodeLosesLeaseFirst checks that the view of an isolated node becomes invalid, by its own clock, before
// the other nodes decide to remove it.
func TestIsolatedNodeLosesLeaseFirst(t *testing.T) {
	s := startGroup(t, 5, 3)
	for _, victim := range []*host{s.followers(1)[0], s.leader()} {
		before := victim.reg.Incarnation
		head := s.ledger.head
		s.isolate(victim.id, true)
		s.until(s.Now+s.timeout(), func() bool { return s.ledger.head != head })
		if victim.reg.Valid(victim.Clock()) {
			t.Fatal("the isolated node still had a valid view when its removal was decided")
		}
		s.expectAgreement("the other nodes agree", s.except(victim))
		s.net.heal()
		s.expectAgreement("the node has rejoined", s.hosts)
		if victim.reg.Incarnation == before {
			t.Error("the node rejoined with the incarnation that was removed")
		}
	}
}

// TestStaleNodesAreRemovedIfConfigured checks that nodes whose daemons stay silent are removed in one view after their
// leases end, and rejoin when their daemons resume.
func TestStaleNodesAreRemovedIfConfigured(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.OnStale, o.DaemonGrace = 6, true, 2*time.Second
	s := boot(t, o)
	s.expectAgreement("all agree", s.hosts)
	victims, removals := s.followers(2), s.removals()
	gone := slotsOf(victims...)
	for _, h := range victims {
		h.stamp(h.daemon.id)
		h.stopDaemon()
	}
	s.expectNoDecision(float64(s.DaemonGrace / s.Interval))
	s.expectAgreement("the other nodes agree", s.except(victims...))
	s.expectOneRemoval(removals(), 1, gone)
	each(victims, (*host).contDaemon)
	s.expectAgreement("the nodes have rejoined", s.hosts)
}

// startWithLongLeases starts a group of five with the interval of the profile safe.
func startWithLongLeases(t *testing.T) scenario {
	t.Helper()
	o := defaults(1)
	o.Kernel = true
	o.setTiming(100*time.Millisecond, time.Millisecond)
	return startGroupWith(t, o)
}

// TestLeavingNodeGivesUpItsLease cuts a node off just after its leader has proposed a view without it.
func TestLeavingNodeGivesUpItsLease(t *testing.T) {
	s := startWithLongLeases(t)
	leader, member := s.leader(), s.followers(4)[3]
	member.command(protocol.CommandLeave, 0)
	s.until(s.Now+time.Second, func() bool { return leader.tally.New.Len() == 4 })
	s.isolate(member.id, true)
	s.until(s.Now+time.Second, func() bool { return s.agreed(s.except(member)) })
	if member.hasValidView() {
		t.Errorf("all others have a view without %s, but its own view is valid for another %v", member.name, member.leaseEnd()-s.Now)
	}
}

// TestRootCutOff cuts off the root with its group. Like any leader without replies, it sends heartbeats for k more
// rounds, but it must not extend the leases of the level below. Despite clock drift, no node of the group may have a
// valid view once the first epoch without the group is decided.
func TestRootCutOff(t *testing.T) {
	for s := range uint64(8) {
		o := multiGroup(3, 2)
		o.Seed, o.Drift = s, 100_000
		w := startCluster(t, o)
		cut := w.hostsIn(w.leaderOf(1, 0).group)
		w.partition(cut...)
		w.agree(w.except(cut...), 30*time.Second)
	}
}

// TestFasterLeaderWaitsForOldLeases changes the leader from the profile safe to fast, and cuts a member off just after
// that. The checker for G4 fails the test if the member is removed while its lease runs.
func TestFasterLeaderWaitsForOldLeases(t *testing.T) {
	s := startWithLongLeases(t)
	member := s.followers(4)[3]
	s.restartWithInterval(s.leader(), 10*time.Millisecond)
	s.Run(30 * time.Millisecond)
	s.isolate(member.id, true)
	s.Run(2 * time.Second)
}

// TestFasterLeaderAnnouncesOldHoldOff crashes a leader just after it has changed from the profile safe to fast, and
// cuts off a member with a long lease. The checker for G4 fails the test if the next leader is elected too early.
func TestFasterLeaderAnnouncesOldHoldOff(t *testing.T) {
	s := startWithLongLeases(t)
	leader, member := s.leader(), s.followers(4)[3]
	for _, h := range s.except(leader) {
		s.restartWithInterval(h, 10*time.Millisecond)
	}
	s.isolate(member.id, true)
	s.restartWithInterval(leader, 10*time.Millisecond)
	s.Run(15 * time.Millisecond)
	leader.powerOff()
	s.agree(s.except(leader, member), 2*time.Second)
}
