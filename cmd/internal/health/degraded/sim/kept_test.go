package sim

import (
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
)

// A fault is repaired while nodes have no view. Ten minutes later they return, and no finding may appear.
func TestRepairedFaultIsNotNamedAfterAbsence(t *testing.T) {
	const absence, runs = 10 * time.Minute, 6
	heads := func(w *world) { w.disconnect(absence, true, w.heads()...) }
	rack := func(w *world) {
		nodes := w.nodes[w.size:][:w.size]
		w.disconnect(absence, false, nodes...)
		w.run(10 * second)
		for _, n := range nodes { // A daemon drops its view after the grace period.
			n.knows = &degraded.Cluster{}
			w.step(n, degraded.Input{Cluster: n.knows})
		}
	}
	link := func(w *world) fault { return drop(0.05, atLink(w.size+1)) }
	uplink := func(*world) fault { return drop(0.05, atUplink(1)) }
	for _, c := range []struct {
		name  string
		fault func(*world) fault
		leave func(*world)
	}{
		{"link, head off", link, heads}, {"uplink, head off", uplink, heads},
		{"link, rack cut off", link, rack}, {"uplink, rack cut off", uplink, rack},
	} {
		t.Run(c.name, func(t *testing.T) {
			for seed := range uint64(runs) {
				w := newWorldWithHeads(racks, 1, seed)
				w.faults = []fault{c.fault(w)}
				w.run(time.Minute)
				start := w.now
				c.leave(w)
				w.faults = nil
				w.run(start + absence - second - w.now)
				clear(w.seen)
				var shown time.Duration
				for range 90 {
					if w.run(second); w.nodes[0].machine != nil && len(w.nodes[0].labels()) > 0 {
						shown += second
					}
				}
				if shown > 0 {
					t.Errorf("D4: seed %d: ten minutes after the repair, the head shows %q for %v", seed, w.wrong(nil), shown)
				}
			}
		})
	}
}
