package sim

import (
	"testing"
	"time"
)

// TestTwoLossyUplinksAreNamed lets the uplinks of two groups lose 5% simultaneously. Pings sample the loss, so a few runs
// may be late.
func TestTwoLossyUplinksAreNamed(t *testing.T) {
	const runs = 40
	want := []string{"uplink g1 loss", "uplink g2 loss"}
	for _, c := range []struct {
		in      shape
		within  time.Duration
		lateMax int
	}{{racks, 30 * second, runs / 20}, {shape{4, 16, 1}, time.Minute, runs / 20}} {
		late, wrong := 0, 0
		for seed := range uint64(runs) {
			w := newWorld(c.in, seed)
			w.run(w.between(0, 5*second))
			w.faults = []fault{drop(0.05, atUplink(1)), drop(0.05, atUplink(2))}
			if _, ok := w.until(c.within, func() bool { return w.shows(want, anyNode) }); !ok {
				late++
			}
			if w.wrong(want) != nil {
				wrong++
			}
		}
		t.Logf("%v: %d of %d runs were late, and %d blamed a wrong part", c.in, late, runs, wrong)
		if late > c.lateMax {
			t.Errorf("%v: D1: %d runs took longer than %s, want at most %d", c.in, late, c.within, c.lateMax)
		}
	}
}

// The first node of a rack has no neighbors with which a trial could compare it.
func TestLossyUplinkOfFormingGroupBlamesNoNode(t *testing.T) {
	w := newWorld(racks, 1)
	w.disconnect(15*second, false, w.nodes[3*w.size+1:]...)
	w.run(second)
	w.faults = []fault{drop(0.2, atUplink(3))}
	w.expect(t, "D1", time.Minute, "uplink g3 loss")
}
