package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// TestStallCheckerCountsViewOnlySinceItsAcceptance checks that a view under vote is no evidence for the time before a
// reachable member accepted it.
func TestStallCheckerCountsViewOnlySinceItsAcceptance(t *testing.T) {
	s := startCluster(t, layout(3, 3, 3))
	of := groupKey{1, 0, 2}
	members := s.ledger.electorateOf(of).hosts
	sides := make([]int, len(s.hosts))
	sides[members[0].id] = members[0].id
	s.reach.periods = []period{{from: s.Now - time.Second, side: sides}, {from: s.Now - s.Interval, side: make([]int, len(s.hosts))}}
	group := s.ledger.removableGroup(s.ledger.electorateOf(groupKey{1, 1, 0}), of)
	if s.reach.whyKeep(s.World, group) == "" {
		t.Fatal("invalid test setup: the group had no quorum")
	}
	accepted := &members[1].reg.Accepted
	accepted.Seq, accepted.New = accepted.Seq+1, control.Of(0, 1)
	if s.reach.whyKeep(s.World, group) == "" {
		t.Error("a view that was accepted after the stall justifies the removal of a group that always had a quorum")
	}
}
