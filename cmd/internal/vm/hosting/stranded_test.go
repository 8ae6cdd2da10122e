package hosting

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"rollcall/control/virtual"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// newHandoverHosting returns the daemon of cn001, to which cn002 has handed mpi1 over in the migration 10. The record
// that rollcall-vmd has left on cn001 has the given number and stage.
func newHandoverHosting(t *testing.T, migration uint64, stage string) *Hosting {
	s := newTestHosting(t)
	s.Config.StateDir, s.Config.Virtual.Dir = t.TempDir(), t.TempDir()
	_, m := s.Table().Machine("mpi1")
	m.Host, m.Next, m.Moving, m.Since = "cn001", "cn002", true, 11
	dir := filepath.Join(s.Config.Virtual.Dir, "mpi1.1")
	must.Do(t, os.Mkdir(dir, 0o700))
	must.Do(t, os.WriteFile(filepath.Join(dir, "migration"), fmt.Appendf(nil, `{"migration":{"ordered":%d},"stage":%q}`, migration, stage), 0o600))
	return s
}

// TestStrandedHandoverEnds checks what a destination without rollcall-vmd submits, and that it withholds a VM from the
// next rollcall-vmd exactly if it gives the VM back.
func TestStrandedHandoverEnds(t *testing.T) {
	for _, c := range []struct {
		what             string
		migration        uint64
		stage            string
		vmdGone, vmdBack bool
		want             virtual.CommandKind
	}{
		{"the guest has never run", 10, "received", true, false, virtual.CommandMoved},
		{"the guest runs", 10, "arrived", true, false, virtual.CommandStay},
		{"the guest may have run", 10, "starting", true, false, ""},
		{"the record is of another migration", 8, "received", true, false, ""},
		{"rollcall-vmd is restarting", 10, "received", false, false, ""},
		{"rollcall-vmd has just come back", 10, "received", true, true, ""},
	} {
		s := newHandoverHosting(t, c.migration, c.stage)
		s.Local = &fakeLocalState{vmdRunning: c.vmdBack}
		var got virtual.CommandKind
		for _, o := range s.strandedCommands(s.Table(), c.vmdGone) {
			got += o.Kind
		}
		if got != c.want {
			t.Errorf("%s: the daemon submits %q, want %q", c.what, got, c.want)
		}
		restarted := newHandoverHosting(t, c.migration, c.stage)
		restarted.Config.StateDir = s.Config.StateDir
		d, err := restarted.Hosted()
		must.Do(t, err)
		assigned := len(d.Clusters) > 0 && slices.Contains(d.Clusters[0].Here, "mpi1")
		repeated := restarted.strandedCommands(restarted.Table(), false)
		if returned := c.want == virtual.CommandMoved; assigned == returned || (len(repeated) > 0) != returned {
			t.Errorf("%s: after a restart, rollcall-vmd gets the VM: %v, and the daemon submits %+v", c.what, assigned, repeated)
		}
	}
}

// TestStorageProblemSparesHandover checks that a destination whose storage hangs does not give up a VM that it can
// still give back, because the source would then discard its copy.
func TestStorageProblemSparesHandover(t *testing.T) {
	for stage, want := range map[string]string{"received": "", "starting": "mpi1"} {
		s := newHandoverHosting(t, 10, stage)
		s.reports = map[uint64]publish.MachineReport{1: {ID: 1, NeedsStorage: true}}
		s.storage = storageStatus{publish.StorageReport{Problem: "it hangs", Since: time.Now().Add(-time.Hour)}, time.Now()}
		if commands := s.storageCommands(s.Table()); len(commands) != 1 || commands[0].Names != want {
			t.Errorf("in the stage %s, the destination submits %+v, want it to give up %q", stage, commands, want)
		}
	}
}
