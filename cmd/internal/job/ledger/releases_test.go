package ledger

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
	"rollcall/tests/stored"
)

// TestDirectoriesOfReleasesOpenWhole reads the directory of a job that has restarted without the third of its nodes.
func TestDirectoriesOfReleasesOpenWhole(t *testing.T) {
	for _, recorded := range stored.Dirs(t, "plan.1") {
		l := &Directory{Path: t.TempDir(), nodes: 3}
		stored.Copy(t, recorded, l.Path)
		got, err := l.Read()
		must.Do(t, err)
		want := &policy.Ledger{Plan: &policy.Plan{Restarts: 1, Nodes: []int{0, 1}, Lost: []int{2}}, Permitted: []int{2}}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-want +read):\n%s", recorded, diff)
		}
	}
}
