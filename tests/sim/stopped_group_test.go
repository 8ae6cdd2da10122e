package sim

import (
	"testing"
	"time"
)

// TestVMsOfGroupWithoutDaemonsRunSomewhere kills all daemons of a group. Its leases end after AgentGrace, which fences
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

// TestRebootedNodeJoinsGroupWithoutDaemons kills all daemons of a group, and later reboots one member. That member's
// daemon runs, so it must get a view.
func TestRebootedNodeJoinsGroupWithoutDaemons(t *testing.T) {
	o := multiGroup(4, 3)
	o.Kernel = true
	s := startCluster(t, o)
	group := s.hostsIn(3)
	each(group, (*host).killDaemon)
	s.Run(time.Minute)
	group[2].powerOff()
	group[2].powerOn()
	if !s.Until(3*time.Minute, group[2].hasValidView) {
		t.Errorf("%s has no view three minutes after its reboot", group[2].name)
	}
}
