package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that at most one side of a partition continues (G3).

func TestNoQuorum(t *testing.T) {
	s := startGroup(t, 5, 3)
	var cut []*host
	for _, h := range s.hosts[:3] {
		s.isolate(h.id, true)
		cut = append(cut, h)
	}
	s.Run(20 * s.Interval)
	for range 50 {
		s.expectNoDecision(10)
		for _, h := range s.hosts {
			if h.reg.Valid(h.Clock()) {
				t.Fatalf("%s has a valid view without a quorum", h.name)
			}
		}
	}
	for _, h := range cut {
		if h.status().Awaiting == "" {
			t.Errorf("%s does not report what it waits for", h.name)
		}
	}
	s.net.heal()
	s.expectAgreement("all nodes agree again", s.hosts)
	if s.ledger.head.instance != 1 {
		t.Errorf("the cluster continued as instance %d, want 1", s.ledger.head.instance)
	}
}

// TestOnlyVotersDecidePartition checks that the side with a majority of the seats continues, even if the root and most
// groups are on the other side. Group leaders do not vote at level 1.
func TestOnlyVotersDecidePartition(t *testing.T) {
	const groups = 12
	s := startCluster(t, multiGroup(groups, 3))
	root := s.leaderOf(1, 0)
	seats, voters := s.seats(), 0
	there := map[uint16]bool{}
	for _, h := range s.hosts {
		if h.kernel.Registers[3].State != 0 && h.group != root.group && !there[h.group] && 2*voters <= seats {
			there[h.group] = true
			voters++
		}
	}
	if 2*voters <= seats || 2*(voters+len(there)) >= seats+groups {
		t.Fatalf("invalid test setup: one side has %d of %d seats and %d of %d groups", voters, seats, len(there), groups)
	}
	var rest, gone []*host
	for _, h := range s.hosts {
		if there[h.group] {
			rest = append(rest, h)
		} else {
			gone = append(gone, h)
		}
	}
	s.partition(rest...)
	s.agree(rest, 60*time.Second)
	for _, h := range gone {
		if h.reg.Valid(h.Clock()) {
			t.Errorf("%s has a valid view on the side with a minority of the seats", h.name)
		}
	}
	s.net.heal()
	s.agree(s.hosts, 60*time.Second)
}

// TestSplitGroup cuts off a group's leader with a majority of the group, so the root re-forms the group from the rest.
// After the network is repaired, there must be one group again.
func TestSplitGroup(t *testing.T) {
	s := startCluster(t, multiGroup(3, 5))
	root := s.leaderOf(1, 0)
	group := s.hostsIn((root.group + 1) % 3)
	lead := s.leaderOf(0, group[0].group)
	away := []*host{lead}
	for _, h := range group {
		if h != lead && len(away) < 3 {
			away = append(away, h)
		}
	}
	s.partition(away...)
	s.agree(s.except(away...), 60*time.Second)
	s.net.heal()
	s.agree(s.hosts, 60*time.Second)
}

// TestMovedAnchorLeavesOneValidSide plays this history in a group of four, without a crash, a reboot or a clock
// error. The numbers are slots.
//
//  1. Node 3 joins 0, 1 and 2. The founders record that view, and the leader 0 makes it its own anchor.
//  2. Node 0 is cut off before a heartbeat carries that news, so only its own register has the new anchor.
//  3. Node 1 is elected by 1, 2 and 3, and continues with the old anchor.
//  4. Before the first heartbeat of 1 arrives, the partition becomes {0, 3} against {1, 2}.
func TestMovedAnchorLeavesOneValidSide(t *testing.T) {
	s := newScenario(t, groupWithDisks(4))
	n := slices.Clone(s.hosts)
	each(n[:3], (*host).powerOn)
	s.expectAgreement("three nodes agree", n[:3])
	s.Run(time.Second)
	slices.SortFunc(n[:3], func(a, b *host) int { return int(a.reg.Slot) - int(b.reg.Slot) })
	s.require("a leader in slot 0", s.leader() == n[0])
	n[3].powerOn()
	s.until(s.Now+5*time.Second, func() bool { return n[0].tally.New.Len() == 4 && n[0].tally.Old == n[0].tally.New })
	s.partition(n[0])
	s.until(s.Now+5*time.Second, func() bool { return n[1].tally.Preparing != 0 && n[1].tally.Promises == rules.Of(1, 2, 3) })
	s.partition(n[0], n[3])
	s.Run(30 * time.Second)
	s.expectOneValidSide(n[0], n[1])
}

// TestRecordWithoutAnchorAllowsNoRestart lets a joining founder learn of a view from a roster message alone, while the
// leader keeps an older anchor. A restart that ignored that anchor would begin beside the running leader.
func TestRecordWithoutAnchorAllowsNoRestart(t *testing.T) {
	s := newScenario(t, groupWithDisks(6))
	n := s.hosts
	join := func(members ...*host) {
		each(members, (*host).powerOn)
		s.expectAgreement("the members agree", members)
		s.Run(time.Second)
	}
	join(n[0], n[1])
	n[1].powerOff() // From here on no majority of the founders stores a view, so the anchor stays {0, 1}.
	join(n[0])
	join(n[0], n[3], n[4])

	n[2].powerOn()
	s.until(s.Now+5*time.Second, func() bool {
		n[2].daemon.inbox = slices.DeleteFunc(n[2].daemon.inbox, func(m *protocol.Message) bool { return m.State != nil })
		return n[2].reg.State != rules.RegisterVacant
	})
	s.partition(n[2])
	join(n[0], n[3], n[4], n[5])

	s.partition(n[0], n[5])
	powerCycle(n[1:5]...)
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[1])
}

// TestLeaseNeedsQuorumOfAnchor removes all founders, so that the anchor keeps seven voters. One more member then
// reboots with the founders behind a partition. They start an instance, so the other three must have no lease, although
// they are a quorum of their view.
func TestLeaseNeedsQuorumOfAnchor(t *testing.T) {
	s := startSlowGroup(t, 7, 3)
	founders, members := s.hosts[:3], s.hosts[3:]
	each(founders, (*host).powerOff)
	s.agree(members, time.Minute)
	last := without(members, s.leader())[0]
	last.powerOff()
	rebooted := append([]*host{last}, founders...)
	s.partition(rebooted...)
	each(rebooted, (*host).powerOn)
	s.agree(rebooted, time.Minute)
	s.partition()
	s.agree(s.hosts, time.Minute)
}
