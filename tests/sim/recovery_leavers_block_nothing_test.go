package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that nodes can leave and rejoin, and that the remaining nodes can still decide views (G8).

func TestLeave(t *testing.T) {
	s := startGroup(t, 5, 3)
	for _, leads := range []bool{false, true} {
		leaver, removals := s.followers(1)[0], s.removals()
		if leads {
			leaver = s.leader()
		}
		gone := slotsOf(leaver)
		leaver.command(protocol.CommandLeave, 0)
		s.expectAgreement("the other nodes agree", s.except(leaver))
		if r := removals(); len(r) != 1 || r[0].gone != gone {
			t.Fatalf("removals %+v, want one of %s", r, slots(gone))
		}
		s.expectNoDecision(300)
		if leaver.reg.State != rules.RegisterVacant {
			t.Errorf("%s has left, but its register is in state %d", leaver.name, leaver.reg.State)
		}
		leaver.command(protocol.CommandJoin, 0)
		s.expectAgreement("the node has rejoined", s.hosts)
	}
}

// TestLastMemberAnnouncesRemovalBeforeLeaving checks that the last member does not leave until the node that it removed
// has learned of the removal.
func TestLastMemberAnnouncesRemovalBeforeLeaving(t *testing.T) {
	o := defaults(2)
	o.Hosts, o.Founders, o.Contacts = 2, 1, 1 // A founder would also learn of its removal from the other one's record.
	s := startGroupWith(t, o)
	last, leaver := s.leader(), s.followers(1)[0]
	s.Loss = 1 // Only frames are dropped, so leave messages still arrive.
	leaver.command(protocol.CommandLeave, 0)
	s.expect("the follower is removed", func() bool { return last.reg.Committed.Members == slotsOf(last) })
	last.command(protocol.CommandLeave, 0)
	s.Run(2 * s.Interval)
	s.Loss = 0
	s.expect("both nodes have left", func() bool {
		return last.reg.State == rules.RegisterVacant && leaver.reg.State == rules.RegisterVacant
	})
}

// TestAllVotersLeave tells all voters of level 1 to leave simultaneously. Other nodes must take the seats and continue
// the instance, and the voters must be able to rejoin.
func TestAllVotersLeave(t *testing.T) {
	for seed := range uint64(10) {
		o := multiGroup(3+int(seed)%3, 3)
		o.Seed = seed
		s := boot(t, o)
		s.agree(s.hosts, time.Minute) // Only founders have seats at this point.
		if seed%2 == 1 {
			s.awaitBalancedSeats()
		}
		leavers := s.voters()
		command(protocol.CommandLeave, leavers...)
		s.agree(s.except(leavers...), 30*time.Second)
		command(protocol.CommandJoin, leavers...)
		s.agree(s.hosts, 30*time.Second)
		if i := s.hosts[0].daemon.view.Instance; i != 1 {
			t.Errorf("seed %d: the cluster ended and restarted as instance %d", seed, i)
		}
	}
}

// TestAllNodesLeaveAndRejoin tells all nodes to leave simultaneously, and later to rejoin.
func TestAllNodesLeaveAndRejoin(t *testing.T) {
	for seed := range uint64(10) {
		o := multiGroup(2+int(seed)%3, 3)
		o.Seed = seed
		s := startCluster(t, o)
		each(s.hosts, (*host).leaveUntilJoin)
		s.Run(time.Duration(seed) * time.Second)
		command(protocol.CommandJoin, s.hosts...)
		s.agree(s.hosts, 30*time.Second)
	}
}

// TestLeavingVoterBlocksNoRemoval crashes a majority of the founders before they have the latest view on disk, so a
// voter that leaves meanwhile must wait for them. The crashed nodes must still be removed, and must be able to rejoin.
// The voter that left must not prevent a new generation either, although no leader is available to remove it from its
// other levels.
func TestLeavingVoterBlocksNoRemoval(t *testing.T) {
	for rounds := range 10 {
		s := startCluster(t, multiGroup(4, 4))
		root := s.leaderOf(1, 0)
		var founders, others []*host
		for _, h := range s.voters() {
			switch {
			case h == root:
			case h.rank < s.Founders:
				founders = append(founders, h)
			case h.group == root.group || h.group == 3:
				others = append(others, h)
			}
		}
		first, leaver := others[0], others[1]
		s.afterDecision = func(level uint8, p rules.Proposal) {
			if level == 1 && rules.Voters(1, p.New).Len() < 7 {
				s.After(0, func() { each(founders, (*host).powerOff) })
			}
		}
		first.powerOff()
		s.expect("the founders have crashed", func() bool { return !founders[0].up })
		s.afterDecision = nil
		s.Run(time.Duration(rounds) * s.Interval)
		leaver.command(protocol.CommandLeave, 0)
		gone := append(founders, first)
		// The crashes cannot have been detected yet, so the voter is released and too few voters remain.
		if rounds < 2 {
			s.Run(5 * time.Second)
		} else {
			s.expect("the crashed nodes are removed", func() bool { return root.daemon.view.Top.Len() <= len(s.except(gone...)) })
		}
		each(gone, (*host).powerOn)
		s.agree(s.except(leaver), 12*time.Second)
	}
}

// TestCanceledDepartureEnds lets two nodes leave while the founders cannot store a view without them. If the operator
// then cancels the departure, they must regain their leases. Otherwise they must leave once the founders are back.
func TestCanceledDepartureEnds(t *testing.T) {
	for _, canceled := range []bool{true, false} {
		s := startGroup(t, 7, 3)
		founders := without(s.ranked[:3], s.leader())
		each(founders, (*host).powerOff)
		s.expectAgreement("the founders are removed", s.except(founders...))
		leavers := s.ranked[5:]
		command(protocol.CommandLeave, leavers...)
		s.Run(25 * time.Second)
		for _, h := range leavers {
			if !s.leader().reg.Committed.Members.Has(h.reg.Slot) || !s.leader().tally.Withheld.Has(h.reg.Slot) {
				t.Fatalf("%s does not wait for its removal without a lease", h.name)
			}
		}
		if canceled {
			command(protocol.CommandJoin, leavers...)
			s.agree(s.except(founders...), 20*time.Second)
			leavers = nil
		}
		each(founders, (*host).powerOn)
		s.agree(s.except(leavers...), 30*time.Second)
	}
}

// TestBlockedDepartureOutlastsDaemon stops the daemons of two nodes whose removal waits for the founders. The operator
// has not canceled the departure, so the nodes must regain no lease, and all other nodes must see them as left (G17).
func TestBlockedDepartureOutlastsDaemon(t *testing.T) {
	s, _ := startSeven(t)
	founders, leavers := without(s.ranked[:3], s.leader()), s.ranked[5:]
	each(founders, (*host).powerOff)
	s.expectAgreement("the founders are removed", s.except(founders...))
	want, w := leaversFor(leavers...), s.watchLeavers(leavers...)
	each(leavers, (*host).leaveUntilJoin)
	s.Run(2 * time.Second)
	each(leavers, (*host).killDaemon)
	if h := leavers[0]; s.Until(20*time.Second, func() bool { return h.reg.Valid(h.Clock()) }) {
		t.Errorf("%s regained its lease", h.name)
	}
	each(founders, (*host).powerOn)
	if !s.Until(time.Minute, func() bool { return s.agreed(s.except(leavers...)) }) {
		t.Error("the leaving nodes are still members a minute after the founders returned")
	}
	each(leavers, (*host).powerOff)
	s.agree(s.except(leavers...), 30*time.Second)
	clear(w.late) // The founders were down when the nodes asked to leave.
	w.expectKnown(without(s.except(leavers...), founders...), want)
}

// TestLeaverStaysWhileOnlyItKnowsTheView crashes a leader when the only other node that knows the latest views is
// leaving, and the remaining member has never heard of that node. The leaving node must be kept until the remaining
// member answers. Otherwise the node that knows the next view would not be in it, and the node that is in it could not
// ask for it.
func TestLeaverStaysWhileOnlyItKnowsTheView(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Founders, o.Contacts = 4, 3, 3
	o.Rounds = 32 // The remaining member must stay in the view while it is cut off.
	s := startGroupWith(t, o)
	first := s.leader()
	first.command(protocol.CommandLeave, 0)
	s.expectAgreement("another node leads", s.except(first))
	first.command(protocol.CommandJoin, 0)
	// Its slot is lower than the leader's, so it breaks the tie in a group of these two.
	s.expectAgreement("the node has rejoined", s.hosts)

	leader, stays, knows := s.leader(), first, s.hosts[3]
	knows.powerOff()
	s.expectAgreement("the crashed node is removed", s.except(knows))
	knows.powerOn()
	s.Run(2 * s.Interval) // The node has asked to join, but no roster lists it yet.
	s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool { return strings.HasPrefix(e.To, stays.name) })
	}
	s.expect("the node has joined", func() bool { return leader.reg.Committed.Members.Len() == 4 })
	leaver := s.except(leader, stays, knows)[0]
	slot := leaver.reg.Slot
	leaver.command(protocol.CommandLeave, 0)
	s.until(s.Now+s.timeout(), func() bool { return !leader.reg.Committed.Members.Has(slot) })
	knows.command(protocol.CommandLeave, 0)
	s.Run(20 * s.Interval)
	s.isolate(stays.id, true)
	s.Run(25 * s.Interval) // The leaving node's lease ends meanwhile.
	if !leader.reg.Accepted.New.Has(stays.reg.Slot) {
		t.Fatal("invalid test setup: the remaining member was removed")
	}
	if !leader.reg.Accepted.New.Has(knows.reg.Slot) {
		t.Fatal("the leaving node was released before the remaining member answered")
	}
	leader.powerOff()
	s.afterStep = nil
	s.isolate(stays.id, false)
	s.Run(20 * s.Interval)
	leader.powerOn() // One founder out of three cannot continue alone.
	s.expectAgreement("the two remaining nodes agree", []*host{leader, stays})
}

// TestLeaverDoesNotWaitForLaterLeavers lets one node after another leave, 300 ms apart. The first one must be out
// within the 5 s that rollcalld.service allows at a shutdown.
func TestLeaverDoesNotWaitForLaterLeavers(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel = 24, true
	o.setTiming(100*time.Millisecond, 5*time.Millisecond)
	s := startGroupWith(t, o)
	leavers, began := s.hosts[4:], s.Now
	for _, h := range leavers {
		h.command(protocol.CommandLeave, 0)
		s.Run(300 * time.Millisecond)
	}
	if first := leavers[0]; first.reg.State != rules.RegisterVacant {
		t.Errorf("%s is still a member %v after it asked to leave", first.name, s.Now-began)
	}
}

// removeRepresentative isolates a group's leader until a successor has its slot, and calls meanwhile before the network
// is back. It returns when the former leader has learned of its removal from its group, but not yet from the root.
func removeRepresentative(t *testing.T, seed uint64, meanwhile func(*host)) (s scenario, former *host) {
	t.Helper()
	o := multiGroup(6, 3)
	o.Kernel, o.Seed = true, seed
	s = startCluster(t, o)
	former = s.leaderOf(0, 5)
	s.isolate(former.id, true)
	s.agree(s.except(former), time.Minute)
	meanwhile(former)
	s.Run(5 * time.Second)
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if h == former {
			out.Messages = slices.DeleteFunc(out.Messages, func(e protocol.Envelope) bool { return e.Message.Level == 1 })
		}
	}
	s.isolate(former.id, false)
	s.expect("the former leader knows of its removal", func() bool { return former.reg.State == rules.RegisterVacant })
	s.afterStep = nil
	return s, former
}

// TestRemovedRepresentativeCompletesLeave checks that a former leader without a register in its group gives up its
// obsolete register at level 1. The root answers its requests with a notice for the generation that it once led.
func TestRemovedRepresentativeCompletesLeave(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s, former := removeRepresentative(t, seed, func(h *host) { h.command(protocol.CommandLeave, 0) })
			slot := former.kernel.Registers[rules.LeaderAt(1)]
			if !s.within(time.Minute, func() bool { return slot.State == rules.RegisterVacant }) {
				t.Errorf("%s still has its register at level 1 after a minute: %s", former.name, former.status().Awaiting)
			}
		})
	}
}

// TestLeaveLastsAsLongAsItsFile reboots a node that was told to stay out. Only a host with a disk remembers that.
func TestLeaveLastsAsLongAsItsFile(t *testing.T) {
	s, n := startSeven(t)
	withDisk, diskless := n[5], n[6]
	withDisk.isInMemory, diskless.isInMemory = false, true
	withDisk.leaveUntilJoin()
	diskless.leaveUntilJoin()
	s.agree(n[:5], RecoveryTime)
	powerCycle(withDisk, diskless)
	s.Run(RecoveryTime)
	s.agree(s.except(withDisk), time.Second)
	withDisk.command(protocol.CommandJoin, 0)
	s.agree(n, RecoveryTime)
}

// TestNodeRejoinsAfterAllFoundersHaveLeft reboots a node whose only contacts are founders that have left.
func TestNodeRejoinsAfterAllFoundersHaveLeft(t *testing.T) {
	for name, sizes := range map[string][]int{"one group": {8}, "groups": {4, 4, 4}} {
		t.Run(name, func(t *testing.T) {
			o := defaultTiming(withThreeFounders(sizes...))
			o.Aliases = NameAliases
			s := startCluster(t, o)
			for i, h := range s.ranked[:3] {
				s.Run(10 * time.Second)
				h.command(protocol.CommandLeave, 0)
				s.agree(s.ranked[i+1:], time.Minute)
			}
			for _, h := range s.ranked[3:] {
				s.Run(10 * time.Second)
				powerCycle(h)
				s.agree(s.ranked[3:], RecoveryTime)
			}
		})
	}
}
