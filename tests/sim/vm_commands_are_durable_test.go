package sim

import (
	"maps"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
)

// This file checks that a confirmed VM command survives the loss of a minority, of the leader or of all power (V3).

// TestVMsSurvivePowerFailure checks that the next instance runs the VMs again after all hosts have lost power.
func TestVMsSurvivePowerFailure(t *testing.T) {
	s := startGroupWithVMs(t, 5)
	powerCycle(s.hosts...)
	s.expect("the next instance runs the VMs", func() bool {
		return s.agreed(s.hosts) && s.ledger.head.instance == 2 && s.vmsRun(s.hosts, 5)
	})
	if s.vmChecker.CheckConfirmed(s.hosts[0].machines); s.failure != nil {
		t.Error(s.failure)
	}
}

// TestPlacementSurvivesPowerFailure checks that the next instance runs each VM on its old host after all hosts have
// lost power, regardless of which hosts boot first.
func TestPlacementSurvivesPowerFailure(t *testing.T) {
	s := startClusterWithVMs(t, 3, 9)
	before := s.placement(s.hosts[0])
	each(s.hosts, (*host).powerOff)
	for _, h := range s.hosts {
		// The last group boots after the others have bootstrapped the instance.
		s.After(time.Duration(h.group/2)*s.FoundWait*5/4, h.powerOn)
	}
	s.agree(s.hosts, 60*time.Second)
	s.awaitVMs(9, s.hosts...)
	if s.vmChecker.CheckConfirmed(s.hosts[0].machines); s.failure == nil && !maps.Equal(before, s.placement(s.hosts[0])) {
		t.Errorf("the placement changed from %v to %v", before, s.placement(s.hosts[0]))
	}
}

// TestVMCommandSurvivesRootCrash crashes the root as soon as a command is confirmed.
func TestVMCommandSurvivesRootCrash(t *testing.T) {
	s := startClusterWithVMs(t, 4, 4)
	root := s.leaderOf(1, 0)
	sender := s.except(root)[5]
	s.vmChecker.Create(sender.machines, "more", 5, "")
	s.awaitConfirmation("more")
	root.powerOff()
	s.agree(s.except(root), 30*time.Second)
	s.awaitVMs(9, s.except(root)...)
	s.vmChecker.CheckConfirmed(sender.machines)
}

// TestVMCommandWaitsForFounders checks that a command is confirmed only when a majority of the founders has it on disk.
func TestVMCommandWaitsForFounders(t *testing.T) {
	s := startGroupWithVMs(t, 1)
	back := s.stopTwoFounders()
	s.vmChecker.Create(s.hosts[4].machines, "more", 1, "")
	s.expectNoDecision(300)
	if s.vmChecker.Fate("more") != vms.Unclear {
		t.Fatal("the command was confirmed although only one of three founders has it")
	}
	back()
	s.awaitConfirmation("more")
}

// freeze stops a host. Unlike the clock of a paused VM, its clock keeps running.
func (h *host) freeze() {
	h.pauseFor(time.Hour, 0)
	h.clock.PausedAt = world.Never
}

// confirmsFromOutdatedTable deletes the virtual cluster "vc" through a running host, and resumes the frozen hosts. It
// reports whether their old leader then confirms a command that creates "vc".
func (s scenario) confirmsFromOutdatedTable(old, running *host, frozen []*host) bool {
	s.vmChecker.SubmitCommand(running.machines, "vc", virtual.Command{Kind: virtual.CommandDelete, Names: "vc"})
	s.expect("the virtual cluster is deleted", func() bool { return s.vmChecker.Fate("vc") == vms.Deleted })
	for _, h := range frozen {
		h.pause.since = s.Now
		h.unpause()
	}
	s.vmChecker.Create(old.machines, "vc", 1, "")
	s.expectNoDecision(20)
	return s.vmChecker.Fate("vc") != vms.Unclear
}

// TestDeposedLeaderConfirmsNoVMCommand freezes the CPUs of the leader's host until another node leads and has deleted a
// virtual cluster. The old leader, which does not know this yet, must not confirm that the virtual cluster exists.
func TestDeposedLeaderConfirmsNoVMCommand(t *testing.T) {
	s := startGroupWithVMs(t, 1)
	old := s.leader()
	s.isolate(old.id, true)
	old.freeze()
	s.expectAgreement("the other nodes have a new leader", s.except(old))
	if s.confirmsFromOutdatedTable(old, s.except(old)[0], []*host{old}) {
		t.Error("a deposed leader confirmed the command")
	}
	s.isolate(old.id, false)
	s.expect("the virtual cluster is created again", func() bool { return s.vmChecker.Fate("vc") == vms.Exists })
}

// TestLeaderWithoutQuorumOfAnchorConfirmsNoVMCommand lets three nodes join while no founder can record that. The
// leader and these nodes are then frozen, and the other two founders reboot, restart the cluster and delete a virtual
// cluster. The old leader still has a quorum of its view, but not of the anchor, so it must not confirm from its
// outdated table that the virtual cluster exists (V3).
func TestLeaderWithoutQuorumOfAnchorConfirmsNoVMCommand(t *testing.T) {
	o := defaults(11)
	o.Hosts, o.Founders, o.Contacts, o.Virtual, o.Disk = 6, 3, 3, true, time.Millisecond
	s := newScenario(t, o)
	founders, joiners := s.hosts[:3], s.hosts[3:]
	each(founders, (*host).powerOn)
	s.agree(founders, time.Minute)
	old := s.leader()
	s.vmChecker.Create(old.machines, "vc", 1, "")
	s.awaitConfirmation("vc")
	s.Run(time.Second)

	s.Disk = time.Hour
	each(joiners, (*host).powerOn)
	s.agree(s.hosts, time.Minute)
	if p := &old.reg.Accepted; p.New.Len() != 6 || p.Old.Len() != 3 {
		t.Fatalf("the scenario needs an older anchor, but the view is %s and the anchor %s", slots(p.New), slots(p.Old))
	}
	rebooted := without(founders, old)
	frozen := s.except(rebooted...)
	s.partition(frozen...)
	each(frozen, (*host).freeze)
	s.Disk = time.Millisecond
	powerCycle(rebooted...)
	s.agree(rebooted, time.Minute)
	if s.confirmsFromOutdatedTable(old, rebooted[0], frozen) {
		t.Error("a leader without a quorum of its anchor confirmed the command")
	}
}

// TestInheritedTableOutranksAbandonedTable lets three leaders follow each other. The first proposes a table with a
// command. The second misses that proposal, stores a table of its own, and fails. The third completes the proposal and
// confirms the command. The command must survive a later power failure, although the second table has a higher ballot.
func TestInheritedTableOutranksAbandonedTable(t *testing.T) {
	s := startVMHosts(t, 5)
	n, seq := s.hosts, s.ledger.head.seq
	first := s.leader()
	var second *host
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		proposes := slices.ContainsFunc(out.Operations, func(c rules.Operation) bool { return c.Kind == rules.OperationHeartbeat && c.Seq > seq })
		switch {
		case second != nil:
		case h == first && proposes:
			s.partition(first)
		case h == first && hasEvent(out, protocol.EventDeposed): // It answers probes, so its successor does not remove it.
			s.partition()
			s.After(s.Latency, first.stopDaemon)
		case slices.ContainsFunc(out.Operations, func(c rules.Operation) bool { return c.Preparing != 0 }):
			s.partition(first)
		case hasEvent(out, protocol.EventElected):
			second = h
			s.partition(second, n[4]) // The next election needs the promise of the first leader.
			s.isolate(second.id, true)
		}
	}
	s.vmChecker.Create(n[3].machines, "vc", 1, "n02,n03")
	s.until(s.Now+time.Second, func() bool { return second != nil })
	s.require("n01 as the second leader", second == n[1])
	s.vmChecker.Create(second.machines, "other", 1, "n02,n03")
	s.Run(2 * s.Interval)
	s.require("a table on the disk of n01", len(second.record().Virtual) != 0)
	second.powerOff()
	first.contDaemon()
	s.Run(5 * time.Second)
	s.require("a confirmed command", s.vmChecker.Fate("vc") == vms.Exists)
	s.partition()
	second.powerOn()
	s.agree(n, time.Minute)
	s.Run(time.Minute)
	powerCycle(n...)
	s.agree(n, time.Minute)
	s.Run(10 * time.Second)
	s.vmChecker.CheckConfirmed(n[0].machines)
}

// startWithUndecidedTable returns a group whose leader n00 is cut off. Only that leader has stored a table that creates
// the virtual cluster vc.
func startWithUndecidedTable(t *testing.T) scenario {
	s := startVMHosts(t, 5)
	n := s.hosts
	s.partition(n[0])
	s.vmChecker.Create(n[0].machines, "vc", 1, "n03,n04")
	s.Run(s.Interval)
	s.require("a table on the disk of n00", len(n[0].record().Virtual) != 0)
	return s
}

// TestRepeatedCommandWaitsForFounders restarts the top level with a table that only its proposer has stored. The
// command in that table is then repeated, and needs no change. If it is confirmed, it must survive a power failure
// after which the proposer boots late.
func TestRepeatedCommandWaitsForFounders(t *testing.T) {
	s := startWithUndecidedTable(t)
	n := s.hosts
	each(n[:3], (*host).powerOff)
	s.partition()
	each(n[:2], (*host).powerOn)
	// The founder n01 gets no answers to its queries, and its disk becomes slow after it has voted.
	loseAnswers := func() bool {
		n[1].dropReceived(protocol.MessageState)
		return false
	}
	confirmed := false
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if s.Disk = time.Millisecond; h == n[1] && len(h.record().Votes) > 0 {
			s.Disk = 10 * time.Second
		}
		confirmed = confirmed || len(out.Outcomes) > 0 && out.Outcomes[0].Why == ""
	}
	s.until(s.Now+time.Minute, func() bool { return loseAnswers() || n[3].reg.Promised.Generation() == 2 && n[3].hasValidView() })
	s.Run(100 * time.Millisecond)
	s.vmChecker.Create(n[3].machines, "vc", 1, "n03,n04")
	s.Run(time.Second)
	s.afterStep, s.Disk = nil, time.Millisecond
	each(n, (*host).powerOff)
	each(n[1:], (*host).powerOn)
	s.agree(n[1:], time.Minute)
	n[0].powerOn()
	s.agree(n, time.Minute)
	s.Run(10 * time.Second)
	if confirmed && !s.vmsRun(n, 1) {
		t.Error("V3: the VM of the confirmed command does not run")
	}
	s.vmChecker.CheckConfirmed(n[1].machines)
}

// abandonCommand submits a command on the leader n00 just as the other two founders are cut off. The leader stores a
// table with the command, removes those founders, abandons the table and refuses the command. The founders then rejoin.
func abandonCommand(s scenario, submit func()) {
	n := s.hosts
	s.partition(n[1], n[2])
	submit()
	s.Run(5 * time.Second)
	s.require("n00 to refuse the command", s.vmChecker.Refused != "" && s.leader() == n[0])
	s.partition()
	s.agree(n, time.Minute)
	s.Run(5 * time.Second)
}

// expectCommandSurvives submits a command, waits for its confirmation, and counts the VMs after a power failure. The VM
// checker cannot do this, because it stops judging a virtual cluster once a command for it was refused.
func expectCommandSurvives(s scenario, submit func(), want int) {
	confirmed := false
	s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		confirmed = confirmed || len(out.Outcomes) > 0 && out.Outcomes[0].Why == ""
	}
	submit()
	s.Run(5 * time.Second)
	s.require("a confirmed command", confirmed)
	powerCycle(s.hosts...)
	s.agree(s.hosts, time.Minute)
	s.Run(10 * time.Second)
	if got := s.placement(s.hosts[0]); len(got) != want {
		s.t.Errorf("V3: the power failure undid the confirmed command; the VMs are %v, want %d", got, want)
	}
}

// TestUnchangedCommandOutranksAbandonedTable confirms a command that needs no change to the decided table, while the
// root's disk holds an abandoned table with the opposite command. The confirmed command must survive a power failure.
func TestUnchangedCommandOutranksAbandonedTable(t *testing.T) {
	start := func(t *testing.T) (s scenario, create, remove func()) {
		s = startVMHosts(t, 5)
		root := s.hosts[0]
		return s, func() { s.vmChecker.Create(root.machines, "vc", 1, "n03,n04") },
			func() {
				s.vmChecker.SubmitCommand(root.machines, "vc", virtual.Command{Kind: virtual.CommandDelete, Names: "vc"})
			}
	}
	t.Run("root owns the decided table", func(t *testing.T) {
		s, create, remove := start(t)
		create()
		s.Run(5 * time.Second)
		abandonCommand(s, remove)
		expectCommandSurvives(s, create, 1)
	})
	t.Run("no table was decided", func(t *testing.T) {
		s, create, remove := start(t)
		abandonCommand(s, create)
		expectCommandSurvives(s, remove, 0)
	})
}

// TestUnchangedDeleteOutranksEarlierRootsTable lets the first root store the very first table and fail. Its successor
// has no table, and confirms the deletion of the virtual cluster. The deletion must survive a power failure.
func TestUnchangedDeleteOutranksEarlierRootsTable(t *testing.T) {
	s := startWithUndecidedTable(t)
	n := s.hosts
	n[0].powerOff()
	s.partition()
	s.agree(n[1:], time.Minute)
	n[0].powerOn()
	s.agree(n, time.Minute)
	expectCommandSurvives(s, func() {
		s.vmChecker.SubmitCommand(n[3].machines, "vc", virtual.Command{Kind: virtual.CommandDelete, Names: "vc"})
	}, 0)
}

// TestLateRestartKeepsConfirmedVMCommand cuts n00 off while its proposal of generation 2 lacks only the vote of n05.
// Generation 1 continues, and confirms a VM command because n02 and n01 have stored it, although n01 has voted. The
// host n05 then reboots on the side of n00.
func TestLateRestartKeepsConfirmedVMCommand(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk, o.Virtual, o.FoundWait = 7, true, time.Millisecond, true, 10*time.Second
	s := startGroupWith(t, o)
	n := s.hosts
	s.partition(n[2], n[4], n[6])
	powerCycle(n[3])
	voted := hasVotes(n[0], 2, n[1], n[3])
	s.until(s.Now+time.Minute, func() bool { return dropProposalsTo(n[5]) || voted() })
	s.require("two votes", voted())
	s.partition(n[0], n[3])
	s.vmChecker.Create(n[2].machines, "vc", 1, "")
	s.until(s.Now+5*time.Second, func() bool { return dropProposalsTo(n[5]) })
	confirmed := s.vmChecker.Fate("vc") == vms.Exists
	n[5].powerOff()
	s.partition(n[0], n[3], n[5])
	n[5].powerOn()
	s.Run(30 * time.Second)
	s.partition()
	s.agree(n, time.Minute)
	s.Run(5 * time.Second)
	if confirmed && !s.vmsRun(n, 1) {
		t.Error("V3: the VM of the confirmed command does not run")
	}
	s.vmChecker.CheckConfirmed(n[0].machines)
}

// TestRepeatedVMCommandUndoesNoLaterOne deletes a virtual cluster while the command that created it is still repeated.
func TestRepeatedVMCommandUndoesNoLaterOne(t *testing.T) {
	s, senders := startWithUnansweredSenders(t)
	s.vmChecker.Create(senders[0].machines, "vc", 2, "")
	s.expect("the VMs run", func() bool { return s.vmsRun(s.hosts, 2) })
	s.vmChecker.SubmitCommand(s.root().machines, "vc", virtual.Command{Kind: virtual.CommandDelete, Names: "vc"})
	s.Run(20 * time.Second)
	if s.vmsRun(s.hosts, 2) {
		t.Error("the deleted virtual cluster runs again")
	}
}

// TestRememberedVMCommandIsDurable cuts all power when the root answers a repeated command from its memory (V3).
func TestRememberedVMCommandIsDurable(t *testing.T) {
	s, senders := startWithUnansweredSenders(t)
	root, drop, replies := s.root(), s.afterStep, 0
	s.afterStep = func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
		for _, e := range out.Messages {
			if h == root && e.Message.Kind == protocol.MessageCommandResult {
				replies++
			}
		}
		drop(h, in, out)
	}
	s.vmChecker.Create(senders[0].machines, "vc", 2, "")
	s.expect("the root answers again", func() bool { return replies > 1 })
	s.afterStep = nil
	powerCycle(s.hosts...)
	s.expect("the VMs run", func() bool { return s.vmsRun(s.hosts, 2) })
}
