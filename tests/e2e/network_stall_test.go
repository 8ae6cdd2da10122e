package e2e

import (
	"maps"
	"testing"
	"time"

	"rollcall/dataplane/plane"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
)

// TestNetworkStallRemovesNoRack stalls the whole network of three racks for longer than a deposed leader keeps the slot
// of its group. No quorum exists during the stall, so no node may be removed during it or after it (G12).
func TestNetworkStallRemovesNoRack(t *testing.T) {
	t.Parallel()
	retryOnStall(testNetworkStallRemovesNoRack)(t)
}

func testNetworkStallRemovesNoRack(t T) {
	const (
		stall = 4 * time.Second
		// The root keeps a group without a leader for 10 s, so a wrong removal can come that late.
		aftermath = 12 * time.Second
	)
	r := startCluster(t, cluster.Options{Groups: 3, PerGroup: 3, Interval: 100 * time.Millisecond})
	r.waitForSeats()
	before, began := incarnations(r.agreed(r.Names()...)), plane.Now()

	// The first stall moves the leadership to high slots. Those win the elections after the second stall again.
	for _, length := range []time.Duration{time.Second, stall} {
		r.must(r.Cut(netlab.Closed, r.Names()...))
		r.until("the views are invalid", r.Names(), func(s cluster.NodeState) bool { return s.View != nil && !s.View.Valid })
		time.Sleep(length)
		r.must(r.Heal(r.Names()...))
		r.agreed(r.Names()...)
	}
	time.Sleep(aftermath)

	if after := incarnations(r.agreed(r.Names()...)); !maps.Equal(before, after) {
		t.Errorf("the incarnations changed from %v to %v", before, after)
	}
	r.checkNoRemovals(began)
}
