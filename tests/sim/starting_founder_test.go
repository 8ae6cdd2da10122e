package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
)

// bootstrapWithoutRoster advances time until the first roster is sent. It returns a founder that has voted, and that
// receives no roster of the top level for the given time.
func bootstrapWithoutRoster(t *testing.T, lostFor time.Duration, sizes ...int) (scenario, *host) {
	o := layout(sizes...)
	o.Kernel, o.Founders, o.Contacts = true, 3, 3
	s := newScenario(t, o)
	founder, first := s.ranked[2], time.Duration(0)
	s.afterStep = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		out.Messages = slices.DeleteFunc(out.Messages, func(e control.Envelope) bool {
			if e.Message.Kind != control.MessageRoster || e.Message.Level != s.Top || s.hostOf(e.To) != founder {
				return false
			}
			if first == 0 {
				first = s.Now
			}
			return s.Now <= first+lostFor
		})
	}
	each(s.hosts, (*host).powerOn)
	s.until(time.Minute, func() bool { return first != 0 })
	return s, founder
}

// TestStartingFounderGetsItsSeat lets a founder miss the first roster in a cluster of several groups. It must get its
// seat soon, so that the cluster survives the crash of another founder.
func TestStartingFounderGetsItsSeat(t *testing.T) {
	for _, reboot := range []bool{false, true} {
		t.Run(fmt.Sprint("reboot ", reboot), func(t *testing.T) {
			s, founder := bootstrapWithoutRoster(t, time.Second, 2, 1)
			if reboot {
				founder.powerOff()
				founder.powerOn()
			}
			s.Run(8 * time.Second)
			if founder.kernel.Registers[control.SeatAt(1)].State != control.RegisterMember {
				t.Error("the founder has no seat after 8 s")
			}
			if took, _ := s.crash(time.Minute, s.ranked[1]); took > 15 {
				t.Errorf("the removal of another founder took %.1f intervals", took)
			}
		})
	}
}

// TestBusyLeaderWaitsForStartingFounder starves the leader's daemon briefly in a later view, while a healthy founder
// still waits for the first roster.
func TestBusyLeaderWaitsForStartingFounder(t *testing.T) {
	for _, sizes := range [][]int{{6}, {2, 2, 2}} {
		for _, busy := range []float64{0, 3, 8} {
			t.Run(fmt.Sprint(sizes, busy), func(t *testing.T) {
				s, _ := bootstrapWithoutRoster(t, 6*time.Second, sizes...)
				s.Run(4 * time.Second)
				root, removals := s.root(), s.removals()
				root.starve(s.intervals(busy))
				s.Run(10 * time.Second)
				if s.root() != root || len(removals()) > 0 {
					t.Errorf("the leader was %s and is %s, after %d removals", root.name, s.root().name, len(removals()))
				}
			})
		}
	}
}
