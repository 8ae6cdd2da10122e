package snapshot

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"rollcall/view"
)

// flatHistory is the reference for histories. It compares all members at every epoch.
type flatHistory struct {
	flat  *view.View
	since map[view.Identity]Moment
	gone  map[string]Departed
}

func (h *flatHistory) after(v *view.ClusterView, at time.Time) *flatHistory {
	next := &flatHistory{v.Flat(), map[view.Identity]Moment{}, map[string]Departed{}}
	if h == nil {
		return next
	}
	for _, m := range next.flat.Members {
		next.since[m] = MomentOf(at)
		if slices.Contains(h.flat.Members, m) {
			next.since[m] = h.since[m]
		}
	}
	for name, m := range h.gone {
		if m.Whole = m.Whole && v.Group(m.Group) == nil; next.flat.Member(name) == nil {
			next.gone[name] = m
		}
	}
	for _, m := range view.Compare(h.flat, next.flat).Removed {
		next.gone[m.Name] = Departed{Identity: m, At: at, Whole: v.Group(m.Group) == nil}
	}
	return next
}

func (h *flatHistory) check(t *rapid.T, in *View) {
	var since []Moment
	for _, m := range h.flat.Members {
		since = append(since, h.since[m])
		if joined, found := in.JoinedAt(m); !found || joined != h.since[m] {
			t.Fatalf("%v came at %d (%t), want %d", m, joined, found, h.since[m])
		}
	}
	byName := cmpopts.SortSlices(func(a, b Departed) bool { return strings.Compare(a.Name, b.Name) < 0 })
	want := []any{h.flat, since, slices.Collect(maps.Values(h.gone)), slices.Contains(since, 0)}
	if diff := cmp.Diff(want, []any{in.Flat(), in.Since(), in.Gone(), in.HasUnknownJoinTimes()}, byName, cmpopts.EquateEmpty()); diff != "" {
		t.Fatal(diff)
	}
}

// clusterOf builds a view from each node's place. Node i has slot i. A group without members is not in the view.
func clusterOf(instance uint32, epoch uint64, nodes []view.Identity, absent []bool) *view.ClusterView {
	var groups []*view.Group
	for number := range uint16(3) {
		g := &view.View{Instance: instance, Group: number}
		for i, m := range nodes {
			if m.Group == number && !absent[i] {
				g.Members = append(g.Members, m)
			}
		}
		if len(g.Members) > 0 {
			groups = append(groups, view.Leaf(g))
		}
	}
	return &view.ClusterView{Instance: instance, Top: view.Compose("", instance, 1, 0, 0, epoch, groups)}
}

func TestIncrementalHistoryMatchesFullComparison(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes, absent := make([]view.Identity, 7), make([]bool, 7)
		for i := range nodes {
			nodes[i] = view.Identity{Name: fmt.Sprint("n", i), Group: uint16(i % 3), Slot: uint16(i)}
		}
		var in *View
		var want *flatHistory
		installed := map[*View]*flatHistory{}
		instance := uint32(1)
		for epoch := range uint64(20) {
			for range rapid.IntRange(0, 4).Draw(t, "changes") {
				switch i, change := rapid.IntRange(0, len(nodes)-1).Draw(t, "node"), rapid.IntRange(0, 19).Draw(t, "change"); {
				case change < 12:
					absent[i] = !absent[i]
				case change < 15:
					nodes[i].Incarnation++
				case change < 18:
					nodes[i].Group = (nodes[i].Group + 1) % 3
				case change == 18:
					instance++
				case in != nil: // the daemon restarts
					in = Recorded(in.Flat(), in.Since(), in.Gone())
				}
			}
			next := NewView(clusterOf(instance, epoch, nodes, absent))
			next.At = time.UnixMilli(int64(epoch + 1))
			in, want = next.After(in), want.after(next.Cluster, next.At)
			if rapid.Bool().Draw(t, "learn") {
				in = in.MergeHistory(in)
			}
			installed[in] = want
		}
		for in, want := range installed { // only now, because later views must not modify earlier ones
			want.check(t, in)
		}
	})
}

func TestDeparturesOfAGroupAreLimited(t *testing.T) {
	var in *View
	for i := range goneMaxPerGroup + 3 {
		in = NewView(clusterOf(1, uint64(i), []view.Identity{{Name: fmt.Sprint("n", i)}}, []bool{false})).After(in)
	}
	if gone := in.Gone(); len(gone) != goneMaxPerGroup || gone[0].Name != "n2" {
		t.Errorf("%d departures are kept, starting with %s", len(gone), gone[0].Name)
	}
}
