package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/awaiting"
	"rollcall/tests/world/vms"
)

// TestAbandonWithoutAnySeat follows the manual after all hosts with a seat are lost. One founder returns with its
// record, and another is replaced. The groups keep running meanwhile, and the VMs must survive.
func TestAbandonWithoutAnySeat(t *testing.T) {
	o := defaultTiming(multiGroup(4, 5))
	o.Virtual = true
	s := startCluster(t, o)
	s.vmChecker.Create(s.hosts[0].machines, "vc", 3, "")
	s.expect("the command is confirmed", func() bool { return s.vmChecker.Fate("vc") == vms.Exists })
	s.awaitVMs(3, s.hosts...)
	s.Run(3 * time.Second)
	each(s.voters(), (*host).powerOff)
	s.Run(5 * time.Second)
	founders := s.ranked[:2]
	founders[1].disk = nil
	each(founders, (*host).powerOn)
	s.Run(operatorWait)
	if code := founders[0].status().AwaitingCode; code != awaiting.InstanceNotOver {
		t.Fatalf("the founder shows the code %q, want %q", code, awaiting.InstanceNotOver)
	}
	s.abandonInstance(founders)
	remaining := slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return !h.up })
	s.agree(remaining, s.recoveryTime())
	// The root waits three times FoundWait for the hosts that ran VMs in the previous instance.
	if !s.Until(4*s.FoundWait, func() bool { return s.vmsRun(remaining, 3) }) {
		t.Errorf("the VMs do not run\n%s", s.Describe())
	}
}
