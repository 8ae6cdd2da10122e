package hooks

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/view"
)

func TestRunnerKnowsAllNodesFromChangedGroups(t *testing.T) {
	group := func(number uint16, size int) *view.Group {
		v := &view.View{Group: number}
		for slot := range uint16(size) {
			v.Members = append(v.Members, view.Identity{Name: fmt.Sprintf("n%d%d", number, slot), Group: number, Slot: slot})
		}
		return view.Leaf(v)
	}
	s := newFixture(t, `echo "$ROLLCALL_NNODES $ROLLCALL_NODES"`)
	var r runner
	defer r.stop()
	for _, step := range []struct {
		what   string
		groups []*view.Group
		kill   bool
		sent   int
		want   string
	}{
		{"the first view", []*view.Group{group(1, 3), group(2, 2), group(3, 2)}, false, 3, "7 n[10-12,20-21,30-31]"},
		{"a lost node", []*view.Group{group(1, 2), group(2, 2), group(3, 2)}, false, 1, "6 n[10-11,20-21,30-31]"},
		{"a lost group", []*view.Group{group(1, 2), group(3, 2)}, false, 1, "4 n[10-11,30-31]"},
		{"a new runner", []*view.Group{group(1, 2), group(3, 2)}, true, 2, "4 n[10-11,30-31]"},
	} {
		if step.kill {
			must.Do(t, r.process.Process.Kill())
			_, err := r.process.Process.Wait()
			must.Do(t, err)
		}
		o := &job{
			Programs: []string{filepath.Join(s.Path, "00")}, Change: &Change{},
			Timeout: time.Minute, top: view.Compose("", 0, 1, 0, 0, 1, step.groups),
		}
		var got string
		must.Do(t, r.run(t.Context(), o, func(r *report) { got = r.Output }))
		if got != step.want || len(o.Groups) != step.sent {
			t.Errorf("after %s: the hook saw %q and %d groups were sent, want %q and %d", step.what, got, len(o.Groups), step.want, step.sent)
		}
	}
}
