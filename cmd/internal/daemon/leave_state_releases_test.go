package daemon

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/tests/stored"
)

// TestLeaveStateOfReleasesKeepsItsOwnerOut loads the state of n03 on that node and on a clone.
func TestLeaveStateOfReleasesKeepsItsOwnerOut(t *testing.T) {
	for _, recorded := range stored.Dirs(t, statedir.LeftFile) {
		isOut := map[string]bool{}
		for _, node := range []string{"n03", "clone"} {
			s := leaveState{dir: t.TempDir(), node: node}
			stored.Copy(t, recorded, s.dir)
			s.load()
			isOut[node] = !s.leftAt().IsZero()
		}
		if diff := cmp.Diff(map[string]bool{"n03": true, "clone": false}, isOut); diff != "" {
			t.Errorf("%s: the nodes that stay out differ (-want +got):\n%s", recorded, diff)
		}
	}
}
