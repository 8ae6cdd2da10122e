package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/control"
)

// This file checks that VMs stay with their hosts while the cluster is away, and until those hosts have had time to
// come back.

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
			command(control.OrderLeave, heads...)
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
		if !s.Until(control.ReturnTime(s.FoundWait)+time.Second, func() bool { return s.vmsRun(rest, len(s.hosts)) }) {
			s.t.Errorf("the VMs still wait for the dead rack: %v, %v", s.placement(s.hosts[0]), s.failure)
		}
	})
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
	if s.Until(control.ReturnTime(s.FoundWait)+3*testGrace, func() bool { return s.vmsRun(s.except(late), len(s.hosts)) }) {
		t.Error("the VM has lost its disk before its host had time to boot")
	}
}
