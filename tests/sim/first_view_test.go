package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control"
)

// awaitFirstRoster advances time until the second and third founder have taken their slots, but know no view yet.
func (s scenario) awaitFirstRoster() {
	joining := func(h *host) bool { return h.kernel.Registers[control.SeatAt(s.Top)].State == control.RegisterJoining }
	s.until(s.Now+time.Minute, func() bool { return joining(s.ranked[1]) && joining(s.ranked[2]) })
}

// TestInstanceBeginsAlthoughItsProposerDies crashes the proposer of an instance just after it has sent the first
// roster. The other two founders are a majority, so they must start the cluster without it.
func TestInstanceBeginsAlthoughItsProposerDies(t *testing.T) {
	for name, afterPowerFailure := range map[string]bool{"first bootstrap": false, "after a power failure": true} {
		t.Run(name, func(t *testing.T) {
			o := defaults(1)
			o.Kernel, o.FoundWait = true, 10*time.Second
			o.setTiming(100*time.Millisecond, 5*time.Millisecond)
			s := newScenario(t, o)
			each(s.hosts, (*host).powerOn)
			if afterPowerFailure {
				s.agree(s.hosts, time.Minute)
				s.Run(5 * time.Second)
				each(s.hosts, (*host).powerOff)
				each(s.hosts, (*host).powerOn)
			}
			s.awaitFirstRoster()
			s.ranked[0].powerOff()
			s.agree(s.except(s.ranked[0]), 5*time.Minute)
		})
	}
}

// TestFirstViewSurvivesLongStall stalls the whole network for 15 s just after the first roster has arrived. No register
// is lost, so the cluster must not need three times FoundWait to start.
func TestFirstViewSurvivesLongStall(t *testing.T) {
	o := defaults(1)
	o.Kernel, o.FoundWait = true, 10*time.Second
	o.setTiming(100*time.Millisecond, 5*time.Millisecond)
	s := newScenario(t, o)
	each(s.hosts, (*host).powerOn)
	s.awaitFirstRoster()
	each(s.hosts, func(h *host) { s.isolate(h.id, true) })
	s.Run(15 * time.Second)
	s.partition()
	s.agree(s.hosts, o.FoundWait)
}

// TestGroupFormsAlthoughItsDaemonRestarts restarts the daemon of a host after it has proposed the first view of its
// group, and before it knows the decision. The group must be formed again, also if that host is the root.
func TestGroupFormsAlthoughItsDaemonRestarts(t *testing.T) {
	for i := range 3 {
		o := multiGroup(3, 1)
		o.Kernel = true
		s := newScenario(t, o)
		each(s.hosts, (*host).powerOn)
		h := s.hosts[i]
		joining := func() bool { return h.kernel.Registers[control.SeatAt(0)].State == control.RegisterJoining }
		if s.until(s.Now+time.Minute, joining); !joining() {
			t.Fatalf("%s never began to form its group", h.name)
		}
		h.killDaemon()
		h.startDaemon()
		s.agree(s.hosts, time.Minute)
	}
}

// TestRecoveryIfProposerDiesAfterFirstRoster cuts the proposer's power when the other founders have taken their slots,
// at the first boot and after a shutdown. They are a majority, so they must start the cluster in time.
func TestRecoveryIfProposerDiesAfterFirstRoster(t *testing.T) {
	for _, sizes := range [][]int{{7}, {3, 3, 3}} {
		for _, shutdown := range []bool{false, true} {
			t.Run(fmt.Sprint(sizes, " shutdown ", shutdown), func(t *testing.T) {
				o := layout(sizes...)
				o.Founders, o.Contacts, o.Kernel, o.FoundWait, o.Disk = 3, 3, true, 10*time.Second, 20*time.Millisecond
				s := newScenario(t, o)
				each(s.hosts, (*host).powerOn)
				if shutdown {
					s.agree(s.hosts, time.Minute)
					s.Run(5 * time.Second)
					s.ranked[1].command(control.OrderShutdown, 0)
					s.Run(3 * time.Second)
					s.rejoinAll()
				}
				s.awaitFirstRoster()
				s.ranked[0].powerOff()
				s.agree(s.except(s.ranked[0]), RecoveryTime)
			})
		}
	}
}
