package control

import (
	"slices"
	"testing"
	"time"

	"rollcall/view"
)

// TestQuarantineEnds: a node that flaps is kept out for ten minutes, and for twice as long the next time.
func TestQuarantineEnds(t *testing.T) {
	n := &Node{member: &member{cfg: Config{Quarantine: 3}, now: Time(time.Hour)}}
	for _, length := range []time.Duration{10 * time.Minute, 20 * time.Minute, 40 * time.Minute} {
		for i, want := range []view.State{view.Gone, view.Gone, view.Quarantined} {
			if state := n.gone.countRemoval(n.member, "n1"); state != want {
				t.Fatalf("after removal %d it is %v, want %v", i+1, state, want)
			}
		}
		n.gone.past = []Past{{"n1", view.Quarantined}}
		for _, at := range []struct {
			after time.Duration
			state view.State
		}{{length - 1, view.Quarantined}, {length, view.Gone}} {
			now := n.now
			n.now = now.Add(at.after)
			if held := n.gone.quarantined(n.member, "n1") != ""; held != (at.state == view.Quarantined) || n.gone.former(n.member, n.now)[0].State != at.state {
				t.Errorf("%v after it began: held %v, shown as %v", at.after, held, n.gone.former(n.member, n.now)[0].State)
			}
			if at.state == view.Quarantined {
				n.now = now
			}
		}
	}
}

// TestGoodbyes: a member that said goodbye left, in whatever order the news come; one that did so earlier, or under
// another incarnation, is gone.
func TestGoodbyes(t *testing.T) {
	roster := new(Roster).With(Entry{Slot: 1, Peer: Peer{Name: "n1", Incarnation: 7}})
	for _, c := range []struct {
		name        string
		before      bool
		incarnation uint64
		wait        time.Duration
		want        view.State
	}{
		{"before it is out", true, 7, 0, view.Left},
		{"when it is out", false, 7, 0, view.Left},
		{"long before it is out", true, 7, time.Minute, view.Gone},
		{"another incarnation", true, 6, 0, view.Gone},
	} {
		n := &Node{member: &member{cfg: Config{Quarantine: 1}, now: Time(time.Hour), rosters: []heldRoster{held(roster)}}}
		m := &Message{Kind: MessageLeave, From: Peer{Name: "n1", Incarnation: c.incarnation}}
		if c.before {
			n.goodbye(m)
			n.now = n.now.Add(c.wait)
		}
		n.gone.forget(n.member, nil, []string{"n1"})
		if !c.before {
			n.goodbye(m)
		}
		if c.want == view.Gone {
			c.want = view.Quarantined // it was removed once too often
		}
		if got := n.gone.past[0].State; got != c.want || (n.gone.quarantined(n.member, "n1") != "") != (c.want != view.Left) {
			t.Errorf("%s: it is %v, want %v; %q", c.name, got, c.want, n.gone.quarantined(n.member, "n1"))
		}
	}
}

// TestDeparturesOutliveDaemons: the next daemon shows and counts the same as the one before.
func TestDeparturesOutliveDaemons(t *testing.T) {
	n := &Node{member: &member{cfg: Config{Quarantine: 2}, now: Time(time.Hour)}}
	n.gone.goodbyes = []goodbye{{"left", n.now}}
	for _, name := range []string{"left", "gone", "flaps", "back"} {
		n.gone.forget(n.member, nil, []string{name})
		n.now = n.now.Add(5 * time.Second) // Nodes that fail together are not counted.
	}
	n.gone.forget(n.member, []string{"flaps", "back"}, nil)
	n.gone.forget(n.member, nil, []string{"flaps"})
	if !n.gone.changed {
		t.Error("nobody is told to keep it")
	}
	next := New(Config{Quarantine: 2, Departures: n.gone.departures()})
	next.now = n.now
	want := []Past{{"left", view.Left}, {"gone", view.Gone}, {"flaps", view.Quarantined}}
	if got := next.gone.former(next.member, n.now); !slices.Equal(got, want) || !slices.Equal(n.gone.former(n.member, n.now), want) {
		t.Errorf("shows %v, before %v, want %v", got, n.gone.former(n.member, n.now), want)
	}
	if next.gone.quarantined(next.member, "flaps") != n.gone.quarantined(n.member, "flaps") || next.gone.removedOf(next.member, "back") == nil {
		t.Errorf("flaps: %q, before %q; back: %+v", next.gone.quarantined(next.member, "flaps"), n.gone.quarantined(n.member, "flaps"), next.gone.removedOf(next.member, "back"))
	}
}
