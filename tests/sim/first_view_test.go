package sim

import (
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
