package e2e

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/load"
	"rollcall/tests/must"
)

// TestSimulatedLoad loads real daemons with simulated nodes that cannot reach each other, so that every one of them
// asks the founders. "make load" runs the full sizes and checks the times.
func TestSimulatedLoad(t *testing.T) {
	must.Suite(t, "stress")
	must.Need(t, "needs root and the lab", setupErr)
	program := filepath.Join(t.TempDir(), "rollcall-lab")
	must.Do(t, cluster.Compile(program, "rollcall/tests/lab/rollcall-lab"))
	options := func(pause time.Duration) load.Options {
		return load.Options{Lab: labtest.NewName(), Daemon: labtest.Command("rollcalld"), Program: program, Isolated: true, Pause: pause}
	}

	t.Run("founders start behind waiting nodes", func(t *testing.T) {
		const nodes = 1100
		r, err := load.ColdStart(t.Context(), options(5*time.Second), nodes)
		must.Do(t, err)
		t.Logf("%+v", r)
		if r.Requests < nodes || r.Traffic.Answers == 0 {
			t.Errorf("the busiest founder got %d requests, and %d were answered: there was no load", r.Requests, r.Traffic.Answers)
		}
	})
	t.Run("a node rejoins next to unreachable nodes", func(t *testing.T) {
		const nodes = 600
		r, err := load.Rejoin(t.Context(), options(time.Second), nodes)
		must.Do(t, err)
		t.Logf("%+v", r)
		if r.Requests < nodes || r.Traffic.Answers == 0 {
			t.Errorf("the busiest founder got %d requests, and %d were answered: there was no load", r.Requests, r.Traffic.Answers)
		}
		// Use the fastest time, so that a busy host does not matter.
		if fastest := slices.Min(r.Took); fastest > 15*time.Second {
			t.Errorf("rejoining took at least %v", fastest)
		}
	})
}
