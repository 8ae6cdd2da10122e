package sim

import (
	"testing"
	"time"
)

// TestBurstsHideNoLossyLink adds short bursts of congestion, which are no fault (D3), to steady loss at one link.
// The bursts may delay the finding, but only by a few trials. The guarantees list that limit.
func TestBurstsHideNoLossyLink(t *testing.T) {
	for seed := range uint64(10) {
		w := newWorld(racks, seed)
		congestion := drop(0.1, everywhere)
		w.faults = []fault{drop(0.05, atLink(6)), func(w *world, p packet) float64 {
			if w.now%(8*second) >= 4*second {
				return 0
			}
			return congestion(w, p)
		}}
		took, ok := w.until(3*time.Minute, func() bool { return w.shows([]string{"node n6 loss"}, anyNode) })
		if !ok || took > time.Minute {
			t.Errorf("D1: seed %d: after %v, n0 shows %q", seed, took, w.nodes[0].labels())
		}
	}
}

// TestNewRootRepeatsWithdrawal loses the first two messages in which a new root withdraws its predecessor's finding.
func TestNewRootRepeatsWithdrawal(t *testing.T) {
	w := newWorld(racks, 1)
	w.failChecks(w.nodes[6], "disk")
	w.expect(t, "D1", 2*second, "node n6 check_hung")
	w.disconnect(time.Hour, true, w.nodes[0])
	w.failChecks(w.nodes[6])
	w.run(7 * second)
	w.rpcLoss = 1
	w.run(13 * second)
	w.rpcLoss = 0
	if took, _ := w.until(2*time.Minute, func() bool { return w.shows(nil, anyNode) }); took > 40*second {
		t.Errorf("D4: the finding cleared %v after the repair", took+20*second)
	}
}
