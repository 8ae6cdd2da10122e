package api

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/view"
	"rollcall/view/publish"
)

func TestGroupDocument(t *testing.T) {
	s, _, _ := newSource()
	g, err := s.Group(t.Context(), "4")
	if err != nil {
		t.Fatal(err)
	}
	if same, err := s.Group(t.Context(), publish.GroupLabel("", 4)); err != nil || !cmp.Equal(same, g) {
		t.Errorf("lookup by the group's label: %+v, %v", same, err)
	}
	if g.Committed != 7 || g.Accepted != 8 || g.Quorum != 2 || g.Leader != "cn001" || len(g.Members) != 4 {
		t.Fatalf("got %+v", g)
	}
	want := publish.GroupEntry{
		Name: "cn003", Slot: 2, State: view.Suspect, Incarnation: publish.Hex(3), Addresses: []string{},
		Missed: 4, EchoAgeMS: 100, AgentAgeMS: -1, Keys: []string{"00000010", "00000021"},
	}
	if diff := cmp.Diff(want, g.Members[2]); diff != "" {
		t.Errorf("suspect (-want +got):\n%s", diff)
	}
	if g.Key != "00000021" || g.NextKey != "00000010" || len(g.Members[0].Keys) != 2 || len(g.Members[1].Keys) != 0 {
		t.Errorf("key %s, next %s, own %v, cn002's %v", g.Key, g.NextKey, g.Members[0].Keys, g.Members[1].Keys)
	}
	if g.Members[3].State != view.Joining {
		t.Errorf("cn004 is %v", g.Members[3].State)
	}
}

func TestNodeDocument(t *testing.T) {
	s, _, now := newSource()
	s.Add(publish.EventDocument{Kind: "suspect", Suspected: []string{"cn003"}})
	s.Add(publish.EventDocument{Kind: "installed", Removed: []string{"cn005"}})
	for range 2 * nodeEventsMax {
		s.Add(publish.EventDocument{Kind: "installed", Joined: []string{"cn002"}})
	}
	d, ok := s.Node(t.Context(), "")
	if !ok || d.Name != "cn001" || d.Role != "leader" || d.Own == nil || d.Own.Node != "cn001" || d.RPC != "x:1" || len(d.Keys) != 2 {
		t.Errorf("own %+v", d)
	}
	if want := (&publish.Denied{Frames: map[string]uint64{"bad_tag": 3}, Calls: 2}); !cmp.Equal(d.Denied, want) {
		t.Errorf("refused %+v, want %+v", d.Denied, want)
	}
	d, _ = s.Node(t.Context(), "cn003")
	if d.State != view.Suspect || d.Role != "member" || d.Own != nil || d.Denied != nil ||
		d.Missed != 4 || len(d.Events) != 1 || d.Keys[0] != "00000010" || d.Wire != [2]int{1, 2} {
		t.Errorf("suspect %+v", d)
	}
	if d, _ = s.Node(t.Context(), "cn002"); len(d.Events) != nodeEventsMax || d.Events[nodeEventsMax-1].Number != 2+2*nodeEventsMax {
		t.Errorf("%d events of cn002", len(d.Events))
	}
	if d, _ = s.Node(t.Context(), "cn005"); d.State != view.Left || d.Role != "" || len(d.Events) != 1 || d.RPC != "x:1" || d.EchoAgeMS != -1 {
		t.Errorf("left %+v", d)
	}
	if d, _ = s.Node(t.Context(), "cn006"); d.State != view.Absent || d.RPC != "" {
		t.Errorf("absent %+v", d)
	}
	if _, ok = s.Node(t.Context(), "cn007"); ok {
		t.Error("a node that is not in the configuration was found")
	}
	*now *= 2
	if d, _ = s.Node(t.Context(), "cn003"); d.State != view.Unknown {
		t.Errorf("after the lease ended cn003 is %v", d.State)
	}
}
