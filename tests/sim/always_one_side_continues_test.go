package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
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
	s.expect("all nodes agree again", func() bool { return s.agreed(s.hosts) })
	if s.ledger.head.instance != 1 {
		t.Errorf("the cluster continued as instance %d, want 1", s.ledger.head.instance)
	}
}

// TestOnlyVotersDecidePartition checks that the side with a majority of the seats continues, even if the root and most
// groups are on the other side. Group leaders do not vote at level 1.
func TestOnlyVotersDecidePartition(t *testing.T) {
	const groups = 12
	w := startCluster(t, multiGroup(groups, 3))
	root := w.leaderOf(1, 0)
	seats, voters := w.seats(), 0
	there := map[uint16]bool{}
	for _, h := range w.hosts {
		if h.kernel.Registers[3].State != 0 && h.group != root.group && !there[h.group] && 2*voters <= seats {
			there[h.group] = true
			voters++
		}
	}
	if 2*voters <= seats || 2*(voters+len(there)) >= seats+groups {
		t.Fatalf("invalid test setup: one side has %d of %d seats and %d of %d groups", voters, seats, len(there), groups)
	}
	var rest, gone []*host
	for _, h := range w.hosts {
		if there[h.group] {
			rest = append(rest, h)
		} else {
			gone = append(gone, h)
		}
	}
	w.partition(rest...)
	w.agree(rest, 60*time.Second)
	for _, h := range gone {
		if h.reg.Valid(h.Clock()) {
			t.Errorf("%s has a valid view on the side with a minority of the seats", h.name)
		}
	}
	w.net.heal()
	w.agree(w.hosts, 60*time.Second)
}

// TestSplitGroup cuts off a group's leader with a majority of the group, so the root re-forms the group from the rest.
// After the network is repaired, there must be one group again.
func TestSplitGroup(t *testing.T) {
	w := startCluster(t, multiGroup(3, 5))
	root := w.leaderOf(1, 0)
	group := w.hostsIn((root.group + 1) % 3)
	lead := w.leaderOf(0, group[0].group)
	away := []*host{lead}
	for _, h := range group {
		if h != lead && len(away) < 3 {
			away = append(away, h)
		}
	}
	w.partition(away...)
	w.agree(w.except(away...), 60*time.Second)
	w.net.heal()
	w.agree(w.hosts, 60*time.Second)
}

// TestMovedAnchorLeavesOneValidSide plays this history in a group of four, without a crash, a reboot or a clock
// error. The numbers are slots.
//
//  1. Node 3 joins 0, 1 and 2. The founders record that view, and the leader 0 makes it its own anchor.
//  2. Node 0 is cut off before a heartbeat carries that news, so only its own register has the new anchor.
//  3. Node 1 is elected by 1, 2 and 3, and continues with the old anchor.
//  4. Before the first heartbeat of 1 arrives, the partition becomes {0, 3} against {1, 2}.
func TestMovedAnchorLeavesOneValidSide(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 4, true, time.Millisecond
	s := newScenario(t, o)
	n := slices.Clone(s.hosts)
	each(n[:3], (*host).powerOn)
	s.expect("three nodes agree", func() bool { return s.agreed(n[:3]) })
	s.Run(time.Second)
	slices.SortFunc(n[:3], func(a, b *host) int { return int(a.reg.Slot) - int(b.reg.Slot) })
	if s.leader() != n[0] {
		t.Fatal("the scenario needs a leader in slot 0")
	}
	n[3].powerOn()
	s.until(s.Now+5*time.Second, func() bool { return n[0].tally.New.Len() == 4 && n[0].tally.Old == n[0].tally.New })
	s.partition(n[0])
	s.until(s.Now+5*time.Second, func() bool { return n[1].tally.Preparing != 0 && n[1].tally.Promises == control.Of(1, 2, 3) })
	s.partition(n[0], n[3])
	s.Run(30 * time.Second)
	if n[0].hasValidView() && n[1].hasValidView() {
		t.Errorf("both sides have a valid view:\n%s", s.Describe())
	}
}

// TestRecordWithoutAnchorAllowsNoRestart lets a joining founder learn of a view from a roster message alone, while the
// leader keeps an older anchor. A restart that ignored that anchor would begin beside the running leader.
func TestRecordWithoutAnchorAllowsNoRestart(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 6, true, time.Millisecond
	s := newScenario(t, o)
	n := s.hosts
	join := func(members ...*host) {
		each(members, (*host).powerOn)
		s.expect("the members agree", func() bool { return s.agreed(members) })
		s.Run(time.Second)
	}
	join(n[0], n[1])
	n[1].powerOff() // From here on no majority of the founders stores a view, so the anchor stays {0, 1}.
	join(n[0])
	join(n[0], n[3], n[4])

	n[2].powerOn()
	s.until(s.Now+5*time.Second, func() bool {
		n[2].daemon.inbox = slices.DeleteFunc(n[2].daemon.inbox, func(m *control.Message) bool { return m.State != nil })
		return n[2].reg.State != control.RegisterVacant
	})
	s.partition(n[2])
	join(n[0], n[3], n[4], n[5])

	s.partition(n[0], n[5])
	each(n[1:5], (*host).powerOff)
	each(n[1:5], (*host).powerOn)
	s.Run(time.Minute)
	if n[0].hasValidView() && n[1].hasValidView() {
		t.Errorf("both sides have a valid view:\n%s", s.Describe())
	}
}
