package ledger

import (
	"path/filepath"
	"slices"
	"testing"

	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

func TestLedgerKeepsTheFirstPlan(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "job")
	for self := range 2 {
		l, err := JoinDirectory(dir, "options", self, 3)
		must.Do(t, err)
		snapshot, err := l.Sync(t.Context(), &policy.Sync{Stopped: true, Restarts: self, Proposal: &policy.Plan{Restarts: 1, Nodes: []int{self}}})
		must.Do(t, err)
		if !slices.Equal(snapshot.Plan.Nodes, []int{0}) || len(snapshot.Stopped) != self {
			t.Errorf("peer %d read the plan %+v, which %v have stopped", self, snapshot.Plan, snapshot.Stopped)
		}
	}
	if _, err := JoinDirectory(dir, "other options", 2, 3); err == nil {
		t.Error("a wrapper with other options has joined")
	}
}

func TestDirectoryReportsPeersThatMayKeepRunning(t *testing.T) {
	dir := t.TempDir()
	l, err := JoinDirectory(dir, "options", 0, 2)
	must.Do(t, err)
	if _, err := JoinDirectory(dir, "options", 0, 2); err == nil {
		t.Error("a second wrapper on the node has joined")
	}
	must.Do(t, l.mark("joined.1")) // A peer of release 0.4 leaves only this file.
	must.Do(t, l.MarkUnfenced())
	for _, want := range [][]int{{0, 1}, {1}} {
		snapshot, err := l.Sync(t.Context(), &policy.Sync{Permit: len(want) == 2})
		if must.Do(t, err); !slices.Equal(snapshot.Permitted, want) || !slices.Equal(snapshot.Unfenced, []int{0}) || snapshot.Stopping {
			t.Errorf("got %+v, want permits for %v", snapshot, want)
		}
	}
}

func TestDirectoryReportsPeersThatHaveNotJoined(t *testing.T) {
	l, err := JoinDirectory(t.TempDir(), "options", 1, 3)
	must.Do(t, err)
	snapshot, err := l.Sync(t.Context(), &policy.Sync{})
	if must.Do(t, err); !slices.Equal(snapshot.Missing, []int{0, 2}) {
		t.Errorf("got %+v", snapshot)
	}
}

func TestDirectoryListsReadyPeersOfNewestPlan(t *testing.T) {
	d, err := JoinDirectory(t.TempDir(), "job", 1, 2)
	if err != nil {
		t.Fatal(err)
	}
	next := &policy.Plan{Restarts: 1, Nodes: []int{0}}
	for i, s := range []policy.Sync{{Ready: true}, {}, {Ready: true}, {Ready: true, Proposal: next}, {Restarts: 1, Ready: true}} {
		snapshot, err := d.update(&s)
		if err != nil || slices.Contains(snapshot.Ready, 1) != (i%2 == 0) {
			t.Errorf("request %d: got %+v, %v", i, snapshot, err)
		}
	}
}
