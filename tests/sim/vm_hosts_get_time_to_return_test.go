package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/control/protocol"
	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/tests/world/vms"
)

// This file checks that VMs stay with their hosts while the cluster is away, and until those hosts have had time to
// come back.

// TestSeedsWithVMsAndOneHead plays random commands for VMs during an administrator's work on the only head node.
func TestSeedsWithVMsAndOneHead(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawHeadsWithVMs(1), 30)
}

// TestSeedsWithVMsAndTwoHeads also demands that the table outlasts the disk of either head node.
func TestSeedsWithVMsAndTwoHeads(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawHeadsWithVMs(2), 15)
}

// TestSeedsWithVMsAndThreeHeads is like TestSeedsWithVMsAndTwoHeads, with three.
func TestSeedsWithVMsAndThreeHeads(t *testing.T) {
	must.Suite(t, "long")
	playSeeds(t, drawHeadsWithVMs(3), 20)
}

// withVMsUnderHeads runs a test for each way in which one, two or three head nodes can be away. Every host has a VM,
// and the compute nodes form two racks. The test calls goAway to begin the outage, which returns the function that ends
// it.
func withVMsUnderHeads(t *testing.T, test func(s scenario, lastRack []*host, goAway func() (comeBack func()))) {
	outages := map[string]func(s scenario, heads []*host) func(){
		"crash": func(_ scenario, heads []*host) func() {
			each(heads, (*host).powerOff)
			return func() { each(heads, (*host).powerOn) }
		},
		"reboot": func(s scenario, heads []*host) func() {
			command(protocol.CommandLeave, heads...)
			s.Run(15 * time.Second)
			each(heads, (*host).powerOff)
			return func() { each(heads, (*host).powerOn) }
		},
	}
	for heads := 1; heads <= 3; heads++ {
		for name, outage := range outages {
			t.Run(fmt.Sprint(name, " of ", heads), func(t *testing.T) {
				o := defaultTiming(withServiceNodes(heads, heads, 2, 2))
				o.Virtual = true
				s := boot(t, o)
				s.agree(s.hosts, RecoveryTime)
				s.Run(5 * time.Second)
				s.vmChecker.Create(s.hosts[0].machines, "vc", len(s.hosts), "")
				s.awaitConfirmation("vc")
				s.awaitVMs(len(s.hosts), s.hosts...)
				test(s, s.hosts[heads+2:], func() func() {
					comeBack := outage(s, s.hosts[:heads])
					s.Run(time.Minute)
					return comeBack
				})
			})
		}
	}
}

// placementOnComputeNodes is like placement, but it lists only the given VMs, or else those that run on no head node.
func (s scenario) placementOnComputeNodes(vms map[string]string) map[string]string {
	at := s.placement(s.hosts[0])
	for vm, name := range at {
		if vms != nil && vms[vm] == "" || vms == nil && s.hostNamed(name).group == 0 {
			delete(at, vm)
		}
	}
	return at
}

func TestVMsStayWithRackThatReturnsLast(t *testing.T) {
	withVMsUnderHeads(t, func(s scenario, lastRack []*host, goAway func() func()) {
		before := s.placementOnComputeNodes(nil)
		comeBack := goAway()
		each(lastRack, (*host).stopDaemon)
		comeBack()
		s.agree(s.except(lastRack...), RecoveryTime)
		s.Run(s.FoundWait)
		each(lastRack, (*host).contDaemon)
		s.agree(s.hosts, RecoveryTime)
		s.awaitVMs(len(s.hosts), s.hosts...)
		if diff := cmp.Diff(before, s.placementOnComputeNodes(before)); diff != "" || len(before) < 4 {
			s.t.Errorf("the placement changed from %v (-before +after):\n%s", before, diff)
		}
	})
}

func TestVMsLeaveRackThatDiedMeanwhile(t *testing.T) {
	withVMsUnderHeads(t, func(s scenario, lastRack []*host, goAway func() func()) {
		comeBack, rest := goAway(), s.except(lastRack...)
		each(lastRack, (*host).powerOff)
		comeBack()
		s.agree(rest, RecoveryTime)
		if !s.Until(time.Second, func() bool { return s.vmsRun(rest, len(rest)) }) {
			s.t.Errorf("not exactly the VMs of the hosts that are back have resumed: %v, %v", s.placement(s.hosts[0]), s.failure)
		}
		if !s.Until(protocol.ReturnTime(s.FoundWait)+time.Second, func() bool { return s.vmsRun(rest, len(s.hosts)) }) {
			s.t.Errorf("the VMs still wait for the dead rack: %v, %v", s.placement(s.hosts[0]), s.failure)
		}
	})
}

// startVMsUnderHeads starts a cluster with two racks of two hosts, in which every host runs one VM.
func startVMsUnderHeads(t *testing.T, heads int, wait int) scenario {
	o := defaultTiming(withServiceNodes(heads, heads, 2, 2))
	o.Virtual = true
	s := boot(t, o)
	s.agree(s.hosts, RecoveryTime)
	s.Run(5 * time.Second)
	spec := &virtual.Spec{Name: "vc", Count: len(s.hosts), Image: "/disk.qcow2", CPUs: 1, Memory: 1 << 30, Wait: wait}
	s.vmChecker.SubmitCommand(s.hosts[0].machines, "vc", virtual.Command{Kind: virtual.CommandCreate, Spec: spec})
	s.awaitConfirmation("vc")
	s.awaitVMs(len(s.hosts), s.hosts...)
	return s
}

func TestHostThatWasAlreadyOutDelaysNoOtherVM(t *testing.T) {
	s := startVMsUnderHeads(t, 1, virtual.WaitForever)
	out := s.hosts[len(s.hosts)-1]
	rest := s.except(out)
	out.powerOff()
	s.agree(rest, RecoveryTime)
	s.Run(5 * time.Second)
	powerCycle(s.hosts[0])
	s.agree(rest, RecoveryTime)
	s.vmChecker.Create(s.hosts[0].machines, "new", 1, "")
	if !s.Until(2*time.Second, func() bool { return s.vmsRun(rest, len(rest)+1) }) {
		t.Errorf("VMs wait for a host that they do not need: %v, %v", s.placement(s.hosts[0]), s.failure)
	}
}

func TestNewRootAwaitsHostsToo(t *testing.T) {
	s := startVMsUnderHeads(t, 3, 0)
	heads, lastRack, before := s.hosts[:3], s.hosts[5:], s.placement(s.hosts[0])
	each(heads, (*host).powerOff)
	s.Run(time.Minute)
	each(lastRack, (*host).stopDaemon)
	each(heads, (*host).powerOn)
	s.agree(s.except(lastRack...), RecoveryTime)
	s.awaitVMs(5, s.hosts...)
	root := s.root()
	root.powerOff()
	s.agree(s.except(root, lastRack[0], lastRack[1]), RecoveryTime)
	s.Run(5 * time.Second)
	each(lastRack, (*host).contDaemon)
	s.agree(s.except(root), RecoveryTime)
	s.awaitVMs(len(s.hosts), s.hosts...)
	after := s.placement(lastRack[0])
	for vm, host := range before {
		if host != root.name && after[vm] != host {
			t.Errorf("the placement changed from %v to %v", before, after)
		}
	}
}

// TestVMsResumeAsTheyRan checks that a VM stays on a host that would get no new VM, and that the standby hosts do not
// depend on the order in which the racks return.
func TestVMsResumeAsTheyRan(t *testing.T) {
	s := startVMsUnderHeads(t, 1, 0)
	head, drained := s.hosts[0], s.hosts[1]
	s.vmChecker.SubmitCommand(head.machines, "vc", virtual.Command{Kind: virtual.CommandDrain, Names: drained.name})
	s.Run(5 * time.Second)
	before := s.placement(head)
	s.require("the drained host has its VM", s.vmsRun([]*host{drained}, 1))
	powerCycle(head)
	s.agree(s.hosts, RecoveryTime)
	s.awaitVMs(len(s.hosts), s.hosts...)
	if diff := cmp.Diff(before, s.placement(head)); diff != "" {
		t.Errorf("the placement changed (-before +after):\n%s", diff)
	}
	s.Run(time.Second)
	var standbyGroups []uint16
	for _, m := range head.machines.Table().Clusters[0].Machines {
		s.require("each VM has a standby host", m.Next != "")
		standbyGroups = append(standbyGroups, s.hostNamed(m.Next).group)
	}
	if slices.Sort(standbyGroups); len(slices.Compact(standbyGroups)) != len(s.Groups) {
		t.Errorf("a group has no standby host: %s", vms.Describe(head.machines.Table()))
	}
}

// TestVMsStayWithHostsThatLostTheirHead cuts off the only head node, which keeps its quorum and runs no VMs.
func TestVMsStayWithHostsThatLostTheirHead(t *testing.T) {
	o := defaultTiming(withServiceNodes(1, 1, 2, 2))
	o.Virtual = true
	s := boot(t, o)
	s.agree(s.hosts, RecoveryTime)
	head, lastRack := s.hosts[0], s.hosts[3:]
	s.vmChecker.SubmitCommand(head.machines, "vc", virtual.Command{Kind: virtual.CommandDrain, Names: head.name})
	s.Run(5 * time.Second)
	s.vmChecker.Create(head.machines, "vc", 4, "")
	s.awaitVMs(4, s.hosts...)
	before := s.placement(head)
	s.isolate(head.id, true)
	s.Run(2 * time.Minute)
	each(lastRack, (*host).stopDaemon)
	s.net.heal()
	s.agree(s.except(lastRack...), RecoveryTime)
	s.Run(s.FoundWait)
	each(lastRack, (*host).contDaemon)
	s.agree(s.hosts, RecoveryTime)
	s.awaitVMs(4, s.hosts...)
	if diff := cmp.Diff(before, s.placement(head)); diff != "" {
		t.Errorf("the placement changed (-before +after):\n%s", diff)
	}

	each(s.hosts[1:], (*host).powerOff)
	s.Run(time.Minute)
	each(lastRack, (*host).powerOn)
	s.agree(s.except(s.hosts[1:3]...), RecoveryTime)
	if !s.Until(protocol.ReturnTime(s.FoundWait)+time.Second, func() bool { return s.vmsRun(lastRack, 4) }) {
		t.Errorf("the VMs still wait for the dead rack: %v, %v", s.placement(head), s.failure)
	}
}

func TestLocalDiskAwaitsHostThatDiedMeanwhile(t *testing.T) {
	o := defaultTiming(withServiceNodes(1, 1, 3))
	o.Virtual, o.LocalDisks, o.Grace = true, true, testGrace
	s := boot(t, o)
	s.agree(s.hosts, RecoveryTime)
	s.vmChecker.Create(s.hosts[0].machines, "vc", len(s.hosts), "")
	s.awaitVMs(len(s.hosts), s.hosts...)
	s.recordDisks()
	head, late, instance := s.hosts[0], s.hosts[3], s.hosts[0].reg.Instance
	late.powerOff()
	powerCycle(head)
	s.agree(s.except(late), RecoveryTime)
	s.require("the instance continues", head.reg.Instance == instance)
	if s.Until(protocol.ReturnTime(s.FoundWait)+3*testGrace, func() bool { return s.vmsRun(s.except(late), len(s.hosts)) }) {
		t.Error("the VM has lost its disk before its host had time to boot")
	}
}

// TestVMsResumeAfterTableIsLost recovers the VMs from their excerpts after the only head node was reinstalled. One host
// would get no new VM by then.
func TestVMsResumeAfterTableIsLost(t *testing.T) {
	s := startVMsUnderHeads(t, 1, 0)
	head, lost, before := s.hosts[0], s.hosts[0].machines.Table(), s.placement(s.hosts[0])
	var claims []virtual.Claim
	for _, m := range lost.Clusters[0].Machines {
		claims = append(claims, virtual.Claim{Host: m.Host, Excerpt: lost.Excerpt(&lost.Clusters[0], &m)})
	}
	head.bootFrom(stateDir{})
	s.agree(s.hosts, 2*RecoveryTime)
	s.require("no VM reaches the network", s.vmsRun(s.hosts, 0))
	s.vmChecker.SubmitCommand(head.machines, "vc", virtual.Command{Kind: virtual.CommandDrain, Names: s.hosts[1].name})
	s.Run(time.Second)
	s.vmChecker.SubmitCommand(head.machines, "vc", *virtual.NewAdoption(head.name, claims))
	s.awaitVMs(len(s.hosts), s.hosts...)
	if diff := cmp.Diff(before, s.placement(head)); diff != "" {
		t.Errorf("the placement changed (-before +after):\n%s", diff)
	}
}
