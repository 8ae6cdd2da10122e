package sim

import (
	"maps"
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
	"rollcall/view"
)

// startGroupWithVMs starts a group of five that runs a virtual cluster with the given number of VMs.
func startGroupWithVMs(t *testing.T, count int) scenario {
	t.Helper()
	o := defaults(11)
	o.Virtual = true
	s := startGroupWith(t, o)
	s.vmChecker.Create(s.hosts[4].machines, "vc", count, "")
	s.expect("the VMs run", func() bool { return s.vmsRun(s.hosts, count) })
	if s.vmChecker.Fate("vc") != vms.Exists {
		s.expect("the command is confirmed", func() bool { return s.vmChecker.Fate("vc") == vms.Exists })
	}
	return s
}

// vmsRun reports whether the hosts run exactly count distinct VMs.
func (s scenario) vmsRun(hosts []*host, count int) bool {
	run := map[uint64]bool{}
	for _, h := range hosts {
		for id := range h.machines.Running() {
			run[id] = true
		}
	}
	return len(run) == count
}

// TestVMsOfLeavingHostRestartElsewhere checks that the VMs of a leaving host restart on other hosts, but not before its
// lease has ended.
func TestVMsOfLeavingHostRestartElsewhere(t *testing.T) {
	s := startGroupWithVMs(t, 5)
	leaver := s.followers(1)[0]
	if len(leaver.machines.Running()) != 1 {
		t.Fatalf("%s runs %d VMs, want 1", leaver.name, len(leaver.machines.Running()))
	}
	leaver.command(control.OrderLeave, 0)
	s.expect("the other hosts run all VMs", func() bool { return s.agreed(s.except(leaver)) && s.vmsRun(s.except(leaver), 5) })
	s.Run(s.intervals(2)) // The table with new standby hosts may still be under way.
	s.expectNoDecision(300)
}

// TestWaitForHost checks that a VM waits for its failed host for as long as its specification says, even if the leader
// changes, and then restarts elsewhere.
func TestWaitForHost(t *testing.T) {
	s := startGroupWithVMs(t, 1)
	s.vmChecker.Order(s.hosts[4].machines, "wait", virtual.Order{Kind: virtual.OrderCreate, Spec: &virtual.Spec{
		Name: "wait", Count: 5, Image: "/disk.qcow2", CPUs: 1, Memory: 1 << 30, Wait: 20,
	}})
	s.expect("all VMs run", func() bool { return s.vmsRun(s.hosts, 6) })
	gone := s.leader()
	gone.powerOff()
	s.expect("the host is removed", func() bool { return len(s.ledger.removals) == 1 })
	moved := func() bool { return s.vmsRun(s.except(gone), 6) }
	if s.Until(19*time.Second, moved) {
		t.Fatal("a VM that must wait for 20 s restarted within 19 s")
	}
	if !s.Until(5*time.Second, moved) {
		t.Fatalf("the VM does not run after 24 s: %v\n%s", s.failure, s.Describe())
	}
}

// TestUnavailableHostsGetNoVMs checks that hosts which report that they cannot run VMs give up their VMs and get no new
// ones.
func TestUnavailableHostsGetNoVMs(t *testing.T) {
	s := startGroupWithVMs(t, 5)
	for _, h := range s.hosts[:3] {
		s.vmChecker.Order(h.machines, "vc", virtual.Order{
			Kind: virtual.OrderAway, Names: "vc", Host: h.name, Version: h.machines.Table().Version, Why: "no rollcall-vmd",
		})
	}
	s.expect("the other hosts run all VMs", func() bool { return s.vmsRun(s.hosts[3:], 5) })
	s.vmChecker.Create(s.hosts[4].machines, "more", 5, "")
	s.expect("the new VMs run", func() bool { return s.vmsRun(s.hosts, 10) })
	for _, h := range s.hosts[:3] {
		if n := len(h.machines.Running()); n > 0 {
			t.Errorf("an unavailable host got %d VMs", n)
		}
	}
}

// TestVMsSurvivePowerFailure checks that the next instance runs the VMs again after all hosts have lost power.
func TestVMsSurvivePowerFailure(t *testing.T) {
	s := startGroupWithVMs(t, 5)
	each(s.hosts, (*host).powerOff)
	each(s.hosts, (*host).powerOn)
	s.expect("the next instance runs the VMs", func() bool {
		return s.agreed(s.hosts) && s.ledger.head.instance == 2 && s.vmsRun(s.hosts, 5)
	})
	if s.vmChecker.CheckConfirmed(s.hosts[0].machines); s.failure != nil {
		t.Error(s.failure)
	}
}

// TestOldDaemonBlocksVMCommand checks that a command is refused if a daemon of an older release could not execute it,
// and that the refusal names the node.
func TestOldDaemonBlocksVMCommand(t *testing.T) {
	s := startGroupWithVMs(t, 1)
	old := s.followers(1)[0]
	for _, c := range []struct {
		lacks uint16
		order virtual.Order
		which string
	}{
		{control.HealthDisks, virtual.Order{Kind: virtual.OrderMove, Names: "vc1", To: old.name}, "does not support live migration"},
		{control.HealthDisks, virtual.Order{Kind: virtual.OrderDrain, Names: old.name}, "does not support live migration"},
		{control.HealthVirtual | control.HealthDisks, virtual.Order{Kind: virtual.OrderStop, Names: "vc"}, "does not support virtual clusters"},
	} {
		old.daemon.missingHealth = c.lacks
		old.refreshHealth()
		s.expectNoDecision(3)
		before := s.leader().machines.Table()
		s.vmChecker.Refused = ""
		s.vmChecker.Order(s.hosts[0].machines, "vc", c.order)
		s.expectNoDecision(100)
		if want := "rollcalld on " + old.name + " is an older release that " + c.which + "; upgrade it first"; s.vmChecker.Refused != want {
			t.Errorf("%s: got refusal %q, want %q", c.order.Kind, s.vmChecker.Refused, want)
		}
		if s.leader().machines.Table() != before {
			t.Errorf("%s was executed", c.order.Kind)
		}
	}
}

// stopTwoFounders stops the daemons of two founders that do not lead, and returns a function that resumes them.
func (s scenario) stopTwoFounders() (resume func()) {
	var stopped []*host
	for _, h := range s.hosts[:s.Founders] {
		if h != s.leader() && len(stopped) < 2 {
			h.stopDaemon()
			stopped = append(stopped, h)
		}
	}
	return func() {
		each(stopped, (*host).contDaemon)
	}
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
	s.expect("the command is confirmed", func() bool { return s.vmChecker.Fate("more") == vms.Exists })
}

// TestDeposedLeaderConfirmsNoVMCommand freezes the CPUs of the leader's host until another node leads and has deleted a
// virtual cluster. The old leader, which does not know this yet, must not confirm that the virtual cluster exists.
func TestDeposedLeaderConfirmsNoVMCommand(t *testing.T) {
	s := startGroupWithVMs(t, 1)
	old := s.leader()
	s.isolate(old.id, true)
	old.freeze()
	s.expect("the other nodes have a new leader", func() bool { return s.agreed(s.except(old)) })
	if s.confirmsFromOutdatedTable(old, s.except(old)[0], []*host{old}) {
		t.Error("a deposed leader confirmed the command")
	}
	s.isolate(old.id, false)
	s.expect("the virtual cluster is created again", func() bool { return s.vmChecker.Fate("vc") == vms.Exists })
}

// TestHostFailsWhileTableIsPending crashes a host while a table that allocates all remaining capacity is pending. The
// host's VM must take the capacity that the previous table reserved for it, and stay there.
func TestHostFailsWhileTableIsPending(t *testing.T) {
	s := startGroupWithVMs(t, 5)
	back := s.stopTwoFounders()
	s.vmChecker.Create(s.hosts[4].machines, "large", 25, "")
	s.expectNoDecision(20)
	gone := s.hosts[3]
	if gone == s.leader() {
		gone = s.hosts[4]
	}
	gone.powerOff()
	s.expect("the host is removed", func() bool { return len(s.ledger.removals) == 1 })
	back()
	s.expect("all capacity is in use", func() bool { return s.vmsRun(s.except(gone), 24) })
	s.expectNoDecision(100)
}

// TestPinnedVMReturnsWithItsHost checks that a VM which only one host may run is assigned to that host in the first
// view that contains it again, so that the host does not have to stop the VM.
func TestPinnedVMReturnsWithItsHost(t *testing.T) {
	s := startGroupWithVMs(t, 1)
	only := s.followers(1)[0]
	s.vmChecker.Create(s.hosts[4].machines, "own", 1, only.name)
	s.expect("the command is confirmed", func() bool { return s.vmChecker.Fate("own") == vms.Exists })
	s.isolate(only.id, true)
	s.expect("the host is removed", func() bool { return s.agreed(s.except(only)) })
	before := only.machines.Table()
	s.isolate(only.id, false)
	s.until(world.Never, func() bool { return only.machines.Table() != before })
	if m := only.machines.Table().Cluster("own").Machines[0]; s.failure != nil || m.Host != only.name {
		t.Errorf("the first view after %s rejoined has the placement %s", only.name, vms.Describe(only.machines.Table()))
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
		s.vmChecker.Order(s.leader().machines, "vc", virtual.Order{Kind: virtual.OrderMove, Names: "vc1", To: to.name})
	}
	from := on()
	others := slices.DeleteFunc(s.followers(3), func(h *host) bool { return h == from })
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

// TestDrainedHostGetsNoVMs checks that no VM is placed on a drained host.
func TestDrainedHostGetsNoVMs(t *testing.T) {
	s := startGroupWithVMs(t, 2)
	free := slices.DeleteFunc(s.followers(4), func(h *host) bool { return len(h.machines.Running()) > 0 })[0]
	s.vmChecker.Order(s.leader().machines, "vc", virtual.Order{Kind: virtual.OrderDrain, Names: free.name})
	s.expect("the host is drained", func() bool { return len(s.leader().machines.Table().Drained) == 1 })
	s.vmChecker.Create(s.leader().machines, "more", 10, "")
	s.expect("the new VMs run", func() bool { return s.vmsRun(s.hosts, 12) })
	if n := len(free.machines.Running()); n > 0 {
		t.Errorf("a drained host got %d VMs", n)
	}
}

// startClusterWithVMs starts a cluster of groups of three that runs a virtual cluster with the given number of VMs.
func startClusterWithVMs(t *testing.T, groups, count int) scenario {
	t.Helper()
	o := multiGroup(groups, 3)
	o.Virtual = true
	w := startCluster(t, o)
	w.vmChecker.Create(w.hosts[len(w.hosts)-1].machines, "vc", count, "")
	w.expect("the command is confirmed", func() bool { return w.vmChecker.Fate("vc") == vms.Exists })
	w.awaitVMs(count, w.hosts...)
	return w
}

// awaitVMs waits until the hosts run count VMs.
func (s scenario) awaitVMs(count int, hosts ...*host) {
	s.t.Helper()
	s.expect("all VMs run", func() bool { return s.vmsRun(hosts, count) })
}

// TestVMsFailOverAcrossGroups checks that the root executes a command that was given on any host, and that the VMs of a
// crashed host restart elsewhere.
func TestVMsFailOverAcrossGroups(t *testing.T) {
	w := startClusterWithVMs(t, 3, 9)
	w.expectRemoval(12, 1, w.hosts[4])
	w.awaitVMs(9, w.except(w.hosts[4])...)
}

// placement maps the name of each VM to its host, according to the table of h.
func (s scenario) placement(h *host) map[string]string {
	at := map[string]string{}
	t := h.machines.Table()
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			at[c.MachineName(&c.Machines[j])] = c.Machines[j].Host
		}
	}
	return at
}

// TestIsolatedGroupLosesItsVMs checks that other hosts take over the VMs of an isolated group. When the group returns,
// its hosts must run none of them, and their old fencing tokens must be invalid.
func TestIsolatedGroupLosesItsVMs(t *testing.T) {
	w := startClusterWithVMs(t, 3, 9)
	far := (w.leaderOf(1, 0).group + 1) % 3
	cut, before := w.hostsIn(far), w.hosts[0].machines.Table()
	w.partition(cut...)
	w.agree(w.except(cut...), 30*time.Second)
	w.awaitVMs(9, w.except(cut...)...)
	w.net.heal()
	w.agree(w.hosts, 30*time.Second)
	w.Run(5 * time.Second)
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

// TestPlacementSurvivesPowerFailure checks that the next instance runs each VM on its old host after all hosts have
// lost power, regardless of which hosts boot first.
func TestPlacementSurvivesPowerFailure(t *testing.T) {
	w := startClusterWithVMs(t, 3, 9)
	before := w.placement(w.hosts[0])
	each(w.hosts, (*host).powerOff)
	for _, h := range w.hosts {
		// The last group boots after the others have bootstrapped the instance.
		w.After(time.Duration(h.group/2)*w.FoundWait*5/4, h.powerOn)
	}
	w.agree(w.hosts, 60*time.Second)
	w.awaitVMs(9, w.hosts...)
	if w.vmChecker.CheckConfirmed(w.hosts[0].machines); w.failure == nil && !maps.Equal(before, w.placement(w.hosts[0])) {
		t.Errorf("the placement changed from %v to %v", before, w.placement(w.hosts[0]))
	}
}

// TestVMCommandSurvivesRootCrash crashes the root as soon as a command is confirmed.
func TestVMCommandSurvivesRootCrash(t *testing.T) {
	w := startClusterWithVMs(t, 4, 4)
	root := w.leaderOf(1, 0)
	sender := w.except(root)[5]
	w.vmChecker.Create(sender.machines, "more", 5, "")
	w.expect("the command is confirmed", func() bool { return w.vmChecker.Fate("more") == vms.Exists })
	root.powerOff()
	w.agree(w.except(root), 30*time.Second)
	w.awaitVMs(9, w.except(root)...)
	w.vmChecker.CheckConfirmed(sender.machines)
}

// TestOldDaemonInGroupBlocksVMCommand checks that a command is refused while a daemon in any group could not read the
// table.
func TestOldDaemonInGroupBlocksVMCommand(t *testing.T) {
	o := multiGroup(3, 3)
	o.Virtual = true
	w := startCluster(t, o)
	old := w.except(w.voters()...)[0] // The root knows of this node only through its group.
	old.daemon.missingHealth = control.HealthVirtual | control.HealthDisks
	w.Run(25 * time.Second) // Wait until the group leader has checked its members.
	w.vmChecker.Create(w.hosts[0].machines, "vc", 1, "")
	w.Run(5 * time.Second)
	leader := w.leaderOf(0, old.group).name
	reason := "a rollcalld in the group of " + leader + " is an older release that does not support virtual clusters; upgrade it first"
	if w.vmChecker.Refused != reason {
		t.Errorf("got refusal %q, want %q", w.vmChecker.Refused, reason)
	}
	old.daemon.missingHealth = 0
	w.Run(25 * time.Second)
	w.vmChecker.Create(w.hosts[0].machines, "now", 1, "")
	w.expect("the command is confirmed", func() bool { return w.vmChecker.Fate("now") == vms.Exists })
}

// TestRecoverWithVMs recovers a cluster that has permanently lost most of its voters and founders. The voter that gets
// the command does not know the members of the last view. All groups must therefore be re-formed, so that no VM runs
// twice.
func TestRecoverWithVMs(t *testing.T) {
	o := multiGroup(4, 4)
	o.Virtual, o.Avoid = true, []string{"g0n0", "g1n0", "g2n0"}
	w := startCluster(t, o)
	w.vmChecker.Create(w.hosts[0].machines, "vc", 9, "")
	w.awaitVMs(9, w.hosts...)
	left, lost := w.hostNamed("g0n0"), []*host{w.hostNamed("g1n0"), w.hostNamed("g2n0"), w.leaderOf(0, 0), w.leaderOf(0, 3)}
	for _, h := range append(lost, left) {
		if h.kernel.Registers[3].State != control.RegisterMember {
			t.Fatalf("invalid test setup: %s has no seat", h.name)
		}
	}
	generation := func(group uint16) uint16 { return w.leaderOf(0, group).reg.Committed.Ballot.Generation() }
	before := []uint16{generation(0), generation(1), generation(2), generation(3)}
	each(lost, (*host).powerOff)
	left.killDaemon()
	w.Run(5 * time.Second)
	w.MessageLoss = 1
	left.startDaemon()
	w.Run(25 * time.Second)
	left.command(control.OrderRecover, 0)
	w.Run(5 * time.Second)
	w.MessageLoss = 0
	w.agree(w.except(lost...), 60*time.Second)
	w.awaitVMs(9, w.except(lost...)...)
	for group, before := range before {
		if generation(uint16(group)) == before {
			t.Errorf("group %d returned in generation %d, in which its hosts ran VMs", group, before)
		}
	}
}

// TestVMsOfLeavingHostWaitForItsLease isolates a host as soon as it has announced that it leaves its group. Its VMs
// must restart elsewhere, but not before its lease has ended.
func TestVMsOfLeavingHostWaitForItsLease(t *testing.T) {
	o := multiGroup(3, 3)
	o.Virtual = true
	w := startCluster(t, o)
	leaver := w.hostsIn(1)[2]
	if w.leaderOf(0, 1) == leaver {
		t.Fatal("invalid test setup: the host leads its group")
	}
	w.vmChecker.Create(w.hosts[0].machines, "vc", 9, "")
	w.expect("the host runs one VM", func() bool { return len(leaver.machines.Running()) == 1 })
	leader := w.leaderOf(0, 1)
	cut := false
	w.afterStep = func(h *host, in *control.HostInput, _ *control.HostOutput) {
		if h == leader && !cut && in.Message != nil && in.Message.Kind == control.MessageLeave {
			cut = true
			w.partition(leaver)
		}
	}
	leaver.command(control.OrderLeave, 0)
	w.awaitVMs(9, w.except(leaver)...)
	if !cut {
		t.Error("invalid test setup: the host was never isolated")
	}
}

// TestPendingVMCommandDelaysNoSuccessor crashes a group leader while a command waits for founders whose daemons are
// stopped. The successor must get the group's slot immediately.
func TestPendingVMCommandDelaysNoSuccessor(t *testing.T) {
	w := startClusterWithVMs(t, 7, 3)
	root, stopped := w.leaderOf(1, 0), 0
	for _, f := range w.ranked[:w.Founders] {
		if f != root && stopped < 2 {
			stopped++
			f.stopDaemon()
		}
	}
	w.vmChecker.Create(root.machines, "more", 1, "")
	w.Run(time.Second)
	victim := w.leaderOf(0, 5)
	victim.powerOff()
	allValid := func() bool {
		return !slices.ContainsFunc(w.hostsIn(5), func(h *host) bool { return h != victim && !h.reg.Valid(h.Clock()) })
	}
	if !w.within(time.Second, func() bool { return root.daemon.view.Top.Len() == len(w.hosts)-1 && allValid() }) {
		t.Error("the group is still waiting for its slot")
	}
	if w.vmChecker.Fate("more") != vms.Unclear {
		t.Error("invalid test setup: the command was confirmed although only one of three founders has it")
	}
}

// allReport reports whether all other hosts report the given state for a host.
func (s scenario) allReport(of *host, state view.State) bool {
	for _, h := range s.except(of) {
		if h.status().States[of.reg.Slot] != state {
			return false
		}
	}
	return true
}

// TestPausedVMStaysInView checks that a paused VM, even the leader, stays in the view for as long as its physical host
// answers for it, and resumes without a view change.
func TestPausedVMStaysInView(t *testing.T) {
	for _, role := range []string{"a follower", "the leader"} {
		s := startGroup(t, 5, 3)
		h := s.followers(1)[0]
		if role == "the leader" {
			h = s.leader()
		}
		epoch := h.reg.Committed.Seq
		h.pauseFor(200*s.Interval, 300*s.Interval)
		s.expect("the other nodes report it as frozen", func() bool { return s.allReport(h, view.Frozen) })
		s.expectNoDecision(100)
		if !s.allReport(h, view.Frozen) {
			t.Errorf("%s is no longer frozen", role)
		}
		s.expect("the VM has resumed", func() bool { return !h.pause.on && s.allReport(h, view.Alive) && s.agreed(s.hosts) })
		if now := h.reg.Committed.Seq; now != epoch {
			t.Errorf("%s: the view changed to %d from %d", role, now, epoch)
		}
	}
}

// TestVMPausedTooLongIsRemoved checks that a paused VM is removed like any silent node once its physical host stops
// answering for it. It resumes with a lease that it believes to be valid, so it must be fenced until that lease ends.
// It must then rejoin.
func TestVMPausedTooLongIsRemoved(t *testing.T) {
	s := startGroup(t, 5, 3)
	h := s.followers(1)[0]
	h.pauseFor(200*s.Interval, 50*s.Interval)
	s.expect("the other nodes remove it", func() bool { return s.agreed(s.except(h)) })
	if s.Now-h.pause.since < 50*s.Interval {
		t.Errorf("the VM was removed after only %v", s.Now-h.pause.since)
	}
	s.expect("the VM has resumed", func() bool { return !h.pause.on })
	if !h.reg.Valid(h.Clock()) {
		t.Error("invalid test setup: the VM knows immediately that it was removed")
	}
	if h.clock.When(h.reg.LeaseUntil) > h.pause.fencedUntil {
		t.Error("the fence opens before the VM's lease ends")
	}
	s.expect("the VM has rejoined", func() bool { return s.agreed(s.hosts) })
}

// TestCheckerDetectsEarlyUnfencing checks that opening the fence too early after a pause violates V4.
func TestCheckerDetectsEarlyUnfencing(t *testing.T) {
	s := startGroup(t, 5, 3)
	h := s.followers(1)[0]
	h.pauseFor(time.Hour, time.Millisecond)
	s.expect("the other nodes remove it", func() bool { return s.agreed(s.except(h)) })
	if h.unpause(); s.failure != nil {
		t.Fatal(s.failure)
	}
	h.pause.fencedUntil = s.Now
	h.checkFencing(markOf(h.reg))
	if v := s.takeViolation(); v == nil || v.Guarantee != "V4" {
		t.Errorf("got violation %v, want V4", v)
	}
}
