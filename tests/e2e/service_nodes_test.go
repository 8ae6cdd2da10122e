package e2e

import (
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
)

// TestHeadNodeOutlastsComputeNodes switches all running compute nodes off without a shutdown, as Slurm's power saving
// may. The head node, which is the only founder, must keep its view and admit a node with another name.
func TestHeadNodeOutlastsComputeNodes(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 6, Interval: 200 * time.Millisecond, Extra: `seats = "founders"`})
	for _, n := range r.Nodes() {
		r.rewrite(n, `^founders .*`, `founders = "n01"`)
		r.rewrite(n, `^contacts .*`, "")
		r.rewrite(n, `^nodes .*`, "nodes = \"n01\"\n\n[[group]]\nid = 1\nnodes = \"n[02-06]\"")
	}
	running := r.without("n06")
	r.must(r.Start(running...))
	first := r.agreed(running...)
	r.run(0, "n01", "expect", "down", "n[02-05]", "--for", "1h", "--reason", "power saving")
	r.must(r.Kill(running[1:]...))
	r.agreed("n01")
	r.must(r.Start("n06"))
	last := r.agreed("n01", "n06")
	if last.Instance != first.Instance || incarnations(last)["n01"] != incarnations(first)["n01"] {
		t.Errorf("the head node has lost its membership: first %+v, then %+v", first, last)
	}
	if awaiting := r.status("n01").Awaiting; awaiting != "" {
		t.Errorf("the head node awaits %s", awaiting)
	}
}
