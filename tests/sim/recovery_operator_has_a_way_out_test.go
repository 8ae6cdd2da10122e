package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks the cases in which a cluster must wait for an operator. The status must name the remedy, and the
// remedy must work.

// TestRecoverAfterQuorumLoss leaves the top level without a quorum on either side of a partition, and runs "rollcall
// recover" on one node. The old voters that return still have their registers, but they are a minority. None of them
// may lead, and all nodes must form one cluster again.
func TestRecoverAfterQuorumLoss(t *testing.T) {
	s := startCluster(t, multiGroup(5, 2))
	if s.seats() != 7 {
		t.Fatalf("%d seats, want 7", s.seats())
	}
	gone := append(s.hostsIn(1), s.hostsIn(2)...)
	each(gone, (*host).powerOff)
	var here, apart []*host
	for _, h := range s.hosts {
		switch {
		case h.group > 2:
			apart = append(apart, h)
		case h.group == 0:
			here = append(here, h)
		}
	}
	s.partition(apart...)
	seat := rules.SeatAt(s.Top)
	var at *host // at is the host that gets the command.
	for _, h := range here {
		if h.kernel.Registers[seat].State == rules.RegisterMember {
			at = h
		}
	}
	s.Run(10 * time.Second)
	epochs := s.Epochs
	s.Run(5 * time.Minute)
	if s.Epochs != epochs {
		t.Fatal("invalid test setup: the cluster made progress without a quorum")
	}
	for _, h := range s.hosts {
		if h.up && h.reg.Valid(h.Clock()) {
			t.Errorf("%s has a valid view without a quorum", h.name)
		}
	}
	if awaits := at.status().Awaiting; !strings.Contains(awaits, "rollcall recover") {
		t.Errorf("%s awaits %q", at.name, awaits)
	}

	s.afterDecision = func(level uint8, p rules.Proposal) {
		if level == s.Top && p.Ballot.Generation() != 2 {
			t.Errorf("the top level decided %v/%d after the recovery", p.Ballot, p.Seq)
		}
	}
	at.command(protocol.CommandRecover, 0)
	s.agree(here, 20*s.Interval) // The view excludes both the crashed and the partitioned hosts.
	s.Run(time.Minute)
	for _, h := range apart {
		if h.reg.Valid(h.Clock()) {
			t.Errorf("%s has a valid view although the other side has recovered", h.name)
		}
	}
	s.net.heal()
	s.agree(s.except(gone...), 60*time.Second)
	each(gone, (*host).powerOn)
	s.agree(s.hosts, 60*time.Second)
	if g := at.kernel.Registers[seat].Promised.Generation(); g != 2 {
		t.Errorf("the top level is in generation %d after one recovery, want 2", g)
	}
}

// TestRecoveryBesidePromisedNode runs the recovery on the remaining founder.
func TestRecoveryBesidePromisedNode(t *testing.T) {
	s, n, _ := startWithPromisedSurvivor(t)
	n[2].stepCommand(protocol.CommandRecover)
	s.agree(n[2:], time.Minute)
}

// TestSidesMergeAfterMistakenRecovery forces a recovery on a minority whose peers are only cut off. G3 does not hold
// during the partition, but only one side may continue after it.
func TestSidesMergeAfterMistakenRecovery(t *testing.T) {
	s := startGroupWith(t, kernelPaced(defaults(1)))
	n := s.hosts
	minority, majority := n[:2], n[2:]
	run := func(d time.Duration) {
		for end := s.Now + d; s.Now < end; {
			s.Run(end - s.Now)
			s.takeViolation() // The checkers report the two generations.
		}
	}
	s.partition(minority...)
	run(5 * time.Second)
	n[0].stepCommand(protocol.CommandRecover)
	run(10 * time.Second)
	s.require("two valid views", n[0].hasValidView() && n[2].hasValidView())
	s.partition()
	run(time.Minute)
	if slices.ContainsFunc(majority, func(h *host) bool {
		return h.hasValidView() && n[0].hasValidView() && h.reg.Promised.Generation() != n[0].reg.Promised.Generation()
	}) {
		t.Errorf("two generations have valid views a minute after the partition:\n%s", s.Describe())
	}
}

// TestAbandonBesideSurvivingRegister abandons an instance on two founders, one or both of which have kept their
// registers.
func TestAbandonBesideSurvivingRegister(t *testing.T) {
	for _, rebooted := range [][]int{{0}, {1}, nil} {
		s, n := startSeven(t)
		each(n[2:], (*host).powerOff)
		for _, i := range rebooted {
			powerCycle(n[i])
		}
		s.Run(30 * time.Second)
		n[0].command(protocol.CommandAbandon, 1)
		n[1].command(protocol.CommandAbandon, 1)
		s.agree(n[:2], 20*time.Second)
	}
}

// TestAbandonWithoutAnySeat follows the manual after all hosts with a seat are lost. One founder returns with its
// record, and another is replaced. The groups keep running meanwhile, and the VMs must survive.
func TestAbandonWithoutAnySeat(t *testing.T) {
	o := defaultTiming(multiGroup(4, 5))
	o.Virtual = true
	s := startCluster(t, o)
	s.vmChecker.Create(s.hosts[0].machines, "vc", 3, "")
	s.awaitConfirmation("vc")
	s.awaitVMs(3, s.hosts...)
	s.Run(3 * time.Second)
	each(s.voters(), (*host).powerOff)
	s.Run(5 * time.Second)
	founders := s.ranked[:2]
	founders[1].emptyStateDir()
	each(founders, (*host).powerOn)
	s.Run(operatorWait)
	if code := founders[0].status().AwaitingCode; code != awaiting.Isolated {
		t.Fatalf("the founder shows the code %q, want %q", code, awaiting.Isolated)
	}
	s.abandonInstance(founders)
	remaining := slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return !h.up })
	s.agree(remaining, s.recoveryTime())
	// The root waits three times FoundWait for the hosts that ran VMs in the previous instance.
	if !s.Until(4*s.FoundWait, func() bool { return s.vmsRun(remaining, 3) }) {
		t.Errorf("the VMs do not run\n%s", s.Describe())
	}
}

// TestCancelVoteOfFounder follows the procedure without further faults, and then cuts all power.
func TestCancelVoteOfFounder(t *testing.T) {
	s, n := startWithBoundFounder(t)
	n[1].command(protocol.CommandRecover, 0)
	s.agree(s.except(n[0], n[2]), time.Minute)
	powerCycle(n[1:]...)
	s.agree(n[1:], time.Minute)
}

// TestVoteOfFounderWithGroupsIsShown lets a restart fail in a cluster of several groups. Its proposer stays off.
func TestVoteOfFounderWithGroupsIsShown(t *testing.T) {
	o := multiGroup(3, 5)
	o.Kernel, o.FoundWait, o.Virtual = true, 10*time.Second, true
	s := startCluster(t, o)
	s.awaitBalancedSeats()
	s.Run(5 * time.Second)
	f := s.ranked[:3]
	seats := slices.DeleteFunc(s.voters(), func(h *host) bool { return slices.Contains(f, h) })
	s.partition(f[2], seats[0], seats[1])
	powerCycle(f[:2]...)
	s.until(s.Now+time.Minute, func() bool {
		for _, h := range seats {
			h.dropReceived(protocol.MessagePropose)
		}
		return len(f[1].record().Votes) > 0
	})
	f[0].powerOff()
	s.until(s.Now+20*time.Millisecond, func() bool { each(seats, func(h *host) { h.daemon.inbox = nil }); return false })
	s.partition()
	s.Run(time.Minute)
	if st := f[1].status(); st.AwaitingCode != awaiting.Vote {
		t.Errorf("the founder is bound by a vote, but awaits %q", st.Awaiting)
	}
	f[1].command(protocol.CommandRecover, 0)
	s.Run(time.Minute)
	if !slices.Contains(s.voters(), f[1]) || !f[1].record().Settled {
		t.Errorf("the procedure did not free the founder: %+v", f[1].record())
	}
}

// TestBlankFounderNamesTheWayOut checks that the advice in the status works if the missing founder never returns.
func TestBlankFounderNamesTheWayOut(t *testing.T) {
	s := reinstallWhileDown(t)
	for _, h := range s.hosts[1:3] {
		if got := h.status(); got.AwaitingCode != awaiting.InstanceNotOver || !strings.Contains(got.Awaiting, "`rollcall found --abandon 1`") {
			t.Errorf("%s awaits %s: %s", h.name, got.AwaitingCode, got.Awaiting)
		}
		h.command(protocol.CommandAbandon, 1)
	}
	s.agree(s.hosts[1:], 10*time.Second)
}

// TestMissedShutdownNamesTheWayOut shuts a cluster down while one founder's daemon is down, and then switches the other
// nodes off. That founder's register survives, so the founders need the old voters. They must say so, and continue once
// an operator has abandoned the instance.
func TestMissedShutdownNamesTheWayOut(t *testing.T) {
	for _, sizes := range [][]int{{7}, {4, 4, 4}} {
		s := startCluster(t, withThreeFounders(sizes...))
		founders := s.ranked[:3]
		founders[1].killDaemon()
		s.Run(5 * time.Second)
		founders[0].command(protocol.CommandShutdown, 0)
		s.Run(5 * time.Second)
		each(s.ranked[3:], (*host).powerOff)
		founders[1].startDaemon()
		s.Run(time.Second)
		command(protocol.CommandJoin, founders...)
		s.Run(RecoveryTime)
		if status := founders[0].status(); status.AwaitingCode != awaiting.InstanceNotOver {
			t.Errorf("%v: a founder awaits %s: %s", sizes, status.AwaitingCode, status.Awaiting)
		}
		each([]*host{founders[0], founders[2]}, func(h *host) { h.command(protocol.CommandAbandon, 1) })
		s.agree(founders, RecoveryTime)
	}
}

// TestLastFounderLeavesDuringRestart lets the only founder leave after the survivors have voted for its restart. A node
// that waits must name the remedy, and the remedy must work.
func TestLastFounderLeavesDuringRestart(t *testing.T) {
	s := startGroup(t, 5, 1)
	founder, rebooted, survivor := s.ranked[0], s.ranked[:3], s.ranked[4]
	powerCycle(rebooted...)
	each(s.ranked[1:3], func(h *host) { s.isolate(h.id, true) })
	s.until(s.Now+time.Minute, func() bool { return survivor.reg.Promised.Generation() > 1 })
	founder.command(protocol.CommandLeave, 0)
	s.partition()
	s.Run(30 * time.Second)
	if got := s.ranked[1].status(); got.AwaitingCode != awaiting.FounderLeft {
		t.Errorf("a node awaits %q, want the founder that left", got.Awaiting)
	}
	founder.command(protocol.CommandJoin, 0)
	s.agree(s.hosts, time.Minute)
}

// TestAbandonAfterFoundersHaveRebooted loses the four seats that no founder holds. The founders are then rebooted and
// rejoin their isolated groups, so no seat remains.
func TestAbandonAfterFoundersHaveRebooted(t *testing.T) {
	s := startCluster(t, defaultTiming(withThreeFounders(5, 5, 5)))
	s.awaitBalancedSeats()
	s.Run(5 * time.Second)
	founders := s.ranked[:3]
	lost := slices.DeleteFunc(s.voters(), func(h *host) bool { return slices.Contains(founders, h) })
	each(lost, (*host).powerOff)
	s.Run(5 * time.Second)
	each(founders, (*host).powerOff)
	s.Run(3 * time.Second)
	each(founders, (*host).powerOn)
	s.Run(25 * time.Second)
	s.require("a founder to rejoin its group", slices.ContainsFunc(founders, func(h *host) bool { return h.reg.State == rules.RegisterMember }))
	each(founders, func(h *host) { h.command(protocol.CommandAbandon, 1) })
	s.agree(s.except(lost...), RecoveryTime)
}

// TestAbandonOnOneFounderAfterAnother gives the command to each founder, as the manual says. The first one may restart
// the cluster by itself, and the others must still accept the command.
func TestAbandonOnOneFounderAfterAnother(t *testing.T) {
	for _, sizes := range [][]int{{9}, {3, 3, 3}} {
		for _, pause := range []time.Duration{10 * time.Millisecond, 100 * time.Millisecond, time.Second, 20 * time.Second} {
			s := startCluster(t, defaultTiming(withThreeFounders(sizes...)))
			s.Run(20 * time.Second)
			founders := s.ranked[:3]
			each(s.hosts, (*host).powerOff)
			each(founders, (*host).powerOn)
			s.Run(30 * time.Second)
			s.afterStep = func(h *host, in *protocol.HostInput, out *protocol.HostOutput) {
				for _, e := range out.Events {
					if e.Kind == protocol.EventRefused && in.Abandon != 0 {
						t.Errorf("%v, pauses of %v: %s refuses: %s", sizes, pause, h.name, e.Why)
					}
				}
			}
			for _, h := range founders {
				h.command(protocol.CommandAbandon, 1)
				s.Run(pause)
			}
			s.agree(founders, RecoveryTime)
			s.require("one new instance", founders[0].reg.Instance == 2)
		}
	}
}

// TestAbandonIsRefusedInRunningCluster gives the command to a founder and to another node.
func TestAbandonIsRefusedInRunningCluster(t *testing.T) {
	for _, sizes := range [][]int{{9}, {3, 3, 3}} {
		s := startCluster(t, defaultTiming(withThreeFounders(sizes...)))
		for h, want := range map[*host]string{s.ranked[1]: "still belongs to a cluster", s.ranked[8]: "not a founder"} {
			why := ""
			s.afterStep = func(at *host, _ *protocol.HostInput, out *protocol.HostOutput) {
				for _, e := range out.Events {
					if at == h && e.Kind == protocol.EventRefused {
						why = e.Why
					}
				}
			}
			h.command(protocol.CommandAbandon, 1)
			if s.Run(time.Second); !strings.Contains(why, want) {
				t.Errorf("%v: %s answers %q, want %q", sizes, h.name, why, want)
			}
		}
	}
}
