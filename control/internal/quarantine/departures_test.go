package quarantine

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestQuarantineEnds: a node that flaps is kept out for ten minutes, and for twice as long the next time.
func TestQuarantineEnds(t *testing.T) {
	n := &testNode{State: &member.State{Cfg: member.Settings{Config: protocol.Config{Quarantine: 3}}, Now: rules.Time(time.Hour)}}
	for _, length := range []time.Duration{10 * time.Minute, 20 * time.Minute, 40 * time.Minute} {
		for i, want := range []view.State{view.Gone, view.Gone, view.Quarantined} {
			if state := n.gone.countRemoval(n.State, "n1"); state != want {
				t.Fatalf("after removal %d it is %v, want %v", i+1, state, want)
			}
		}
		n.gone.Former = []protocol.Past{{Name: "n1", State: view.Quarantined}}
		for _, at := range []struct {
			after time.Duration
			state view.State
		}{{length - 1, view.Quarantined}, {length, view.Gone}} {
			now := n.Now
			n.Now = now.Add(at.after)
			if held := n.gone.WhyQuarantined(n.State, "n1") != ""; held != (at.state == view.Quarantined) ||
				n.gone.FormerMembers(n.State, n.Now)[0].State != at.state {
				t.Errorf("%v after it began: held %v, shown as %v", at.after, held, n.gone.FormerMembers(n.State, n.Now)[0].State)
			}
			if at.state == view.Quarantined {
				n.Now = now
			}
		}
	}
}

// TestDeparturesOutliveDaemons: the next daemon shows and counts the same as the one before.
func TestDeparturesOutliveDaemons(t *testing.T) {
	n := &testNode{State: &member.State{Cfg: member.Settings{Config: protocol.Config{Quarantine: 2}}, Now: rules.Time(time.Hour)}}
	n.gone.goodbyes = []goodbye{{"left", n.Now}}
	for _, name := range []string{"left", "gone", "flaps", "back"} {
		n.gone.NoteView(n.State, nil, []string{name})
		n.Now = n.Now.Add(5 * time.Second) // Nodes that fail together are not counted.
	}
	n.gone.NoteView(n.State, []string{"flaps", "back"}, nil)
	n.gone.NoteView(n.State, nil, []string{"flaps"})
	if !n.gone.Changed {
		t.Error("nobody is told to keep it")
	}
	next := newTestNode(protocol.Config{Quarantine: 2, Departures: n.gone.Departures()})
	next.Now = n.Now
	want := []protocol.Past{{Name: "left", State: view.Left}, {Name: "gone", State: view.Gone}, {Name: "flaps", State: view.Quarantined}}
	if got := next.gone.FormerMembers(next.State, n.Now); !slices.Equal(got, want) || !slices.Equal(n.gone.FormerMembers(n.State, n.Now), want) {
		t.Errorf("shows %v, before %v, want %v", got, n.gone.FormerMembers(n.State, n.Now), want)
	}
	if next.gone.WhyQuarantined(next.State, "flaps") != n.gone.WhyQuarantined(n.State, "flaps") || next.gone.RecentRemovals(next.State, "back") == nil {
		t.Errorf("flaps: %q, before %q; back: %+v", next.gone.WhyQuarantined(next.State, "flaps"), n.gone.WhyQuarantined(n.State, "flaps"), next.gone.RecentRemovals(next.State, "back"))
	}
}
