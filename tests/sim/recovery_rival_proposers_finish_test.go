package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// TestRivalProposersWithSlowDisksFinish cuts the link between two founders, of which one proposes restarts and the other
// instances. The compute nodes must keep their votes while the founders write, or each proposal spoils the other (G8).
func TestRivalProposersWithSlowDisksFinish(t *testing.T) {
	for _, write := range []time.Duration{5 * time.Second, 8 * time.Second} {
		t.Run(fmt.Sprint(write), func(t *testing.T) {
			s := startGroupWith(t, defaultTiming(groupWithDisks(8)))
			n := s.hosts
			s.Disk = write
			s.partition(n[4])
			powerCycle(s.except(n[4])...)
			s.runTo("the proposal", func() bool { return dropProposalsTo(n[2]) || len(n[0].record().Votes) > 0 })
			s.until(s.Now+s.Interval, func() bool { return dropProposalsTo(n[2]) })
			s.partition()
			s.cutBoth(n[0], n[1])
			if !s.Until(RecoveryTime+12*write, func() bool { return slices.ContainsFunc(n, (*host).hasValidView) }) {
				t.Errorf("no node has a valid view, and %s has tried instance %d", n[1].name, n[1].record().Tried)
			}
		})
	}
}
