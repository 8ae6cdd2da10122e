package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control"
)

// TestGroupThatLeavesAsAWholeIsRemovedPromptly lets all nodes of a group leave at about the same time. Their hosts
// keep answering TCP probes, but the root must not wait for them to elect a leader.
func TestGroupThatLeavesAsAWholeIsRemovedPromptly(t *testing.T) {
	for _, size := range []int{2, 4} {
		for _, gap := range []time.Duration{0, 20 * time.Millisecond} {
			t.Run(fmt.Sprint(size, " nodes ", gap, " apart"), func(t *testing.T) {
				o := multiGroup(4, size)
				o.Kernel = true
				s := startCluster(t, o)
				group := s.hostsIn(3)
				rest, began := s.except(group...), s.Now
				leavers, w := leaversFor(group...), s.watchLeavers()
				for _, h := range group {
					h.command(control.OrderLeave, 0)
					s.Run(gap)
				}
				s.within(time.Minute, func() bool { return allShowSize(rest, len(rest)) })
				w.expectKnown(rest, leavers)
				if took := s.Now - began; took > 4*time.Second {
					t.Errorf("the group was out of the view after %v, want at most 4s", took)
				}
			})
		}
	}
}
