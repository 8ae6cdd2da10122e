package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/tests/world/vms"
)

// This file checks that a VM moves to another host without ever running on two hosts that have a valid view (V1).

// TestVMsFailOverAcrossGroups checks that the root executes a command that was given on any host, and that the VMs of a
// crashed host restart elsewhere.
func TestVMsFailOverAcrossGroups(t *testing.T) {
	s := startClusterWithVMs(t, 3, 9)
	s.expectRemoval(12, 1, s.hosts[4])
	s.awaitVMs(9, s.except(s.hosts[4])...)
}

// TestVMsOfLeavingHostRestartElsewhere checks that the VMs of a leaving host restart on other hosts, but not before its
// lease has ended.
func TestVMsOfLeavingHostRestartElsewhere(t *testing.T) {
	s := startGroupWithVMs(t, 5)
	leaver := s.followers(1)[0]
	if len(leaver.machines.Running()) != 1 {
		t.Fatalf("%s runs %d VMs, want 1", leaver.name, len(leaver.machines.Running()))
	}
	leaver.command(protocol.CommandLeave, 0)
	s.expect("the other hosts run all VMs", func() bool { return s.agreed(s.except(leaver)) && s.vmsRun(s.except(leaver), 5) })
	s.Run(s.intervals(2)) // The table with new standby hosts may still be under way.
	s.expectNoDecision(300)
}

// TestVMsOfLeavingHostWaitForItsLease isolates a host as soon as it has announced that it leaves its group. Its VMs
// must restart elsewhere, but not before its lease has ended.
func TestVMsOfLeavingHostWaitForItsLease(t *testing.T) {
	o := multiGroup(3, 3)
	o.Virtual = true
	s := startCluster(t, o)
	leaver := s.hostsIn(1)[2]
	if s.leaderOf(0, 1) == leaver {
		t.Fatal("invalid test setup: the host leads its group")
	}
	s.vmChecker.Create(s.hosts[0].machines, "vc", 9, "")
	s.expect("the host runs one VM", func() bool { return len(leaver.machines.Running()) == 1 })
	leader := s.leaderOf(0, 1)
	cut := false
	s.afterStep = func(h *host, in *protocol.HostInput, _ *protocol.HostOutput) {
		if h == leader && !cut && in.Message != nil && in.Message.Kind == protocol.MessageLeave {
			cut = true
			s.partition(leaver)
		}
	}
	leaver.command(protocol.CommandLeave, 0)
	s.awaitVMs(9, s.except(leaver)...)
	if !cut {
		t.Error("invalid test setup: the host was never isolated")
	}
}

// TestIsolatedGroupLosesItsVMs checks that other hosts take over the VMs of an isolated group. When the group returns,
// its hosts must run none of them, and their old fencing tokens must be invalid.
func TestIsolatedGroupLosesItsVMs(t *testing.T) {
	s := startClusterWithVMs(t, 3, 9)
	far := (s.leaderOf(1, 0).group + 1) % 3
	cut, before := s.hostsIn(far), s.hosts[0].machines.Table()
	s.partition(cut...)
	s.agree(s.except(cut...), 30*time.Second)
	s.awaitVMs(9, s.except(cut...)...)
	s.net.heal()
	s.agree(s.hosts, 30*time.Second)
	s.Run(5 * time.Second)
	for _, h := range cut {
		home := before.Home(h.name)
		if home == nil || h.reg.Incarnation == home.Incarnation && h.daemon.view.Group(far).Generation == home.Generation {
			t.Errorf("%s returned with its old fencing token: %+v", h.name, home)
		}
		if n := len(h.machines.Running()); n > 0 {
			t.Errorf("%s took %d VMs from other hosts", h.name, n)
		}
	}
}

// TestOldGroupIsReformedAfterRestart cuts the group off, lets its VMs fail over, and restarts the top level. When the
// group returns, it must be re-formed. The checker for V1 fails the test otherwise.
func TestOldGroupIsReformedAfterRestart(t *testing.T) {
	for _, outages := range []int{3, 64} {
		s, group := agedCluster(t, outages)
		s.vmChecker.Create(s.hosts[0].machines, "vc", 12, "")
		s.awaitConfirmation("vc")
		s.awaitVMs(13, s.hosts...)
		before := group[0].reg.Promised.Generation()

		s.partition(group...)
		s.awaitVMs(13, s.except(group...)...)
		s.Run(10 * time.Second)
		s.restartTopLevel(group)
		s.Run(time.Second)
		s.agree(s.except(group...), time.Minute)
		s.awaitVMs(13, s.except(group...)...)

		// A job keeps the daemons of the group's other members from running for a moment. Their kernels renew the
		// lease.
		for _, h := range group {
			if h != s.leaderOf(0, 3) {
				h.starve(3 * time.Second)
			}
		}
		s.partition()
		s.agree(s.hosts, time.Minute)
		if after := group[0].reg.Promised.Generation(); after <= before {
			t.Errorf("the group left in generation %d and returned in %d", before, after)
		}
	}
}

// TestVMsOfGroupWithoutDaemonsRunSomewhere kills all daemons of a group. Its leases end after DaemonGrace, which fences
// its VMs, so other hosts must start them.
func TestVMsOfGroupWithoutDaemonsRunSomewhere(t *testing.T) {
	o := multiGroup(4, 3)
	o.Virtual, o.Kernel = true, true
	s := startCluster(t, o)
	group := s.hostsIn(3)
	s.vmChecker.Create(s.hosts[0].machines, "vc", 12, "")
	s.awaitVMs(12, s.hosts...)
	each(group, (*host).killDaemon)
	s.Run(3 * time.Minute)
	if !group[0].hasValidView() && !s.vmsRun(s.except(group...), 12) {
		t.Errorf("the group has no valid view, but the table still assigns VMs to it: %v", s.placement(s.hosts[0]))
	}
}

// TestRecoverWithVMs recovers a cluster that has permanently lost most of its voters and founders. The voter that gets
// the command does not know the members of the last view. All groups must therefore be re-formed, so that no VM runs
// twice.
func TestRecoverWithVMs(t *testing.T) {
	for i := range 8 { // The order in which the groups return decides whether a VM could run twice.
		loss := 5*time.Second + time.Duration(i)*130*time.Millisecond
		t.Run(loss.String(), func(t *testing.T) { recoverWithVMs(t, loss) })
	}
}

// recoverWithVMs plays that recovery. All messages are lost for the given time after the command.
func recoverWithVMs(t *testing.T, loss time.Duration) {
	o := multiGroup(4, 4)
	o.Virtual, o.Avoid = true, []string{"g0n0", "g1n0", "g2n0"}
	s := startCluster(t, o)
	s.vmChecker.Create(s.hosts[0].machines, "vc", 9, "")
	s.awaitVMs(9, s.hosts...)
	left, lost := s.hostNamed("g0n0"), []*host{s.hostNamed("g1n0"), s.hostNamed("g2n0"), s.leaderOf(0, 0), s.leaderOf(0, 3)}
	for _, h := range append(lost, left) {
		if h.kernel.Registers[3].State != rules.RegisterMember {
			t.Fatalf("invalid test setup: %s has no seat", h.name)
		}
	}
	generation := func(group uint16) uint16 { return s.leaderOf(0, group).reg.Committed.Ballot.Generation() }
	before := []uint16{generation(0), generation(1), generation(2), generation(3)}
	each(lost, (*host).powerOff)
	left.killDaemon()
	s.Run(5 * time.Second)
	s.MessageLoss = 1
	left.startDaemon()
	s.Run(25 * time.Second)
	left.command(protocol.CommandRecover, 0)
	s.Run(loss)
	s.MessageLoss = 0
	s.agree(s.except(lost...), 60*time.Second)
	s.awaitVMs(9, s.except(lost...)...)
	for group, before := range before {
		if generation(uint16(group)) == before {
			t.Errorf("group %d returned in generation %d, in which its hosts ran VMs", group, before)
		}
	}
}

// TestVMLiveMigrates checks that a VM migrates to another host, and is not lost if the destination fails during the
// migration.
func TestVMLiveMigrates(t *testing.T) {
	s := startGroupWithVMs(t, 1)
	on := func() *host {
		for _, h := range s.hosts {
			if len(h.machines.Running()) == 1 {
				return h
			}
		}
		return nil
	}
	move := func(to *host) {
		s.vmChecker.SubmitCommand(s.leader().machines, "vc", virtual.Command{Kind: virtual.CommandMove, Names: "vc1", To: to.name})
	}
	from := on()
	others := without(s.followers(3), from)
	move(others[0])
	s.expect("the destination runs the VM", func() bool { return on() == others[0] })
	move(others[1])
	if !s.until(s.Now+time.Minute, func() bool { return on() == nil }) || on() != nil {
		t.Fatalf("the VM was never stopped for the handover: %s", vms.Describe(s.leader().machines.Table()))
	}
	others[1].powerOff()
	s.expect("a live host runs the VM and it has a standby host", func() bool {
		return on() != nil && on() != others[1] && on().machines.Table().Cluster("vc").Machines[0].Next != "" && s.agreed(s.except(others[1]))
	})
	s.Run(s.intervals(2)) // The table that confirms the hosts' last reports may still be under way.
	s.expectNoDecision(300)
}
