package snapshot

import (
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// In each case, the observer is node "self" of group 1. Its group has decided view 8, in which slot 1 is stale and from
// which slot 2 was removed.
func TestStateOf(t *testing.T) {
	peer, removed := Node{Name: "peer", Group: 1, InView: true, Slot: 1, Seq: 7}, Node{Name: "former", Group: 1, InView: true, Slot: 2, Seq: 7}
	out := func(name string, group uint16, d *Departed) Node { return Node{Name: name, Group: group, Departure: d} }
	past := func(state view.State) func(*Observer) {
		return func(o *Observer) { o.Host.Status.Group.Past = []protocol.Past{{Name: "former", State: state}} }
	}
	proposed := func(o *Observer) { o.Host.Register.Accepted.New.Set(2) }
	departed := func(incarnation uint64, left bool) *Departed {
		return &Departed{Identity: view.Identity{Incarnation: incarnation}, Left: left}
	}
	for name, c := range map[string]struct {
		node   Node
		change func(*Observer)
		want   view.State
	}{
		"the local node":                   {Node{Name: "self", Group: 1, InView: true}, nil, view.Alive},
		"the local node after its removal": {Node{Name: "self", Group: 1, InView: true}, func(o *Observer) { o.IsMember = false }, view.Joining},
		"the local node after it has left": {
			Node{Name: "self", Group: 1, InView: true}, func(o *Observer) { o.Host.Status.Group.Role = "left" }, view.Left,
		},
		"a peer":                            {peer, nil, view.Stale},
		"a peer while the group is cut off": {peer, func(o *Observer) { o.IsValid = false }, view.Stale},
		"a peer without a leader":           {peer, func(o *Observer) { o.GroupIsLed = false }, view.Unknown},
		"a member of another group":         {Node{Group: 2, InView: true, Slot: 1}, nil, view.Alive},
		"the same in an invalid view":       {Node{Group: 2, InView: true}, func(o *Observer) { o.IsValid = false }, view.Unknown},
		"a crash that the epoch lacks":      {removed, past(view.Gone), view.Gone},
		"a leave that the epoch lacks":      {removed, past(view.Left), view.Left},
		"a quarantine":                      {out("former", 1, departed(3, false)), past(view.Quarantined), view.Quarantined},
		"a leave that the snapshot lacks":   {out("former", 1, departed(3, true)), proposed, view.Left},
		"a return after a leave":            {out("former", 1, departed(2, true)), proposed, view.Joining},
		"a crash in another group":          {out("far", 2, departed(3, false)), nil, view.Gone},
		"a leave in another group":          {out("far", 2, departed(3, true)), nil, view.Left},
		"a leave that only an event shows": {
			out("far", 2, departed(3, false)), func(o *Observer) { o.LeftByEvents = map[string]bool{"far": true} }, view.Left,
		},
		"a group that may be re-formed":        {out("far", 2, &Departed{Whole: true, At: time.Now()}), nil, view.Unknown},
		"a group that was not re-formed":       {out("far", 2, &Departed{Whole: true}), nil, view.Gone},
		"a group that left":                    {out("far", 2, &Departed{Whole: true, At: time.Now(), Left: true}), nil, view.Left},
		"a node that was never seen":           {out("far", 2, nil), nil, view.Absent},
		"a removal before this node joined":    {out("former", 1, nil), nil, view.Gone},
		"the same before the peers are asked":  {out("former", 1, nil), func(o *Observer) { o.AwaitsHistory = true }, view.Unknown},
		"the same once a peer reports a leave": {out("former", 1, departed(3, true)), nil, view.Left},
		"a roster from before the boot":        {out("former", 1, nil), func(o *Observer) { o.HasView = false }, view.Absent},
	} {
		h := &Host{Register: rules.Register{Committed: rules.Commit{Seq: 8, Members: rules.Of(0, 1)}}}
		h.Status.Group.States[1] = view.Stale
		h.Status.Group.Roster = &rules.Roster{Entries: []rules.Entry{{Slot: 2, Peer: rules.Peer{Name: "former", Incarnation: 3}}}}
		o := &Observer{Self: "self", Group: 1, Host: h, IsMember: true, GroupIsLed: true, HasView: true, IsValid: true, ReformTime: time.Hour}
		if c.change != nil {
			c.change(o)
		}
		if got := o.StateOf(c.node); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// A leaver marks only the departure of the same incarnation, and does not change the view that readers already have.
func TestWithLeavers(t *testing.T) {
	a, b := view.Identity{Name: "a", Group: 1, Slot: 1, Incarnation: 5}, view.Identity{Name: "b", Group: 1, Slot: 2, Incarnation: 6}
	before := Recorded(&view.View{}, nil, []Departed{{Identity: a}, {Identity: b}})
	earlier := b
	earlier.Incarnation--
	after := before.WithLeavers([]protocol.Leaver{protocol.LeaverOf(a), protocol.LeaverOf(earlier), {Group: 9}})
	if gone := after.Gone(); len(gone) != 2 || !gone[0].Left || gone[1].Left {
		t.Errorf("departures %+v, want only a to have left", gone)
	}
	if before.Gone()[0].Left {
		t.Error("the earlier view was modified")
	}
}
