package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// TestAbandonEndsWhenTheInstanceContinues abandons instance 1 on one founder while the other hosts are off. They return
// before the operator reaches a second founder, and instance 1 continues. Much later two founders are cut off, and the
// second one reboots.
func TestAbandonEndsWhenTheInstanceContinues(t *testing.T) {
	s, n := startSeven(t)
	each(n[:6], (*host).powerOff)
	n[0].powerOn()
	s.Run(30 * time.Second)
	n[0].command(control.OrderAbandon, 1)
	s.Run(30 * time.Second)
	n[0].stopDaemon() // Another founder proposes first.
	each(n[1:6], (*host).powerOn)
	s.agree(n[1:], time.Minute)
	n[0].contDaemon()
	s.agree(n, time.Minute)
	if n[0].reg.Instance != 1 {
		t.Fatalf("the scenario needs instance 1 to continue\n%s", s.Describe())
	}
	s.Run(time.Minute)
	s.partition(n[:2]...)
	n[1].powerOff()
	n[1].powerOn()
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[3])
}

// startSeven starts one group of seven hosts with the default timing.
func startSeven(t *testing.T) (scenario, []*host) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.FoundWait = 7, true, 10*time.Second
	o.setTiming(100*time.Millisecond, 5*time.Millisecond)
	s := startGroupWith(t, o)
	return s, s.hosts
}

// TestAbandonOfFutureInstance mistypes the number of the instance on two founders in turn. If the first command began
// the next instance, the second one would abandon it while its proposer is cut off.
func TestAbandonOfFutureInstance(t *testing.T) {
	for _, first := range []uint32{1, 11} {
		s, n := startSeven(t)
		each(n, (*host).powerOff)
		each(n[:2], (*host).powerOn)
		s.Run(30 * time.Second)
		if n[0].command(control.OrderAbandon, first); first == 1 {
			s.until(s.Now+time.Minute, hasVotes(n[0], 1, n[1]))
		} else if s.Run(time.Minute); hasVotes(n[0], 1, n[1])() || n[0].hasValidView() {
			t.Fatal("the founder accepted the number of an instance that has not begun")
		}
		s.partition(n[0])
		s.Run(10 * time.Second)
		n[1].command(control.OrderAbandon, 11)
		n[2].powerOn()
		s.Run(time.Minute)
		if first == 1 {
			if !n[0].hasValidView() {
				t.Fatalf("the scenario needs the proposer to continue alone\n%s", s.Describe())
			}
			s.expectOneValidSide(n[0], n[1])
		}
	}
}
