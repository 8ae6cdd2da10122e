package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// This file checks that a restart of the top level admits no removed incarnation (G4), and still gets the votes that it
// needs.

// startSlowGroup starts a group with three founders and the default timing.
func startSlowGroup(t *testing.T, hosts, contacts int) scenario {
	o := realisticGroup(hosts)
	o.Contacts = contacts
	s := startGroupWith(t, o)
	s.Run(5 * time.Second)
	return s
}

// expectNewIncarnation restarts the rest of a group after a power failure, repairs the network, and checks that no view
// contains the incarnation of a host that was cut off and removed before.
func (s scenario) expectNewIncarnation(cut *host, rest []*host) {
	s.t.Helper()
	removed, also := cut.reg.Incarnation, s.afterStep
	s.afterStep = func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
		if also != nil {
			also(h, in, out)
		}
		if h != cut && out.Group != nil &&
			slices.ContainsFunc(out.Group.Members, func(m view.Identity) bool { return m.Name == cut.name && m.Incarnation == removed }) {
			s.t.Fatalf("G4: %s was removed, and epoch %d contains its incarnation %x again", cut.name, out.Group.Epoch, removed)
		}
	}
	each(rest, (*host).powerOff)
	s.partition()
	each(rest, (*host).powerOn)
	s.agree(append(rest, cut), time.Minute)
}

// TestRestartReadmitsNoRemovedIncarnation cuts a founder off until it is removed. The other hosts then lose power. In
// half of the runs, the founder's own queries are lost at first.
func TestRestartReadmitsNoRemovedIncarnation(t *testing.T) {
	for run := range 6 {
		s := startSlowGroup(t, 5, 3)
		cut := s.hosts[run%3]
		s.cutOff(cut)
		s.Run(time.Minute)
		if run >= 3 {
			s.dropQueries(cut, 20*time.Second)
		}
		s.expectNewIncarnation(cut, s.except(cut))
	}
}

// dropQueries loses a host's queries and join requests for a while, so that it cannot learn of its removal by itself.
func (s scenario) dropQueries(from *host, d time.Duration) {
	until := s.Now + d
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool {
			return h == from && s.Now < until && (e.Message.Kind == protocol.MessageAsk || e.Message.Kind == protocol.MessageJoin)
		})
	}
}

// TestDelayedRequestAfterRestart delivers a node's first join request again after a restart, whose roster does not name
// the removed node.
func TestDelayedRequestAfterRestart(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel = 5, true
	s := newScenario(t, o)
	n := s.hosts
	each(n[:4], (*host).powerOn)
	s.agree(n[:4], time.Minute)
	var request *protocol.Message
	s.afterStep = func(_ *host, in *protocol.HostInput, _ *protocol.HostOutput) {
		if m := in.Message; request == nil && m != nil && m.Kind == protocol.MessageJoin && m.From.Name == n[4].name {
			request = m
		}
	}
	n[4].powerOn()
	s.agree(n, time.Minute)
	removed := n[4].reg.Incarnation
	s.partition(n[4])
	s.agree(n[:4], time.Minute)
	s.Run(time.Second)
	powerCycle(n[:3]...)
	s.agree(n[:4], time.Minute)
	s.Run(time.Second)
	s.partition(n[3]) // The only other register of generation 1 would report the removal.
	s.leader().inject(request)
	s.Run(time.Second)
	s.partition()
	s.agree(n, time.Minute)
	s.expectOtherIncarnation(n[4], removed)
}

// TestRestartReadmitsNoRemovedNonFounder is TestRestartReadmitsNoRemovedIncarnation for a node that is no founder. The
// founders query it because it is a contact, or because the record of a founder that was off still lists it.
func TestRestartReadmitsNoRemovedNonFounder(t *testing.T) {
	for why, contacts := range map[string]int{"contact": 4, "outdated record": 3} {
		t.Run(why, func(t *testing.T) {
			s := startSlowGroup(t, 7, contacts)
			cut := s.hosts[3]
			running := s.except(cut)
			if why != "contact" {
				s.hosts[0].powerOff()
				s.Run(5 * time.Second)
				running = running[1:]
			}
			s.partition(cut)
			s.agree(running, time.Minute)
			s.Run(time.Minute)
			s.expectNewIncarnation(cut, s.except(cut))
		})
	}
}

// TestRestartReadmitsNoRemovedLeader cuts a leader off as it proposes to remove a dead member, so its register accepts
// a view that is never decided. The other nodes remove the leader in a view with the same number, and then lose power.
func TestRestartReadmitsNoRemovedLeader(t *testing.T) {
	for _, founder := range []bool{true, false} {
		t.Run(fmt.Sprint("founder=", founder), func(t *testing.T) {
			s := startSlowGroup(t, 7, 4)
			for i := 0; !founder && s.leader() != s.hosts[3] && i < 20; i++ {
				old := s.leader()
				old.powerOff()
				s.Run(5 * time.Second)
				if s.leader() == s.hosts[3] {
					each(s.hosts[:3], func(h *host) {
						if h.daemon.state == daemonDead {
							h.powerOn()
						}
					})
					s.agree(s.hosts, time.Minute)
					s.Run(5 * time.Second)
				}
			}
			cut, dead := s.leader(), s.hosts[6]
			if !founder && cut != s.hosts[3] {
				t.Fatalf("the scenario needs n03 to lead\n%s", s.Describe())
			}
			rest := s.except(cut, dead)
			s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
				for i := range out.Operations {
					if h == cut && out.Operations[i].Kind == rules.OperationHeartbeat && out.Operations[i].Seq > cut.reg.Committed.Seq {
						s.partition(cut, dead)
					}
				}
			}
			dead.powerOff()
			s.Run(2 * time.Second)
			s.afterStep = nil
			s.agree(rest, time.Minute)
			s.Run(time.Minute)
			if own, decided := cut.reg.Accepted.Seq, rest[0].reg.Committed.Seq; own != decided {
				t.Fatalf("the scenario needs equal numbers, but the leader accepted %d and the others decided %d", own, decided)
			}
			s.expectNewIncarnation(cut, rest)
		})
	}
}

// removeWhileJoining reboots a host, and cuts it off before it learns that the view which admits it is decided. The
// group then removes it, and its register is still joining.
func removeWhileJoining(t *testing.T, victim int, accepts bool) (scenario, *host) {
	s := startSlowGroup(t, 5, 4)
	cut := s.hosts[victim]
	cut.powerOff()
	s.agree(s.except(cut), time.Minute)
	s.Run(5 * time.Second)
	leader := s.leader()
	cut.powerOn()
	proposed := false
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		for _, c := range out.Operations {
			if !accepts && h == leader && c.Kind == rules.OperationHeartbeat && c.Seq > leader.reg.Committed.Seq {
				s.partition(cut)
				proposed = true
			}
		}
	}
	s.until(s.Now+time.Minute, func() bool { return proposed || cut.reg.Accepted.Seq != 0 })
	s.afterStep = nil
	s.partition(cut)
	s.until(s.Now+time.Minute, func() bool { return leader.reg.Committed.Members.Len() == 5 })
	admitted := leader.reg.Committed.Members.Len() == 5
	s.agree(s.except(cut), time.Minute)
	s.Run(time.Minute)
	if !admitted || cut.reg.State != rules.RegisterJoining || accepts != (cut.reg.Accepted.Seq != 0) {
		t.Fatalf("the scenario needs a removed register that is still joining\n%s", s.Describe())
	}
	return s, cut
}

func TestRestartReadmitsNoRemovedJoiningNode(t *testing.T) {
	for _, accepts := range []bool{true, false} {
		for _, victim := range []int{0, 2, 3} {
			t.Run(fmt.Sprint("accepts=", accepts, ",victim=", victim), func(t *testing.T) {
				s, cut := removeWhileJoining(t, victim, accepts)
				s.expectNewIncarnation(cut, s.except(cut))
			})
		}
	}
}

// TestRestartNeedsRemovedFounder leaves one founder off, so the restart needs the vote of a removed one. That founder's
// queries are lost, so it still has its register when it votes.
func TestRestartNeedsRemovedFounder(t *testing.T) {
	s, cut := removeWhileJoining(t, 2, true)
	off := s.hosts[1]
	off.powerOff()
	s.dropQueries(cut, 10*time.Second)
	s.expectNewIncarnation(cut, s.except(cut, off))
	if g := cut.reg.Promised.Generation(); g != 2 {
		t.Errorf("the restart began generation %d, so its first proposals failed", g)
	}
}

// TestNeededJoinerKeepsItsRegister cuts the leader off as it proposes a view that needs the votes of two joining
// founders. Their daemons restart during the stall. No view has removed them, so they must keep their registers, and
// the group must continue in its generation when the stall ends.
func TestNeededJoinerKeepsItsRegister(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			o := realisticGroup(3)
			s := startGroupWith(t, o)
			leader, joiners := s.hosts[0], s.hosts[1:]
			joiners[1].powerOff()
			s.agree(s.hosts[:2], time.Minute)
			s.Run(5 * time.Second)
			joiners[0].powerOff()
			s.agree(s.hosts[:1], time.Minute)
			s.Run(5 * time.Second)
			each(joiners, (*host).powerOn)
			proposed := false
			s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
				for _, c := range out.Operations {
					if h == leader && c.Kind == rules.OperationHeartbeat && c.Seq > leader.reg.Committed.Seq {
						s.partition(leader)
						proposed = true
					}
				}
			}
			s.until(s.Now+time.Minute, func() bool { return proposed })
			s.afterStep = nil
			s.Run(s.Interval)
			s.require("one view for both", leader.reg.Accepted.New.Len() == 3 && joiners[0].reg.State == rules.RegisterJoining)
			before := incarnations(joiners)
			if s.Run(time.Second); restart {
				restartDaemons(joiners...)
			}
			s.Run(10 * time.Second)
			for i, h := range joiners {
				if h.reg.Incarnation != before[i] {
					t.Errorf("%s discarded its register", h.name)
				}
			}
			s.partition()
			start := s.Now
			s.agree(s.hosts, 5*time.Minute)
			if g := leader.reg.Promised.Generation(); g != 1 || s.Now-start > 5*time.Second {
				t.Errorf("a valid view took %v after the stall, in generation %d", s.Now-start, g)
			}
		})
	}
}

// TestRemovedJoiningFounderVotesAndThenProposes lets a removed founder, whose register has accepted nothing, vote for a
// restart. The proposer loses power before the votes arrive, and the removed founder proposes the next restart.
func TestRemovedJoiningFounderVotesAndThenProposes(t *testing.T) {
	s, cut := removeWhileJoining(t, 0, false)
	removed, rest := cut.reg.Incarnation, s.except(cut)
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool {
			k := e.Message.Kind
			return k == protocol.MessageVote || h == cut && (k == protocol.MessageAsk || k == protocol.MessageJoin)
		})
	}
	each(rest, (*host).powerOff)
	s.partition()
	each(rest, (*host).powerOn)
	s.until(s.Now+time.Minute, func() bool { return cut.reg.Promised.Generation() == 2 })
	s.require("a promise", cut.reg.Promised.Generation() == 2 && cut.reg.Incarnation == removed)
	each(rest, (*host).powerOff)
	s.afterStep = nil
	s.Run(time.Minute)
	s.expectNewIncarnation(cut, rest)
}

// TestRestartKeepsGenerationsOfGroups cuts off the leader of a group of two, which continues alone while its partner
// re-forms the group. The top level then restarts, and the old leader is the first to ask the new root for the slot.
func TestRestartKeepsGenerationsOfGroups(t *testing.T) {
	s := startCluster(t, multiGroup(4, 2))
	old, root := s.leaderOf(0, 3), s.leaderOf(1, 0)
	partner, removed := without(s.hostsIn(3), old)[0], old.reg.Incarnation
	s.cutOff(old)
	s.Run(5 * time.Second)
	partner.powerOff()
	each(s.except(old, partner, root), (*host).powerOff)
	s.Run(10 * time.Second)
	each(s.except(old, partner, root), (*host).powerOn)
	s.agree(s.except(old, partner), 2*time.Minute)
	s.partition()
	s.agree(s.except(partner), time.Minute)
	s.expectOtherIncarnation(old, removed)
}
