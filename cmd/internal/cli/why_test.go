package cli

import (
	"strings"
	"testing"
	"time"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/view"
	"rollcall/view/publish"
)

// TestWhyShowsLastIncident checks that a removal takes precedence over later events until the node rejoins, and that a
// lost rail is an incident too.
func TestWhyShowsLastIncident(t *testing.T) {
	me := []string{"cn001"}
	events := []publish.EventDocument{
		{Number: 1, Kind: "installed", Joined: me},
		{Number: 2, Kind: "suspect", Suspected: me},
		{Number: 3, Kind: "installed", Removed: me},
		{Number: 4, Kind: "installed", Removed: me}, // The cluster's view follows the group's.
		{Number: 5, Kind: "probation", Nodes: me},
		{Number: 6, Kind: "readmitted", Nodes: me},
		{Number: 7, Kind: "installed", Joined: me},
		{Number: 8, Kind: "rail_lost", Nodes: me, Rail: "eth0"},
		{Number: 9, Kind: "rail_back", Nodes: me, Rail: "eth0"},
	}
	for n, want := range [][2]uint64{{}, {}, {2}, {3}, {3}, {3}, {3}, {3, 7}, {8}, {8, 9}} {
		s := explain(&publish.NodeDocument{GroupEntry: publish.GroupEntry{Name: "cn001"}, Events: events[:n]})
		var got [2]uint64
		for i, e := range []*publish.EventDocument{s.Incident, s.Recovery} {
			if e != nil {
				got[i] = e.Number
			}
		}
		if got != want {
			t.Errorf("after event %d: the incident and its end are %v, want %v", n, got, want)
		}
	}
}

// TestEventsDistinguishTopLevelRemoval checks that leaving the top level is not shown as a removal from the cluster.
func TestEventsDistinguishTopLevelRemoval(t *testing.T) {
	for level, want := range []string{"given away", "top-level membership only: given away"} {
		row := (&app{App: &command.App{}}).eventRow(&publish.EventDocument{Kind: "removed", Level: uint8(level), Why: "given away"})
		if got := row[len(row)-1]; got != want {
			t.Errorf("at level %d: %q, want %q", level, got, want)
		}
	}
}

func TestWhyShowsClearedFinding(t *testing.T) {
	var out strings.Builder
	a := &app{App: &command.App{Environment: command.Environment{Stdout: &out}}}
	n := &publish.NodeDocument{
		GroupEntry: publish.GroupEntry{Name: "cn002", State: view.Alive, EchoAgeMS: -1},
		Cleared:    &publish.EventDocument{At: clitest.Second(9).Truncate(time.Second), Why: "cn002: removed repeatedly"},
	}
	const want = "node     cn002\nstate    alive\ncleared  2026-11-22T10:20:09.000Z: cn002: removed repeatedly\n"
	if err := a.printExplanation(explain(n)); err != nil || out.String() != want {
		t.Errorf("got %q, %v", out.String(), err)
	}
}
