package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"rollcall/tests/must"
)

// TestWaitingNodesFindFewMembersInTime connects many waiting nodes without disks to a cluster whose founders are off.
// Four of its seven voters still run (G8).
func TestWaitingNodesFindFewMembersInTime(t *testing.T) {
	must.Suite(t, "long")
	for name, c := range map[string]struct {
		sizes     []int
		on, seeds int
	}{
		"groups":                 {[]int{7, 124, 124}, 255, 8},
		"relays":                 {[]int{7, 128, 128}, 263, 8},
		"relays, one group off":  {[]int{7, 128, 128}, 135, 8},
		"groups with 40% off":    {[]int{7, 124, 124}, 157, 3},
		"one group with 60% off": {[]int{240}, 100, 3},
	} {
		for seed := 1; seed <= c.seeds; seed++ {
			t.Run(fmt.Sprint(name, ", seed ", seed), func(t *testing.T) {
				o := defaultTiming(withThreeFounders(c.sizes...))
				o.Seed, o.Aliases, o.Relays = uint64(seed), NameAliases, strings.HasPrefix(name, "relays")
				s := newScenario(t, o)
				s.waitBehindPartition(s.hosts[:7], s.hosts[7:c.on])
				s.partition()
				began := s.Now
				s.agree(s.hosts[3:c.on], RecoveryTime)
				t.Logf("all nodes joined after %v", s.Now-began)
			})
		}
	}
}

// waitBehindPartition starts a cluster of the running hosts, and switches its three founders off. It then boots the
// waiting hosts, which cannot reach that cluster.
func (s scenario) waitBehindPartition(running, waiting []*host) {
	s.nameFounders(running[:3]...)
	each(s.hosts, func(h *host) { h.oldFile = nil })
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
}
