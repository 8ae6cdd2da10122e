package e2e

import (
	"flag"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

var largestGroup = flag.Int("largest-group", 256, "the `number` of daemons in TestLargestGroup")

// TestLargestGroup starts all daemons of one full group, then crashes a member and the leader. It occupies two CPUs for
// about two minutes, so CI does not run it.
func TestLargestGroup(t *testing.T) {
	must.Suite(t, "256")
	r := build(t, cluster.Options{Nodes: *largestGroup, Interval: 100 * time.Millisecond, Attach: "tc"})
	began := time.Now()
	founders, others := r.Names()[:3], r.Names()[3:]
	r.must(r.Start(others...))
	r.must(r.WaitForAPI(r.waitContext(), others...))
	r.must(r.Start(founders...)) // Start them last, so that all other nodes ask to join at the same time.
	started := time.Now()
	r.first = r.agreed(r.Names()...)
	t.Logf("%d daemons started in %v and agreed on epoch %d %v later", *largestGroup, started.Sub(began), r.first.Epoch, time.Since(started))
	r.waitForAnchor(r.first)

	var crashed []string
	for _, victim := range []string{r.members(1)[0], r.first.Leader} {
		before := incarnations(r.agreed(r.without(crashed...)...))
		crashed, began = append(crashed, victim), time.Now()
		_, err := r.Crash(victim)
		r.must(err)
		after := r.agreed(r.without(crashed...)...)
		t.Logf("all daemons reported the view without %s after %v", victim, time.Since(began))
		for name, incarnation := range incarnations(after) {
			if incarnation != before[name] {
				t.Errorf("%s was removed when %s crashed", name, victim)
			}
		}
	}
	r.reboot(crashed...)
}
