package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

func stateOf(n *cluster.Node) string { return filepath.Join(n.Dir, "state") }

// waitForFounders waits until the named nodes all show one identity and the given founders, and returns that identity.
func (r *rig) waitForFounders(founders string, names ...string) (identity string) {
	r.Helper()
	for _, name := range names {
		r.eventually(r.named(name), name+" knows the founders "+founders, func(d *publish.StatusDocument) bool {
			return strings.Join(d.Founders, ",") == founders && len(d.NextFounders) == 0
		})
		own := r.status(name).Identity
		if own == "" || identity != "" && own != identity {
			r.Fatalf("%s has the identity %q, and the nodes before it have %q", name, own, identity)
		}
		identity = own
	}
	return identity
}

// TestGoingToSeveralGroupsKeepsTheCluster shuts a cluster down, and divides it into groups with two new founders. The
// old founders restart only after the new ones have begun to wait for them.
func TestGoingToSeveralGroupsKeepsTheCluster(t *testing.T) {
	retryOnStall(func(t T) {
		t.Parallel()
		r := startCluster(t, cluster.Options{Nodes: 7, Interval: 2 * defaultInterval, FoundWait: 3 * time.Second})
		r.waitForAnchor(r.first)
		identity := r.waitForFounders("n01,n02,n03", r.Names()...)
		r.run(0, "n01", "shutdown")
		for _, n := range r.Nodes() {
			r.eventually(n, n.Name+" has left", func(d *publish.StatusDocument) bool { return d.Role == "left" })
		}
		r.configure(`^contacts.*`, "")
		r.configure(`^founders.*`, `founders = "n01,n04,n06"`)
		r.configure(`^\[\[group\]\](?s).*`,
			"[[group]]\nid = 0\nnodes = \"n[01-03]\"\n[[group]]\nid = 1\nnodes = \"n[04-05]\"\n[[group]]\nid = 2\nnodes = \"n[06-07]\"\n")
		r.must(r.Terminate(syscall.SIGTERM, "n01", "n02", "n03"))
		r.must(r.Restart("n04", "n05", "n06", "n07"))
		r.eventually(r.named("n04"), "the new founders wait for the old ones", func(d *publish.StatusDocument) bool {
			return d.AwaitingCode == "instance_not_over" && strings.Contains(d.Awaiting, "n[01-03]")
		})
		r.must(r.Start("n02", "n03"))
		r.agreed(r.without("n01")...)
		r.must(r.Start("n01"))
		if d := r.agreed(r.Names()...); d.Instance <= r.first.Instance || r.waitForFounders("n01,n04,n06", r.Names()...) != identity {
			t.Errorf("instance %d of %s was followed by %d of %s", r.first.Instance, identity, d.Instance, r.status("n01").Identity)
		}
	})(t)
}

// TestCopiedRecordsDoNotStopTheCluster gives an ordinary node the record of another cluster, and restores the directory
// of a founder from a backup. The cluster must recover from a power failure with its own identity.
func TestCopiedRecordsDoNotStopTheCluster(t *testing.T) {
	retryOnStall(func(t T) {
		t.Parallel()
		r := startCluster(t, cluster.Options{Nodes: 5, Interval: 2 * defaultInterval, FoundWait: 3 * time.Second})
		r.waitForAnchor(r.first)
		identity, restored, backup := r.waitForFounders("n01,n02,n03", r.Names()...), stateOf(r.named("n02")), t.TempDir()
		r.must(r.Kill(r.Names()...))
		r.must(os.CopyFS(backup, os.DirFS(restored)))
		r.must(os.RemoveAll(restored))
		r.must(os.CopyFS(restored, os.DirFS(backup)))
		pilot := `{"instance":1,"generation":1,"epoch":300,"voters":[{"name":"pilot1","rpc":"127.0.0.1:1"}],"settled":true,"closed":false}`
		r.must(os.WriteFile(filepath.Join(stateOf(r.named("n05")), "record.json"), []byte(pilot), 0o600))

		isWarned := func(d *publish.StatusDocument) bool {
			return slices.ContainsFunc(d.Warnings, func(w string) bool { return strings.Contains(w, "record is a copy") })
		}
		r.must(r.Boot(r.without("n03")...))
		r.eventually(r.named("n02"), "the founders wait for the third one", func(d *publish.StatusDocument) bool {
			return isWarned(d) && d.AwaitingCode == "instance_not_over"
		})
		r.must(r.Boot("n03"))
		r.agreed(r.Names()...)
		if now := r.waitForFounders("n01,n02,n03", r.Names()...); now != identity {
			t.Errorf("the identity has changed from %s to %s", identity, now)
		}
		r.eventually(r.named("n02"), "the record is up to date", func(d *publish.StatusDocument) bool { return !isWarned(d) })
	})(t)
}
