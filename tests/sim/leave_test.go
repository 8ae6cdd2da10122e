package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

func TestLeave(t *testing.T) {
	s := startGroup(t, 5, 3)
	for _, leads := range []bool{false, true} {
		leaver, removals := s.followers(1)[0], s.removals()
		if leads {
			leaver = s.leader()
		}
		gone := slotsOf(leaver)
		leaver.command(control.OrderLeave, 0)
		s.expect("the other nodes agree", func() bool { return s.agreed(s.except(leaver)) })
		if r := removals(); len(r) != 1 || r[0].gone != gone {
			t.Fatalf("removals %+v, want one of %s", r, slots(gone))
		}
		s.expectNoDecision(300)
		if leaver.reg.State != control.RegisterVacant {
			t.Errorf("%s has left, but its register is in state %d", leaver.name, leaver.reg.State)
		}
		leaver.command(control.OrderJoin, 0)
		s.expect("the node has rejoined", func() bool { return s.agreed(s.hosts) })
	}
}

func TestShutdown(t *testing.T) {
	s := startGroup(t, 4, 3)
	s.hosts[3].command(control.OrderShutdown, 0)
	s.expect("all nodes have left", func() bool {
		for _, h := range s.hosts {
			if h.reg.State != control.RegisterVacant {
				return false
			}
		}
		return true
	})
	s.expectNoDecision(1000)
	for _, h := range s.hosts {
		h.powerOff()
		h.powerOn()
	}
	s.expect("all nodes agree on the next instance", func() bool { return s.agreed(s.hosts) && s.ledger.head.instance > 1 })
}

// TestShutdownOfRemovedFounderIsIgnored forces a shutdown on a founder that was cut off and removed, so no other
// node receives it. A second founder reboots and hears from the first that the instance is closed. It must still rejoin
// the running cluster.
func TestShutdownOfRemovedFounderIsIgnored(t *testing.T) {
	s := startGroup(t, 5, 3)
	closes, reboots := s.hosts[0], s.hosts[1]
	s.isolate(closes.id, true)
	s.expect("the first founder is removed", func() bool { return s.agreed(s.except(closes)) })
	closes.daemon.force = true
	closes.command(control.OrderShutdown, 0)
	s.expectNoDecision(10)
	s.isolate(closes.id, false)
	reboots.powerOff()
	s.expect("the second founder is removed", func() bool { return s.agreed(s.except(closes, reboots)) })
	reboots.powerOn()
	s.expect("the second founder has rejoined", func() bool { return s.agreed(s.except(closes)) })
}

// TestShutdownOfRemovedFounderStartsNoInstance checks that the record of such a founder is no evidence for a founder
// that was a member for longer. If the two are cut off from the running cluster, they must not bootstrap a second
// instance.
func TestShutdownOfRemovedFounderStartsNoInstance(t *testing.T) {
	s := startGroup(t, 5, 3)
	closes, other, rest := s.hosts[0], s.hosts[1], s.hosts[2:]
	s.isolate(closes.id, true)
	s.expect("the first founder is removed", func() bool { return s.agreed(s.except(closes)) })
	closes.daemon.force = true
	closes.command(control.OrderShutdown, 0)
	s.expectNoDecision(10)
	other.powerOff()
	s.expect("the second founder is removed", func() bool { return s.agreed(rest) })
	s.isolate(closes.id, false)
	for _, h := range rest {
		for _, away := range []*host{closes, other} {
			s.cut(h.id, away.id, true)
			s.cut(away.id, h.id, true)
		}
	}
	other.powerOn()
	s.expectNoDecision(3000)
	s.net.heal()
	s.expect("all nodes but the first founder agree", func() bool { return s.agreed(s.except(closes)) && s.ledger.head.instance == 1 })
	closes.command(control.OrderJoin, 0)
	s.expect("the first founder has rejoined", func() bool { return s.agreed(s.hosts) })
}

// TestLastMemberAnnouncesRemovalBeforeLeaving checks that the last member does not leave until the node that it removed
// has learned of the removal.
func TestLastMemberAnnouncesRemovalBeforeLeaving(t *testing.T) {
	o := defaults(2)
	o.Hosts, o.Founders, o.Contacts = 2, 1, 1 // A founder would also learn of its removal from the other one's record.
	s := startGroupWith(t, o)
	last, leaver := s.leader(), s.followers(1)[0]
	s.Loss = 1 // Only frames are dropped, so leave messages still arrive.
	leaver.command(control.OrderLeave, 0)
	s.expect("the follower is removed", func() bool { return last.reg.Committed.Members == slotsOf(last) })
	last.command(control.OrderLeave, 0)
	s.Run(2 * s.Interval)
	s.Loss = 0
	s.expect("both nodes have left", func() bool {
		return last.reg.State == control.RegisterVacant && leaver.reg.State == control.RegisterVacant
	})
}

// command delivers an operator command to several hosts simultaneously.
func command(o control.Order, hosts ...*host) {
	for _, h := range hosts {
		h.command(o, 0)
	}
}

// TestAllVotersLeave tells all voters of level 1 to leave simultaneously. Other nodes must take the seats and continue
// the instance, and the voters must be able to rejoin.
func TestAllVotersLeave(t *testing.T) {
	for seed := range uint64(10) {
		o := multiGroup(3+int(seed)%3, 3)
		o.Seed = seed
		w := newScenario(t, o)
		each(w.hosts, (*host).powerOn)
		w.agree(w.hosts, time.Minute) // Only founders have seats at this point.
		if seed%2 == 1 {
			w.awaitBalancedSeats()
		}
		leavers := w.voters()
		command(control.OrderLeave, leavers...)
		w.agree(w.except(leavers...), 30*time.Second)
		command(control.OrderJoin, leavers...)
		w.agree(w.hosts, 30*time.Second)
		if i := w.hosts[0].daemon.view.Instance; i != 1 {
			t.Errorf("seed %d: the cluster ended and restarted as instance %d", seed, i)
		}
	}
}

// TestAllNodesLeaveAndRejoin tells all nodes to leave simultaneously, and later to rejoin.
func TestAllNodesLeaveAndRejoin(t *testing.T) {
	for seed := range uint64(10) {
		o := multiGroup(2+int(seed)%3, 3)
		o.Seed = seed
		w := startCluster(t, o)
		command(control.OrderLeave, w.hosts...)
		w.Run(time.Duration(seed) * time.Second)
		command(control.OrderJoin, w.hosts...)
		w.agree(w.hosts, 30*time.Second)
	}
}

// TestLeavingVoterBlocksNoRemoval crashes a majority of the founders before they have the latest view on disk, so a
// voter that leaves meanwhile must wait for them. The crashed nodes must still be removed, and must be able to rejoin.
// The voter that left must not prevent a new generation either, although no leader is available to remove it from its
// other levels.
func TestLeavingVoterBlocksNoRemoval(t *testing.T) {
	for rounds := range 10 {
		w := startCluster(t, multiGroup(4, 4))
		root := w.leaderOf(1, 0)
		var founders, others []*host
		for _, h := range w.voters() {
			switch {
			case h == root:
			case h.rank < w.Founders:
				founders = append(founders, h)
			case h.group == root.group || h.group == 3:
				others = append(others, h)
			}
		}
		first, leaver := others[0], others[1]
		w.afterDecision = func(level uint8, p control.Proposal) {
			if level == 1 && control.Voters(1, p.New).Len() < 7 {
				w.After(0, func() { each(founders, (*host).powerOff) })
			}
		}
		first.powerOff()
		w.expect("the founders have crashed", func() bool { return !founders[0].up })
		w.afterDecision = nil
		w.Run(time.Duration(rounds) * w.Interval)
		leaver.command(control.OrderLeave, 0)
		gone := append(founders, first)
		// The crashes cannot have been detected yet, so the voter is released and too few voters remain.
		if rounds < 2 {
			w.Run(5 * time.Second)
		} else {
			w.expect("the crashed nodes are removed", func() bool { return root.daemon.view.Top.Len() <= len(w.except(gone...)) })
		}
		each(gone, (*host).powerOn)
		w.agree(w.except(leaver), 12*time.Second)
	}
}

// TestLeavingNodeGivesUpItsLease cuts a node off just after its leader has proposed a view without it.
func TestLeavingNodeGivesUpItsLease(t *testing.T) {
	o := defaults(1)
	o.Kernel = true
	o.setTiming(100*time.Millisecond, time.Millisecond)
	s := startGroupWith(t, o)
	leader, member := s.leader(), s.followers(4)[3]
	member.command(control.OrderLeave, 0)
	s.until(s.Now+time.Second, func() bool { return leader.tally.New.Len() == 4 })
	s.isolate(member.id, true)
	s.until(s.Now+time.Second, func() bool { return s.agreed(s.except(member)) })
	if member.hasValidView() {
		t.Errorf("all others have a view without %s, but its own view is valid for another %v", member.name, member.leaseEnd()-s.Now)
	}
}
