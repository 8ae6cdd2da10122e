package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// TestLateFirstViewRestoresNoDeadRail delays the quorum of a first view while one member replies on only one of its two
// rails. The leader must not report that the other rail works again when it decides the view.
func TestLateFirstViewRestoresNoDeadRail(t *testing.T) {
	for delay := 3 * time.Second; delay < 4*time.Second; delay += 100 * time.Millisecond {
		o := defaults(1)
		o.Founders, o.Contacts, o.Rails = 5, 5, 2
		o.Kernel, o.FoundWait = true, 10*time.Second
		o.setTiming(100*time.Millisecond, 5*time.Millisecond)
		s := newScenario(t, o)
		lost := false
		s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
			for _, e := range out.Events {
				lost = lost || h == s.ranked[0] && e.Kind == control.EventRailLost
				if e.Kind == control.EventRailBack {
					t.Errorf("delay %v: %s reports that the dead rail %d of %v works again", delay, h.name, e.Rail, e.Nodes)
				}
			}
		}
		s.cutRail(1, s.ranked[1], true)
		each(s.hosts, (*host).powerOn)
		s.awaitFirstRoster()
		late := s.ranked[2:]
		each(late, func(h *host) { s.cut(h.id, s.ranked[0].id, true) })
		s.Run(delay)
		if s.ledger.head != nil && s.agreed(s.hosts) {
			t.Fatal("invalid test setup: the first view was not delayed")
		}
		each(late, func(h *host) { s.cut(h.id, s.ranked[0].id, false) })
		s.agree(s.hosts, time.Minute)
		if s.Run(3 * time.Second); !lost {
			t.Errorf("delay %v: the leader never reports the dead rail", delay)
		}
	}
}
