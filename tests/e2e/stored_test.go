package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/testbridge"
	"rollcall/control/record"
	"rollcall/control/virtual"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
	"rollcall/tests/stored"
)

// TestStateOfEveryReleaseStartsItsCluster gives two founders the directories that each release left at a power failure.
// They must begin the next instance by themselves, with the cluster's identity and VMs.
func TestStateOfEveryReleaseStartsItsCluster(t *testing.T) {
	must.Suite(t, "long")
	for _, release := range stored.Releases(t) {
		t.Run(release, retryOnStall(func(t T) {
			t.Parallel()
			r := build(t, cluster.Options{Nodes: 2})
			for _, name := range r.Names() {
				stored.Install(t, release+"/running/"+name, stateOf(r.named(name)), testbridge.ReplaceOriginal)
			}
			dir := stateOf(r.named("n01"))
			before, err := testbridge.LoadRecord(dir)
			r.must(err)

			r.startAll()
			if r.first.Instance != 2 {
				t.Errorf("instance 1 was followed by instance %d", r.first.Instance)
			}
			identity := r.waitForFounders("n01,n02", r.Names()...)
			if was := before.Founders.Identity(); was != 0 && identity != was.String() {
				t.Errorf("the identity has changed from %s to %s", was, identity)
			}
			r.waitForAnchor(r.first)
			after, err := testbridge.LoadRecord(dir)
			r.must(err)
			if diff := cmp.Diff(virtualClustersIn(t, &before), virtualClustersIn(t, &after)); diff != "" {
				t.Errorf("virtual clusters (-stored +running):\n%s", diff)
			}
			text, err := os.ReadFile(filepath.Join(dir, "record.json"))
			r.must(err)
			if _, err := os.Stat(filepath.Join(dir, "instance")); err == nil || !bytes.HasPrefix(text, []byte(`{"format":`)) {
				t.Errorf("the record was not migrated: %s", text)
			}
		}))
	}
}

// virtualClustersIn returns the definitions in a record's VM table, by the cluster's key.
func virtualClustersIn(t T, r *record.InstanceRecord) map[string]virtual.Spec {
	specs := map[string]virtual.Spec{}
	if len(r.Virtual) == 0 {
		return specs
	}
	table, err := virtual.Parse(r.Virtual)
	must.Do(t, err)
	for _, c := range table.Clusters {
		specs[c.Key] = c.Spec
	}
	return specs
}
