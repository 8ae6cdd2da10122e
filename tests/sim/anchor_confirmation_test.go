package sim

import (
	"testing"
	"time"

	"rollcall/control/virtual"
	"rollcall/tests/world"
	"rollcall/tests/world/vms"
)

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
	s.expect("the command is confirmed", func() bool { return s.vmChecker.Fate("vc") == vms.Exists })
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
	each(rebooted, (*host).powerOff)
	each(rebooted, (*host).powerOn)
	s.agree(rebooted, time.Minute)
	if s.confirmsFromOutdatedTable(old, rebooted[0], frozen) {
		t.Error("a leader without a quorum of its anchor confirmed the command")
	}
}

// freeze stops a host. Unlike the clock of a paused VM, its clock keeps running.
func (h *host) freeze() {
	h.pauseFor(time.Hour, 0)
	h.clock.PausedAt = world.Never
}

// confirmsFromOutdatedTable deletes the virtual cluster "vc" through a running host, and resumes the frozen hosts. It
// reports whether their old leader then confirms a command that creates "vc".
func (s scenario) confirmsFromOutdatedTable(old, running *host, frozen []*host) bool {
	s.vmChecker.Order(running.machines, "vc", virtual.Order{Kind: virtual.OrderDelete, Names: "vc"})
	s.expect("the virtual cluster is deleted", func() bool { return s.vmChecker.Fate("vc") == vms.Deleted })
	for _, h := range frozen {
		h.pause.since = s.Now
		h.unpause()
	}
	s.vmChecker.Create(old.machines, "vc", 1, "")
	s.expectNoDecision(20)
	return s.vmChecker.Fate("vc") != vms.Unclear
}
