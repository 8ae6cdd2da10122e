package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// TestLeaderOfEndedInstanceRejoins cuts off a leader that waits for the only founder to record its view. The founder
// holds no register, so it bootstraps the next instance. It then reboots while the partition heals.
func TestLeaderOfEndedInstanceRejoins(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Founders, o.Contacts, o.Kernel, o.Disk = 2, 1, 1, true, 100*time.Millisecond
	s := startGroupWith(t, o)
	s.Run(2 * time.Second)
	founder, old := s.hosts[0], s.hosts[1]
	founder.command(control.OrderLeave, 0)
	s.until(s.Now+time.Minute, func() bool { return old.reg.Committed.Members.Len() == 1 })
	s.partition(old)
	founder.powerOff()
	founder.powerOn()
	founder.command(control.OrderJoin, 0)
	s.until(s.Now+time.Minute, founder.hasValidView)
	s.Run(2 * time.Second)
	if founder.reg.Instance != 2 || old.reg.Instance != 1 || old.tally.Beating == 0 {
		t.Fatalf("the scenario needs a second instance and a leader of the first:\n%s", s.Describe())
	}
	founder.powerOff()
	s.partition()
	founder.powerOn()
	s.agree(s.hosts, 5*time.Minute)
}

// TestOutdatedFounderRemovesNoLeader restarts a cluster in generation 2, and replaces the disks of two of its three
// founders. They bootstrap instance 1 again. The third founder then returns with its old record.
func TestOutdatedFounderRemovesNoLeader(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 5, true, time.Millisecond
	s := newScenario(t, o)
	n := s.hosts
	each(n[:3], (*host).powerOn)
	s.agree(n[:3], time.Minute)
	s.Run(time.Second)
	each(n[:2], (*host).powerOff)
	each(n[:2], (*host).powerOn)
	s.agree(n[:3], time.Minute)
	s.Run(time.Second)
	if r := n[2].record(); r.Instance != 1 || r.Generation != 2 {
		t.Fatalf("the scenario needs generation 2: %+v", r)
	}
	outdated := n[2].disk

	o.Prefer = []string{"n03"}
	s = newScenario(t, o) // The checkers must forget the first cluster.
	n = s.hosts
	rest := s.except(n[2])
	each(rest, (*host).powerOn)
	s.agree(rest, time.Minute)
	s.expect("the preferred node leads", func() bool { return s.leader() == n[3] })
	s.Run(time.Second)
	incarnation := n[3].reg.Incarnation
	n[2].disk = outdated
	n[2].powerOn()
	if s.Run(10 * time.Second); n[3].reg.Incarnation != incarnation {
		t.Errorf("the healthy leader has given up its register:\n%s", s.Describe())
	}
}

// TestSidesMergeAfterMistakenRecovery forces a recovery on a minority whose peers are only cut off. G3 does not hold
// during the partition, but only one side may continue after it.
func TestSidesMergeAfterMistakenRecovery(t *testing.T) {
	o := defaults(1)
	o.Kernel = true
	s := startGroupWith(t, o)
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
	n[0].command(control.OrderRecover, 0)
	run(10 * time.Second)
	if !n[0].hasValidView() || !n[2].hasValidView() {
		t.Fatalf("the scenario needs two valid views:\n%s", s.Describe())
	}
	s.partition()
	run(time.Minute)
	if slices.ContainsFunc(majority, func(h *host) bool {
		return h.hasValidView() && n[0].hasValidView() && h.reg.Promised.Generation() != n[0].reg.Promised.Generation()
	}) {
		t.Errorf("two generations have valid views a minute after the partition:\n%s", s.Describe())
	}
}

// TestSurvivorJoinsReplacedFounders replaces the disks of all founders while the only other member is cut off. The
// founders use the same instance number again, with lower epochs than the survivor knows.
func TestSurvivorJoinsReplacedFounders(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 5, true, time.Millisecond
	s := newScenario(t, o)
	n := s.hosts
	each(n, (*host).powerOn)
	s.agree(n, time.Minute)
	for range 3 {
		n[3].command(control.OrderLeave, 0)
		s.Run(3 * time.Second)
		n[3].command(control.OrderJoin, 0)
		s.agree(n, time.Minute)
	}
	s.Only = "liveness" // The other checkers would report the repeated numbers.
	s.partition(n[4])
	each(n[:4], (*host).powerOff)
	for _, h := range n[:3] {
		h.disk = nil
		h.powerOn()
	}
	s.Run(30 * time.Second)
	if !n[0].hasValidView() || n[0].reg.Instance != n[4].reg.Instance {
		t.Fatalf("the scenario needs a repeated instance:\n%s", s.Describe())
	}
	s.partition()
	if s.Run(2 * time.Minute); !n[4].hasValidView() {
		t.Errorf("the survivor has not joined:\n%s", s.Describe())
	}
}
