package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that the failure of one rail removes no node (G5), and that nodes report the failure and the repair
// correctly.

// TestRailFailureRemovesNoNode cuts the first rail at one host and then at all hosts. No node may be removed, a crash
// meanwhile must take one round, and the leader must report the lost rails.
func TestRailFailureRemovesNoNode(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Contacts, o.Rails = 6, 6, 2
	s := boot(t, o)
	s.expectAgreement("all agree", s.hosts)
	removals, leader := s.removals(), s.leader()
	reports := func(hosts ...*host) func() bool {
		return func() bool { return leader.lostRails()[0] == slotsOf(hosts...) }
	}
	one := s.followers(1)[0]
	s.cutRail(0, one, true)
	s.expect("the leader reports the lost rail", reports(one))
	s.cutRail(0, one, false)
	s.expect("the leader reports that the rail is back", reports())
	for _, h := range s.hosts {
		s.cutRail(0, h, true)
	}
	s.expect("the leader reports the lost rail for all members", reports(s.except(leader)...))
	s.expectNoDecision(300)
	gone := slotsOf(one)
	one.powerOff()
	s.expectAgreement("the other nodes agree", s.except(one))
	s.expectOneRemoval(removals(), 1, gone)
	s.net.heal()
	s.expect("the rail is back", reports())
}

// cutRail cuts or restores all links of a host on one rail.
func (s scenario) cutRail(rail int, h *host, cut bool) {
	for _, other := range s.hosts {
		if other != h {
			s.net.link(rail, h.id, other.id).cut = cut
			s.net.link(rail, other.id, h.id).cut = cut
		}
	}
}

// lostRails returns, for each rail, the slots that the host's daemon reports as unreachable on it.
func (h *host) lostRails() [rules.RailsMax]rules.Bitmap {
	return h.status().LostRails
}

// TestLossOnTwoRails drops so many frames on both rails that a single rail would cause false removals. A member must
// stay as long as it answers on either rail.
func TestLossOnTwoRails(t *testing.T) {
	o := defaults(2)
	o.Rails, o.Loss, o.NoRetries = 2, 0.1, true
	s := boot(t, o)
	s.expectAgreement("all agree", s.hosts)
	s.expectNoDecision(3000)
}

// TestDeadRailOfLeaderBlamesNoMember checks that no member names itself when the leader loses a rail.
func TestDeadRailOfLeaderBlamesNoMember(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Contacts, o.Rails = 4, 4, 2
	s := startGroupWith(t, o)
	leader := s.leader()
	s.cutRail(1, leader, true)
	s.expect("every member names the leader", func() bool {
		return !slices.ContainsFunc(s.except(leader), func(h *host) bool { return h.lostRails()[1] != slotsOf(leader) })
	})
}

// startWithTwoRails starts a group of five with two rails.
func startWithTwoRails(t *testing.T) scenario {
	t.Helper()
	o := defaults(1)
	o.Rails = 2
	return startGroupWith(t, o)
}

// TestRailIsRestoredInNextInstance shuts a cluster down and bootstraps it between two checks of the rails. The
// new instance reuses the ballot of the previous one, but counts its rounds from 1.
func TestRailIsRestoredInNextInstance(t *testing.T) {
	s := startWithTwoRails(t)
	s.Run(time.Minute)
	follower := s.hosts[4]
	restartDaemons(follower) // Its first check of the rails sees a high round.
	s.Run(100 * time.Millisecond)
	ballot := follower.reg.HeartbeatBallot

	s.leader().command(protocol.CommandShutdown, 0)
	s.Run(200 * time.Millisecond)
	command(protocol.CommandJoin, s.hosts...)
	s.agree(s.hosts, time.Minute)
	s.require("a new instance with the same ballot", follower.reg.Instance == 2 && follower.reg.HeartbeatBallot == ballot)
	s.cutRail(1, follower, true)
	s.expect("the follower reports the lost rail", func() bool { return !follower.lostRails()[1].Empty() })
	s.cutRail(1, follower, false)
	if !s.Until(20*time.Second, func() bool { return follower.lostRails()[1].Empty() }) {
		t.Error("the rail is still reported as lost 20 s after its repair")
	}
}

// TestRejoinedNodeReportsRestoredRail cuts a follower's rails one after the other, and then repairs both. The follower
// has named its leader in an event about a lost rail, so it must also report the repair.
func TestRejoinedNodeReportsRestoredRail(t *testing.T) {
	s := startWithTwoRails(t)
	follower, restored := s.followers(1)[0], false
	s.cutRail(1, follower, true)
	s.expect("the follower reports the lost rail", func() bool { return !follower.lostRails()[1].Empty() })
	s.cutRail(0, follower, true)
	s.agree(s.except(follower), time.Minute)
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		restored = restored || h == follower && hasEvent(out, protocol.EventRailBack)
	}
	s.net.heal()
	s.agree(s.hosts, time.Minute)
	if s.Run(20 * time.Second); !restored {
		t.Error("the follower never reports that the rail works again")
	}
}

// TestRejoinRestoresNoDeadRail lets a follower with a dead rail leave and rejoin under the same leader. The rail stays
// dead, so the follower must not report a repair.
func TestRejoinRestoresNoDeadRail(t *testing.T) {
	for away := 100 * time.Millisecond; away < 1500*time.Millisecond; away += 100 * time.Millisecond {
		o := defaults(1)
		o.setTiming(100*time.Millisecond, 5*time.Millisecond)
		o.Rails = 2
		s := startGroupWith(t, o)
		follower := s.followers(1)[0]
		s.cutRail(1, follower, true)
		s.expect("the follower reports the lost rail", func() bool { return !follower.lostRails()[1].Empty() })
		s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			if h == follower && hasEvent(out, protocol.EventRailBack) {
				t.Errorf("away for %v: the follower reports the dead rail as restored at %v", away, s.Now)
			}
		}
		follower.leaveUntilJoin()
		s.Run(away)
		command(protocol.CommandJoin, follower)
		s.agree(s.hosts, time.Minute)
		s.Run(5 * time.Second)
	}
}

// TestNodeThatLeftShowsNoLostRail repairs a rail after its node has left. That node no longer checks its rails, so its
// status must not keep the last result.
func TestNodeThatLeftShowsNoLostRail(t *testing.T) {
	s := startWithTwoRails(t)
	follower := s.followers(1)[0]
	s.cutRail(1, follower, true)
	s.expect("the follower reports the lost rail", func() bool { return !follower.lostRails()[1].Empty() })
	command(protocol.CommandLeave, follower)
	s.Run(3 * time.Second)
	s.cutRail(1, follower, false)
	if s.Run(time.Minute); !follower.lostRails()[1].Empty() {
		t.Error("the rail is still reported as lost a minute after its repair")
	}
}

// TestLateFirstViewRestoresNoDeadRail delays the quorum of a first view while one member replies on only one of its two
// rails. The leader must not report that the other rail works again when it decides the view.
func TestLateFirstViewRestoresNoDeadRail(t *testing.T) {
	for delay := 3 * time.Second; delay < 4*time.Second; delay += 100 * time.Millisecond {
		o := realisticGroup(5)
		o.Founders, o.Contacts, o.Rails = 5, 5, 2
		s := newScenario(t, o)
		lost := false
		s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
			for _, e := range out.Events {
				lost = lost || h == s.ranked[0] && e.Kind == protocol.EventRailLost
				if e.Kind == protocol.EventRailBack {
					t.Errorf("delay %v: %s reports that the dead rail %d of %v works again", delay, h.name, e.Rail, e.Nodes)
				}
			}
		}
		s.cutRail(1, s.ranked[1], true)
		each(s.hosts, (*host).powerOn)
		s.awaitFirstRoster()
		late := s.ranked[2:]
		each(late, func(h *host) { s.cut(h.id, s.ranked[0].id, true) })
		s.Run(delay)
		if s.ledger.head != nil && s.agreed(s.hosts) {
			t.Fatal("invalid test setup: the first view was not delayed")
		}
		each(late, func(h *host) { s.cut(h.id, s.ranked[0].id, false) })
		s.agree(s.hosts, time.Minute)
		if s.Run(3 * time.Second); !lost {
			t.Errorf("delay %v: the leader never reports the dead rail", delay)
		}
	}
}
