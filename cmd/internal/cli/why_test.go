package cli

import (
	"testing"

	"rollcall/view/publish"
)

// TestLastTrouble: a removal tells more than what became of the node outside, until it is back; then the next trouble
// does. A rail that is lost is trouble, too.
func TestLastTrouble(t *testing.T) {
	me := []string{"cn001"}
	events := []publish.EventDocument{
		{Number: 1, Kind: "installed", Joined: me},
		{Number: 2, Kind: "suspect", Suspected: me},
		{Number: 3, Kind: "installed", Removed: me},
		{Number: 4, Kind: "installed", Removed: me}, // the cluster's view after the group's
		{Number: 5, Kind: "probation", Nodes: me},
		{Number: 6, Kind: "readmitted", Nodes: me},
		{Number: 7, Kind: "installed", Joined: me},
		{Number: 8, Kind: "rail_lost", Nodes: me, Rail: "eth0"},
		{Number: 9, Kind: "rail_back", Nodes: me, Rail: "eth0"},
	}
	for n, want := range [][2]uint64{{}, {}, {2}, {3}, {3}, {3}, {3}, {3, 7}, {8}, {8, 9}} {
		s := storyOf(&publish.NodeDocument{GroupEntry: publish.GroupEntry{Name: "cn001"}, Events: events[:n]})
		var got [2]uint64
		for i, e := range []*publish.EventDocument{s.Trouble, s.Back} {
			if e != nil {
				got[i] = e.Number
			}
		}
		if got != want {
			t.Errorf("after event %d: trouble and its end are %v, want %v", n, got, want)
		}
	}
}

// TestAPlaceAboveIsNotTheNode: who gives a place above the groups to another member is in the view as before.
func TestAPlaceAboveIsNotTheNode(t *testing.T) {
	for level, want := range []string{"given away", "its place above the groups: given away"} {
		row := (&app{}).eventRow(&publish.EventDocument{Kind: "removed", Level: uint8(level), Why: "given away"})
		if got := row[len(row)-1]; got != want {
			t.Errorf("at level %d: %q, want %q", level, got, want)
		}
	}
}
