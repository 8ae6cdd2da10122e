package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view"
)

// briefly returns a random duration that is shorter than the grace period. Half of the values are close to it.
func (w *world) briefly() time.Duration {
	if w.random.IntN(2) == 0 {
		return view.DefaultGracePeriod - w.between(time.Millisecond, 300*time.Millisecond)
	}
	return w.between(10*time.Millisecond, view.DefaultGracePeriod)
}

func (w *world) anyOne() *node { return w.oneOfFirst(len(w.nodes)) }

// oneOfFirst selects one of the first count hosts that exist.
func (w *world) oneOfFirst(count int) *node {
	hosts := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n.isSpare })
	return hosts[w.random.IntN(min(count, len(hosts)))]
}

// anyPart selects a link, a switch, an uplink or the whole fabric.
func (w *world) anyPart() where {
	n := w.anyOne()
	return []where{atLink(n.index), leaving(n.index), atSwitch(n.Group), atUplink(n.Group), everywhere}[w.random.IntN(5)]
}

// disturbance starts an event that must cause no finding, and returns its duration.
type disturbance func(w *world) time.Duration

func (w *world) temporarily(f fault) time.Duration {
	d := w.briefly()
	w.faults = []fault{f}
	w.after(d, func() { w.faults = nil })
	return d
}

// stall drops all packets at some part, while the protocol removes no node.
func stall(w *world) time.Duration { return w.temporarily(drop(1, w.anyPart())) }

// congestion drops from 1% to 50% of the packets at some part.
func congestion(w *world) time.Duration {
	return w.temporarily(drop([]float64{0.01, 0.05, 0.2, 0.5}[w.random.IntN(4)], w.anyPart()))
}

// removal stalls one of the first three nodes, which include the root, so that the same nodes are removed repeatedly.
func removal(w *world) time.Duration {
	d := w.briefly()
	w.disconnect(d, false, w.oneOfFirst(3))
	return d
}

// restart restarts a daemon while its kernel keeps answering.
func restart(w *world) time.Duration {
	n, d := w.anyOne(), w.briefly()
	n.machine = nil
	w.after(d, func() { w.start(n, true) })
	return d
}

// busyCPU keeps a daemon from running, during another disturbance.
func busyCPU(w *world) time.Duration {
	w.anyOne().paused = w.now + w.between(0, 20*second)
	return congestion(w)
}

// crash reboots a node that has had at most one crash.
func crash(w *world) time.Duration {
	n, d := w.anyOne(), w.between(second, 40*second)
	if n.crashes == 2 {
		return 0
	}
	n.crashes++
	w.disconnect(d, true, n)
	return d
}

var disturbances = []disturbance{stall, congestion, removal, restart, busyCPU, crash}

// pauseMin is the shortest pause that always separates two disturbances: a window and two ticks.
const pauseMin = 2200 * time.Millisecond

// TestDisturbancesCauseNoFinding runs disturbances one after another, on a network with up to 0.05% of background loss
// in each direction. The long run covers more than 10,000 node-hours.
func TestDisturbancesCauseNoFinding(t *testing.T) {
	must.Suite(t, "long")
	type run struct {
		shape
		seeds  uint64
		length time.Duration
	}
	runs := []run{{racks, 3, 20 * time.Minute}, {tiny, 6, time.Hour}}
	if *long {
		runs = []run{{tiny, 100, time.Hour}, {racks, 60, time.Hour}, {shape{1, 32, 2}, 15, time.Hour}, {large, 33, time.Hour}}
	}
	var total time.Duration
	events := 0
	for _, r := range runs {
		for seed := range r.seeds {
			t.Run(fmt.Sprintf("%v/%d", r.shape, seed), func(t *testing.T) {
				w := newWorld(r.shape, seed)
				w.noise = []float64{5e-4, 5e-5, 0}[seed%3]
				w.every(func() time.Duration {
					events++
					pause := w.between(pauseMin, []time.Duration{3 * second, time.Minute}[w.random.IntN(2)])
					return disturbances[w.random.IntN(len(disturbances))](w) + pause
				})
				w.run(r.length)
				total += r.length * time.Duration(len(w.nodes))
				if wrong := w.wrong(nil); wrong != nil {
					t.Errorf("D3: wrong findings %q", wrong)
				}
			})
		}
	}
	t.Logf("%.0f node-hours with %d disturbances", total.Hours(), events)
}

// TestRepeatedStallsCauseNoFinding repeats the same stall or burst at one link, which is the closest case to a fault.
func TestRepeatedStallsCauseNoFinding(t *testing.T) {
	for name, f := range map[string]fault{
		"9.9 s in each 12.2 s":    periodic(9900*time.Millisecond, 12200*time.Millisecond, drop(1, atLink(2))),
		"9.9 s in each 31 s":      periodic(9900*time.Millisecond, 31*second, drop(1, atLink(2))),
		"30% for 1 s in each 5 s": periodic(second, 5300*time.Millisecond, drop(0.3, atLink(2))),
		"9.9 s on a noisy link": func(w *world, p packet) float64 {
			return max(periodic(9900*time.Millisecond, 31*second, drop(0.3, atLink(2)))(w, p), drop(0.0005, atLink(2))(w, p))
		},
	} {
		w := newWorld(small, 1)
		w.faults = []fault{f}
		w.run(10 * time.Minute)
		if wrong := w.wrong(nil); wrong != nil {
			t.Errorf("%s: D3: wrong findings %q", name, wrong)
		}
	}
}

// TestLightLossEverywhereBlamesNoNode lets every path lose about as much as the smallest fault, so that the loss to a
// control often pauses by chance.
func TestLightLossEverywhereBlamesNoNode(t *testing.T) {
	for seed := range uint64(3) {
		w := newWorld(racks, seed)
		w.noise = 0.0022
		w.run(10 * time.Minute)
		for l, f := range w.seen {
			if f.Nodes != nil {
				t.Errorf("seed %d: D2: wrong finding %q", seed, l)
			}
		}
	}
}

// TestPausedDaemonsJoinNoStalls lets all daemons run only during the stalls, so that they never see a pause.
func TestPausedDaemonsJoinNoStalls(t *testing.T) {
	w := newWorld(small, 1)
	w.faults = []fault{periodic(8*second, 12*second, drop(1, atLink(2)))}
	w.run(12*second - w.now%(12*second) + 8*second)
	w.every(func() time.Duration {
		for _, n := range w.nodes {
			n.paused = w.now + 4*second
		}
		return 12 * second
	})
	w.run(3 * time.Minute)
	if wrong := w.wrong(nil); wrong != nil {
		t.Errorf("D3: wrong findings %q", wrong)
	}
}

// TestUnlistedNodesAreSkipped lets half of each group answer no ping and no message, as their leaders report.
func TestUnlistedNodesAreSkipped(t *testing.T) {
	w := newWorld(shape{3, 8, 1}, 1)
	for _, n := range w.nodes {
		if n.Slot%2 == 1 {
			n.unlisted, n.machine = true, nil
		}
	}
	w.run(time.Minute)
	w.faults = []fault{drop(0.05, atLink(2, 3))}
	w.expect(t, "D1", time.Minute, "node n2 loss")
}

// expect runs until all nodes show the findings. No node may have shown any other finding.
func (w *world) expect(t *testing.T, guarantee string, within time.Duration, want ...string) time.Duration {
	t.Helper()
	slices.Sort(want)
	took, ok := w.until(within, func() bool { return w.shows(want, anyNode) })
	if !ok {
		t.Fatalf("%s: after %s the root shows %q, and not all nodes show %q", guarantee, within, w.byName[w.cluster.Root].labels(), want)
	}
	if wrong := w.wrong(want); wrong != nil {
		t.Fatalf("D2: wrong findings %q", wrong)
	}
	clear(w.seen)
	return took
}
