package sim

import (
	"testing"
	"time"

	"rollcall/cmd/internal/health/degraded"
)

// startStrayTrial loses one ping from n1 to n2, and runs until the trial that follows has lasted for a time.
func startStrayTrial(seed uint64, age time.Duration) *world {
	w, lostAt := newWorld(racks, seed), time.Duration(0)
	w.noise = 0
	w.run(10 * second) // The trials of earlier losses end.
	w.faults = []fault{func(w *world, p packet) float64 {
		if lostAt != 0 || p.from.index != 1 || p.to.index != 2 {
			return 0
		}
		lostAt = w.now
		return 1
	}}
	w.run(degraded.ScreenInterval)
	w.run(lostAt + degraded.ScreenInterval + age - w.now)
	return w
}

func TestStrayLossBeforeFaultDistortsNoSymptom(t *testing.T) {
	w := startStrayTrial(1, 1200*time.Millisecond)
	w.faults = []fault{cutNodes(1, 2)}
	w.expect(t, "D1", 30*second, "path n1 n2 unreachable")
}

// The trial ends before a screen of its node can show that the loss has spread, which alone would blame the node in a
// quarter of the runs. Pings only sample the loss, so a few runs still do.
func TestStrayLossBeforeSpreadingLossBlamesNoNode(t *testing.T) {
	const runs = 100
	wrong := 0
	for seed := range uint64(runs) {
		w := startStrayTrial(seed, time.Duration(seed)*2*second/runs)
		w.faults = []fault{drop(0.05, atLink(2))}
		w.run(9 * second)
		w.faults = []fault{drop(0.05, everywhere)}
		if w.run(12 * second); w.wrong([]string{"fabric loss"}) != nil {
			wrong++
		}
	}
	if t.Log(wrong); wrong > runs/10 {
		t.Errorf("D2: %d of %d runs blamed a wrong part", wrong, runs)
	}
}
