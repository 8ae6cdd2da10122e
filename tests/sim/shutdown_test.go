package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/awaiting"
)

// TestNextInstanceWaitsForLeasesAfterShutdown shuts down a cluster of five. The shutdown reaches all nodes but
// one, which has just been cut off, and the operator runs join one interval later.
func TestNextInstanceWaitsForLeasesAfterShutdown(t *testing.T) {
	for _, interval := range []time.Duration{100 * time.Millisecond, 2 * time.Second} {
		t.Run(fmt.Sprint(interval), func(t *testing.T) {
			o := defaults(1)
			o.setTiming(interval, 5*time.Millisecond)
			o.Kernel, o.FoundWait, o.Latency = true, max(10*time.Second, 12*interval), 100*time.Microsecond
			s := startGroupWith(t, o)
			cut := s.hosts[4]
			beat := cut.reg.BeatAt
			s.within(2*interval, func() bool { return cut.reg.BeatAt != beat })
			s.partition(cut)
			s.hosts[0].command(control.OrderShutdown, 0)
			s.Run(interval)
			each(s.except(cut), func(h *host) { h.command(control.OrderJoin, 0) })
			s.agree(s.except(cut), time.Minute)
		})
	}
}

// TestHiddenShutdownStartsNoSecondInstance cuts two founders of three off. An operator shuts the cluster down on one
// of them, and their daemons are restarted later.
func TestHiddenShutdownStartsNoSecondInstance(t *testing.T) {
	o := layout(9)
	o.Founders, o.Contacts, o.Kernel, o.FoundWait = 3, 3, true, 10*time.Second
	s := startGroupWith(t, o)
	few, many := s.hosts[1:3], s.except(s.hosts[1:3]...)
	s.partition(few...)
	s.Run(time.Minute)
	few[0].command(control.OrderShutdown, 0)
	s.Run(time.Minute)
	each(few, (*host).killDaemon)
	each(few, (*host).startDaemon)
	s.Run(time.Minute)
	if few[0].hasValidView() || !many[0].hasValidView() {
		t.Errorf("only the side of the running cluster may have a view:\n%s", s.Describe())
	}
	s.partition()
	s.expectInstanceWithin(RecoveryTime, 1)
}

// TestShutdownClosesInstanceOnlyWithQuorumOrForce shuts down a cluster of seven, some of whose nodes have just lost
// power. The founders may begin the next instance alone only if a quorum has acknowledged the shutdown, or if the
// operator has forced it.
func TestShutdownClosesInstanceOnlyWithQuorumOrForce(t *testing.T) {
	for _, sizes := range [][]int{{7}, {3, 2, 2}} {
		for _, c := range []struct {
			off            int
			forced, closes bool
		}{{3, false, true}, {4, false, false}, {4, true, true}} {
			o := layout(sizes...)
			o.Founders, o.Contacts = 3, 3
			s := startCluster(t, o)
			each(s.ranked[7-c.off:], (*host).powerOff)
			s.ranked[0].daemon.force = c.forced
			s.ranked[0].command(control.OrderShutdown, 0)
			s.Run(time.Second)
			each(s.hosts, (*host).powerOff)
			each(s.ranked[1:3], (*host).powerOn)
			if got := s.Until(RecoveryTime, func() bool { return s.agreed(s.ranked[1:3]) }); got != c.closes {
				t.Errorf("groups %v, %+v: two founders have a view: %v", sizes, c, got)
			}
		}
	}
}

// TestMissedShutdownNamesTheWayOut shuts a cluster down while one founder's daemon is down, and then switches the other
// nodes off. That founder's register survives, so the founders need the old voters. They must say so, and continue once
// an operator has abandoned the instance.
func TestMissedShutdownNamesTheWayOut(t *testing.T) {
	for _, sizes := range [][]int{{7}, {4, 4, 4}} {
		o := layout(sizes...)
		o.Founders, o.Contacts, o.Kernel, o.FoundWait = 3, 3, true, 10*time.Second
		s := startCluster(t, o)
		founders := s.ranked[:3]
		founders[1].killDaemon()
		s.Run(5 * time.Second)
		founders[0].command(control.OrderShutdown, 0)
		s.Run(5 * time.Second)
		each(s.ranked[3:], (*host).powerOff)
		founders[1].startDaemon()
		s.Run(time.Second)
		each(founders, func(h *host) { h.command(control.OrderJoin, 0) })
		s.Run(RecoveryTime)
		if status := founders[0].status(); status.AwaitingCode != awaiting.InstanceNotOver {
			t.Errorf("%v: a founder awaits %s: %s", sizes, status.AwaitingCode, status.Awaiting)
		}
		each([]*host{founders[0], founders[2]}, func(h *host) { h.command(control.OrderAbandon, 1) })
		s.agree(founders, RecoveryTime)
	}
}
