package e2e

import (
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// TestRestartAfterPermanentQuorumLoss follows the procedure "Restart a cluster of one group" in
// docs/troubleshoot.md. The founders survive with their registers, but a majority of the nodes never returns.
func TestRestartAfterPermanentQuorumLoss(t *testing.T) {
	t.Parallel()
	r := startCluster(t, cluster.Options{Nodes: 7, Interval: 50 * time.Millisecond})
	r.waitForAnchor(r.first)
	survivors := r.Names()[:3]
	r.must(r.Kill(r.without(survivors...)...))
	r.eventually(r.named("n01"), "n01 reports the lost quorum", func(d *publish.StatusDocument) bool { return d.AwaitingCode == "quorum" })

	r.run(0, "n01", "shutdown")
	for _, name := range survivors {
		r.eventually(r.named(name), name+" has left the instance", func(d *publish.StatusDocument) bool { return d.AwaitingCode == "join" })
		r.run(0, name, "join")
	}
	if d := r.agreed(survivors...); d.Instance != r.first.Instance+1 {
		t.Errorf("the survivors agreed in instance %d, want %d", d.Instance, r.first.Instance+1)
	}
}
