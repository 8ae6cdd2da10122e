package sim

import (
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/virtual"
)

// abandonCommand submits a command on the leader n00 just as the other two founders are cut off. The leader stores a
// table with the command, removes those founders, abandons the table and refuses the command. The founders then rejoin.
func abandonCommand(s scenario, submit func()) {
	n := s.hosts
	s.partition(n[1], n[2])
	submit()
	s.Run(5 * time.Second)
	if s.vmChecker.Refused == "" || s.leader() != n[0] {
		s.t.Fatalf("the scenario needs n00 to refuse the command\n%s", s.Describe())
	}
	s.partition()
	s.agree(n, time.Minute)
	s.Run(5 * time.Second)
}

// expectCommandSurvives submits a command, waits for its confirmation, and counts the VMs after a power failure. The VM
// checker cannot do this, because it stops judging a virtual cluster once a command for it was refused.
func expectCommandSurvives(s scenario, submit func(), want int) {
	confirmed := false
	s.afterStep = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		confirmed = confirmed || len(out.Outcomes) > 0 && out.Outcomes[0].Why == ""
	}
	submit()
	s.Run(5 * time.Second)
	if !confirmed {
		s.t.Fatalf("the scenario needs a confirmed command\n%s", s.Describe())
	}
	each(s.hosts, (*host).powerOff)
	each(s.hosts, (*host).powerOn)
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
		o := defaults(1)
		o.Kernel, o.Disk, o.Virtual = true, time.Millisecond, true
		s = startGroupWith(t, o)
		root := s.hosts[0]
		return s, func() { s.vmChecker.Create(root.machines, "vc", 1, "n03,n04") },
			func() { s.vmChecker.Order(root.machines, "vc", virtual.Order{Kind: virtual.OrderDelete, Names: "vc"}) }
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
	expectCommandSurvives(s, func() { s.vmChecker.Order(n[3].machines, "vc", virtual.Order{Kind: virtual.OrderDelete, Names: "vc"}) }, 0)
}
