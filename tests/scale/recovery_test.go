package scale

import (
	"testing"
	"time"

	"rollcall/tests/must"
)

// stableWorld returns a running cluster with groups of the given size, with its meter at zero.
func stableWorld(t *testing.T, perGroup int) *World {
	t.Helper()
	w := New(Options{Shape: Shape{*groups, perGroup}, Seed: *seed})
	w.Start()
	must.Do(t, w.failure)
	w.meter.start()
	return w
}

// awaitView returns how long it takes until all hosts publish the complete view.
func awaitView(t *testing.T, w *World, limit time.Duration) time.Duration {
	t.Helper()
	began := w.Now
	if !w.watch.converged && !w.Run(limit, func() bool { return w.watch.converged }) {
		t.Fatalf("no complete view after %v: %v\n%s", limit, w.failure, w.describe())
	}
	t.Logf("%d nodes: complete view after %v; %d nodes sent %d requests outside their group; %d large messages",
		w.Nodes(), w.Now-began, len(w.meter.outsiders), w.meter.outsideRequests, w.meter.large)
	return w.Now - began
}

// TestAllDaemonsRestart checks that members get the view from their own group, about once each, when every daemon
// lacks it (G15).
func TestAllDaemonsRestart(t *testing.T) {
	w := stableWorld(t, 256)
	for i := range w.hosts {
		w.hosts[i].restart()
	}
	awaitView(t, w, 10*time.Second)
	if callers, most := len(w.meter.outsiders), 4*w.Groups; callers > most {
		t.Errorf("%d nodes asked outside their group, want at most %d", callers, most)
	}
	if most := 2 * w.Nodes(); w.meter.large > most {
		t.Errorf("%d large messages were sent, want at most %d", w.meter.large, most)
	}
}

// TestRejoinAfterLongOutage checks that backoff does not delay nodes that were cut off for a minute.
func TestRejoinAfterLongOutage(t *testing.T) {
	w := stableWorld(t, 256)
	var cut []*host
	for i := 100; i < len(w.hosts); i += 64 {
		cut = append(cut, &w.hosts[i])
	}
	for _, h := range cut {
		h.setLoss(1, 1)
	}
	w.Run(time.Minute, nil)
	w.meter.start()
	heal(w, cut)
	awaitView(t, w, 6*time.Second)
}

// TestEveryGroupLosesItsQuorum crashes more than half of each group. This is the one case in which the root hears from
// single nodes, because it must know which survivors to take into each group's next generation.
func TestEveryGroupLosesItsQuorum(t *testing.T) {
	w := stableWorld(t, 64)
	for i := range w.hosts {
		if h := &w.hosts[i]; i%w.PerGroup >= 28 && h.above == nil {
			h.crash()
		}
	}
	awaitView(t, w, 30*time.Second)
}
