package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/tests/world/vms"
)

// hasEvent reports whether an output contains an event of the given kind.
func hasEvent(out *control.HostOutput, kind control.EventKind) bool {
	return slices.ContainsFunc(out.Events, func(e control.Event) bool { return e.Kind == kind })
}

// TestInheritedTableOutranksAbandonedTable lets three leaders follow each other. The first proposes a table with a
// command. The second misses that proposal, stores a table of its own, and fails. The third completes the proposal and
// confirms the command. The command must survive a later power failure, although the second table has a higher ballot.
func TestInheritedTableOutranksAbandonedTable(t *testing.T) {
	o := defaults(1)
	o.Kernel, o.Disk, o.Virtual = true, time.Millisecond, true
	s := startGroupWith(t, o)
	n, seq := s.hosts, s.ledger.head.seq
	first := s.leader()
	var second *host
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		proposes := slices.ContainsFunc(out.Commands, func(c control.Command) bool { return c.Kind == control.CommandBeat && c.Seq > seq })
		switch {
		case second != nil:
		case h == first && proposes:
			s.partition(first)
		case h == first && hasEvent(out, control.EventDeposed): // It answers probes, so its successor does not remove it.
			s.partition()
			s.After(s.Latency, first.stopDaemon)
		case slices.ContainsFunc(out.Commands, func(c control.Command) bool { return c.Preparing != 0 }):
			s.partition(first)
		case hasEvent(out, control.EventElected):
			second = h
			s.partition(second, n[4]) // The next election needs the promise of the first leader.
			s.isolate(second.id, true)
		}
	}
	s.vmChecker.Create(n[3].machines, "vc", 1, "n02,n03")
	s.until(s.Now+time.Second, func() bool { return second != nil })
	if second != n[1] {
		t.Fatalf("the scenario needs n01 as the second leader\n%s", s.Describe())
	}
	s.vmChecker.Create(second.machines, "other", 1, "n02,n03")
	s.Run(2 * s.Interval)
	if len(second.record().Virtual) == 0 {
		t.Fatal("the scenario needs a table on the disk of n01")
	}
	second.powerOff()
	first.contDaemon()
	s.Run(5 * time.Second)
	if s.vmChecker.Fate("vc") != vms.Exists {
		t.Fatalf("the scenario needs a confirmed command\n%s", s.Describe())
	}
	s.partition()
	second.powerOn()
	s.agree(n, time.Minute)
	s.Run(time.Minute)
	each(n, (*host).powerOff)
	each(n, (*host).powerOn)
	s.agree(n, time.Minute)
	s.Run(10 * time.Second)
	s.vmChecker.CheckConfirmed(n[0].machines)
}

// startWithUndecidedTable returns a group whose leader n00 is cut off. Only that leader has stored a table that creates
// the virtual cluster vc.
func startWithUndecidedTable(t *testing.T) scenario {
	o := defaults(1)
	o.Kernel, o.Disk, o.Virtual = true, time.Millisecond, true
	s := startGroupWith(t, o)
	n := s.hosts
	s.partition(n[0])
	s.vmChecker.Create(n[0].machines, "vc", 1, "n03,n04")
	s.Run(s.Interval)
	if len(n[0].record().Virtual) == 0 {
		t.Fatal("the scenario needs a table on the disk of n00")
	}
	return s
}

// TestRepeatedCommandWaitsForFounders restarts the top level with a table that only its proposer has stored. The
// command in that table is then repeated, and needs no change. If it is confirmed, it must survive a power failure
// after which the proposer boots late.
func TestRepeatedCommandWaitsForFounders(t *testing.T) {
	s := startWithUndecidedTable(t)
	n := s.hosts
	each(n[:3], (*host).powerOff)
	s.partition()
	each(n[:2], (*host).powerOn)
	// The founder n01 gets no answers to its queries, and its disk becomes slow after it has voted.
	loseAnswers := func() bool {
		n[1].daemon.inbox = slices.DeleteFunc(n[1].daemon.inbox, func(m *control.Message) bool { return m.Kind == control.MessageState })
		return false
	}
	confirmed := false
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
		if s.Disk = time.Millisecond; h == n[1] && len(h.record().Votes) > 0 {
			s.Disk = 10 * time.Second
		}
		confirmed = confirmed || len(out.Outcomes) > 0 && out.Outcomes[0].Why == ""
	}
	s.until(s.Now+time.Minute, func() bool { return loseAnswers() || n[3].reg.Promised.Generation() == 2 && n[3].hasValidView() })
	s.Run(100 * time.Millisecond)
	s.vmChecker.Create(n[3].machines, "vc", 1, "n03,n04")
	s.Run(time.Second)
	s.afterStep, s.Disk = nil, time.Millisecond
	each(n, (*host).powerOff)
	each(n[1:], (*host).powerOn)
	s.agree(n[1:], time.Minute)
	n[0].powerOn()
	s.agree(n, time.Minute)
	s.Run(10 * time.Second)
	if confirmed && !s.vmsRun(n, 1) {
		t.Error("V3: the VM of the confirmed command does not run")
	}
	s.vmChecker.CheckConfirmed(n[1].machines)
}
