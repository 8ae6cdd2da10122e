package quarantine

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestQuarantineEnds checks that a flapping node is quarantined for ten minutes, and twice as long each further time.
func TestQuarantineEnds(t *testing.T) {
	n := &testNode{State: &member.State{Cfg: member.Settings{Config: protocol.Config{Quarantine: 3}}, Now: rules.Time(time.Hour)}}
	for _, length := range []time.Duration{10 * time.Minute, 20 * time.Minute, 40 * time.Minute} {
		for i, want := range []view.State{view.Gone, view.Gone, view.Quarantined} {
			if state := n.tracker.countRemoval(n.State, "n1"); state != want {
				t.Fatalf("after removal %d the node is %v, want %v", i+1, state, want)
			}
		}
		n.tracker.Former = []protocol.Past{{Name: "n1", State: view.Quarantined}}
		for _, at := range []struct {
			after time.Duration
			state view.State
		}{{length - 1, view.Quarantined}, {length, view.Gone}} {
			now := n.Now
			n.Now = now.Add(at.after)
			if held := n.tracker.WhyQuarantined(n.State, "n1") != ""; held != (at.state == view.Quarantined) ||
				n.tracker.FormerMembers(n.State, n.Now)[0].State != at.state {
				t.Errorf("%v into the quarantine: quarantined is %v, and the node is shown as %v",
					at.after, held, n.tracker.FormerMembers(n.State, n.Now)[0].State)
			}
			if at.state == view.Quarantined {
				n.Now = now
			}
		}
	}
}

// TestDeparturesOutliveDaemons checks that a restarted daemon reports the same former members and removals.
func TestDeparturesOutliveDaemons(t *testing.T) {
	n := &testNode{State: &member.State{Cfg: member.Settings{Config: protocol.Config{Quarantine: 2}}, Now: rules.Time(time.Hour)}}
	n.tracker.leaveNotices = []leaveNotice{{"left", n.Now}}
	for _, name := range []string{"left", "gone", "flaps", "back"} {
		n.tracker.NoteView(n.State, nil, []string{name})
		n.Now = n.Now.Add(5 * time.Second) // Nodes that fail together are not counted.
	}
	n.tracker.NoteView(n.State, []string{"flaps", "back"}, nil)
	n.tracker.NoteView(n.State, nil, []string{"flaps"})
	if !n.tracker.Changed {
		t.Error("Changed is not set, so the state would not be saved")
	}
	next := newTestNode(protocol.Config{Quarantine: 2, Departures: n.tracker.Departures()})
	next.Now = n.Now
	want := []protocol.Past{{Name: "left", State: view.Left}, {Name: "gone", State: view.Gone}, {Name: "flaps", State: view.Quarantined}}
	if got := next.tracker.FormerMembers(next.State, n.Now); !slices.Equal(got, want) ||
		!slices.Equal(n.tracker.FormerMembers(n.State, n.Now), want) {
		t.Errorf("the former members are %v after the restart and %v before it, want %v", got, n.tracker.FormerMembers(n.State, n.Now), want)
	}
	if next.tracker.WhyQuarantined(next.State, "flaps") != n.tracker.WhyQuarantined(n.State, "flaps") ||
		next.tracker.RecentRemovals(next.State, "back") == nil {
		t.Errorf("the quarantine of flaps is %q after the restart and %q before it; the history of back is %+v",
			next.tracker.WhyQuarantined(next.State, "flaps"),
			n.tracker.WhyQuarantined(n.State, "flaps"), next.tracker.RecentRemovals(next.State, "back"))
	}
}
