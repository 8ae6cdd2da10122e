package sim

import (
	"testing"
	"time"

	"rollcall/control"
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

// TestSeatHoldersJoinGroupWithoutDaemon kills the daemon of a group's only member just after a shutdown and join. The
// other host of that group gets a seat meanwhile. It asks to join the group, so the root must re-form it.
func TestSeatHoldersJoinGroupWithoutDaemon(t *testing.T) {
	o := layout(2, 2, 2) // There is a seat for every host.
	o.Founders, o.Contacts, o.Kernel, o.FoundWait, o.Disk = 3, 3, true, 10*time.Second, 20*time.Millisecond
	s := startCluster(t, o)
	s.ranked[1].command(control.OrderShutdown, 0)
	s.Run(3 * time.Second)
	s.rejoinAll()
	first := s.ranked[0]
	s.until(s.Now+time.Minute, func() bool { return first.hasValidView() && first.daemon.view.Top.Len() == 3 })
	first.killDaemon()
	s.agree(s.except(first), s.AgentGrace+15*time.Second)
}
