package e2e

import (
	"strings"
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

	r.run(1, "n01", "shutdown")
	r.run(0, "n01", "shutdown", "--confirm", r.status("n01").Cluster)
	for _, name := range survivors {
		r.eventually(r.named(name), name+" has left the instance", func(d *publish.StatusDocument) bool { return d.AwaitingCode == "join" })
		r.run(0, name, "join")
	}
	if d := r.agreed(survivors...); d.Instance <= r.first.Instance {
		t.Errorf("the survivors agreed in instance %d, want more than %d", d.Instance, r.first.Instance)
	}
}

// TestRecoveryWithNewAddresses cuts the power of all nodes. Those that are no founders return with new addresses, as
// from DHCP. The founders need their votes, but have recorded only their old addresses.
func TestRecoveryWithNewAddresses(t *testing.T) {
	t.Parallel()
	r := startWithoutAddresses(t, cluster.Options{Nodes: 7, Interval: 50 * time.Millisecond})
	r.waitForAnchor(r.first)
	founders, others := r.Names()[:3], r.Names()[3:]
	r.must(r.Kill(r.Names()...))
	r.must(r.Boot(others...))
	for _, name := range others {
		r.status(name) // The daemon must have started.
		old := r.named(name).IPv4.String()
		r.ip(name, "address", "del", old+"/16", "dev", "eth0")
		r.ip(name, "address", "add", strings.Replace(old, "10.77.0.", "10.77.9.", 1)+"/16", "dev", "eth0")
	}
	r.must(r.Restart(others...))
	r.must(r.Boot(founders...))
	if d := r.agreed(r.Names()...); d.Instance <= r.first.Instance {
		t.Errorf("the nodes agreed in instance %d, want more than %d", d.Instance, r.first.Instance)
	}
}
