package statedir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/config"
	"rollcall/control"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/tests/must"
)

func recordWithIdentity() record.InstanceRecord {
	r := fullRecord(4)
	r.Founders = record.FounderList{Drawn: 1<<63 + 7, Names: []string{"cn001", "cn002"}, Next: []string{"cn003"}}
	r.Founders.Version.Instance, r.Founders.Promised.Instance = 3, 4
	r.Owner = record.Owner{Cluster: "tofu", Node: "cn001"}
	r.Closed, r.ClosedAt = true, r.Epoch+2
	return r
}

func TestIdentitySurvivesRestart(t *testing.T) {
	dir, want := t.TempDir(), recordWithIdentity()
	must.Do(t, saveRecord(dir, &want))
	expectRecord(t, dir, want)
}

// TestCopyStaysACopy checks that the write at startup does not make a copied record look original.
func TestCopyStaysACopy(t *testing.T) {
	dir, r := t.TempDir(), recordWithIdentity()
	r.Owner.Copied = true
	for range 2 {
		must.Do(t, OpenFounder(dir, &r))
		var err error
		if r, err = LoadRecord(dir); err != nil || !r.Owner.Copied {
			t.Fatalf("the next daemon finds %+v, %v", r.Owner, err)
		}
	}
}

func TestRecordOfAnotherClusterIsSetAside(t *testing.T) {
	dir, r := t.TempDir(), recordWithIdentity()
	r.Reserved.Instance, r.Reserved.Generation = 4, 9
	must.Do(t, saveRecord(dir, &r))
	want, err := Read(dir, RecordFile)
	must.Do(t, err)
	for range 2 {
		must.Do(t, saveRecord(dir, new(record.InstanceRecord)))
	}
	if got, err := Read(dir, FormerRecordFile); err != nil || string(got) != string(want) {
		t.Errorf("%s contains %s, %v; want %s", FormerRecordFile, got, err, want)
	}
	if got, err := LoadRecord(dir); err != nil || !cmp.Equal(got, record.InstanceRecord{}) {
		t.Errorf("the next daemon finds %+v, %v", got, err)
	}
}

func TestOnlyFoundersLoadARecord(t *testing.T) {
	for name, c := range map[string]struct {
		cluster, node, named string
		wasMember, damaged   bool
		isFounder, hasRecord bool
	}{
		"a founder":                             {cluster: "tofu", node: "cn001", named: "cn001", isFounder: true, hasRecord: true},
		"a founder of a renamed cluster":        {cluster: "miso", node: "cn001", named: "cn001", isFounder: true, hasRecord: true},
		"a renamed founder":                     {cluster: "tofu", node: "io1", named: "io1", isFounder: true, hasRecord: true},
		"a founder that is being replaced":      {cluster: "tofu", node: "cn001", named: "io1", isFounder: true, hasRecord: true},
		"a reused host":                         {cluster: "miso", node: "cn001", named: "io1"},
		"a clone":                               {cluster: "tofu", node: "cn009", named: "cn001"},
		"a clone that later became a founder":   {cluster: "tofu", node: "cn009", named: "cn009", wasMember: true, isFounder: true},
		"a member that the cluster lists":       {cluster: "tofu", node: "cn003", named: "io1", wasMember: true, isFounder: true},
		"a listed member with a damaged record": {cluster: "tofu", node: "cn003", named: "io1", wasMember: true, damaged: true},
		"a damaged record of another node":      {cluster: "tofu", node: "cn009", named: "cn001", damaged: true},
	} {
		dir, r := t.TempDir(), recordWithIdentity()
		must.Do(t, saveRecord(dir, &r))
		if c.wasMember {
			must.Do(t, saveFounders(dir, c.cluster, &r.Founders))
		}
		if c.damaged {
			must.Do(t, os.WriteFile(filepath.Join(dir, RecordFile), []byte("{"), Mode))
		}
		cfg := &config.Config{Cluster: c.cluster, Node: c.node, Founders: []string{c.named}, StateDir: dir, Socket: filepath.Join(t.TempDir(), "s")}
		host := protocol.HostConfig{Config: protocol.Config{Cluster: c.cluster, Self: rules.Peer{Name: c.node}, Founders: cfg.Founders}}
		isFounder, err := Recall(cfg, &host)
		got, keepsRecord := control.Recall(&host.Config)
		if err != nil || isFounder != c.isFounder || keepsRecord != c.isFounder || (got.Instance != 0) != c.hasRecord {
			t.Errorf("%s is a founder: %v; it has the record of instance %d; error %v", name, isFounder, got.Instance, err)
		}
	}
}

// TestEpochOfShutdownAppliesOnlyToItsInstance loses power between the writes of the two files.
func TestEpochOfShutdownAppliesOnlyToItsInstance(t *testing.T) {
	dir, r := t.TempDir(), recordWithIdentity()
	must.Do(t, saveRecord(dir, &r))
	r.Instance++
	must.Do(t, writeViewAndVotes(dir, &r))
	if got, err := LoadRecord(dir); err != nil || got.Instance != r.Instance || got.ClosedAt != 0 {
		t.Errorf("the next daemon finds %+v, %v", got, err)
	}
}
