package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/tests/must"
)

// TestWaitingNodesFindFewMembersInTime connects many waiting nodes without disks to a cluster whose founders are off.
// Four of its seven voters still run, and no other host is off (G8).
func TestWaitingNodesFindFewMembersInTime(t *testing.T) {
	must.NeedTime(t)
	for name, sizes := range map[string][]int{"groups": {7, 124, 124}, "relays": {7, 128, 128}} {
		for seed := uint64(1); seed <= 8; seed++ {
			t.Run(fmt.Sprint(name, seed), func(t *testing.T) {
				o := defaultTiming(withThreeFounders(sizes...))
				o.Seed, o.Aliases, o.Relays = seed, NameAliases, name == "relays"
				s := newScenario(t, o)
				s.nameFounders(s.hosts[:3]...)
				each(s.hosts, func(h *host) { h.oldFile = nil })
				running, waiting := s.hosts[:7], s.hosts[7:]
				each(running, (*host).powerOn)
				s.agree(running, time.Minute)
				for i, h := range running[:3] {
					s.Run(10 * time.Second)
					h.powerOff()
					s.agree(running[i+1:], time.Minute)
				}
				s.partition(waiting...)
				each(waiting, (*host).powerOn)
				s.Run(8 * time.Second)
				s.partition()
				began := s.Now
				s.agree(s.hosts[3:], 3*time.Minute)
				if t.Logf("all nodes joined after %v", s.Now-began); s.Now-began > RecoveryTime {
					t.Errorf("want at most %v", RecoveryTime)
				}
			})
		}
	}
}
