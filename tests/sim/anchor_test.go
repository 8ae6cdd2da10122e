package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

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

// TestFounderKeepsItsVoteAcrossDaemonRestart restarts the daemon of a founder that has voted for generation 2. If the
// founder lost its vote, it could start generation 3 beside generation 2.
func TestFounderKeepsItsVoteAcrossDaemonRestart(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 5, true, time.Millisecond
	s := startGroupWith(t, o)
	n := s.hosts

	s.partition(n[2], n[4])
	rebooted := []*host{n[0], n[3]}
	each(rebooted, (*host).powerOff)
	each(rebooted, (*host).powerOn)
	s.until(s.Now+time.Minute, func() bool {
		return slices.ContainsFunc(n[0].daemon.inbox, func(m *control.Message) bool {
			return m.Kind == control.MessageVote && m.From.Name == n[1].name
		})
	})
	s.partition(rebooted...)
	n[1].killDaemon()
	n[1].startDaemon()
	s.Run(100 * time.Millisecond)
	s.Run(time.Minute)
	if n[0].hasValidView() && n[1].hasValidView() {
		t.Errorf("both sides have a valid view:\n%s", s.Describe())
	}
}

// TestRemovedVoterElectsNoLeader leaves a removed founder with its register, while the other founders reboot before
// they have recorded its removal. The survivors are a quorum of the anchor only with that founder, which will not vote.
func TestRemovedVoterElectsNoLeader(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 5, true, 300*time.Millisecond
	s := startGroupWith(t, o)
	s.Run(5 * time.Second)
	n := s.hosts
	n[0].killDaemon()
	s.partition(n[0], n[1])
	s.agree(n[2:], time.Second)
	each(n[1:3], (*host).powerOff)
	each(n[1:3], (*host).powerOn)
	s.partition()
	s.agree(n[1:], 2*time.Minute)
}
