package snapshot

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/publish"
)

func TestDiffOfEpochs(t *testing.T) {
	s := &State{}
	at := func(instance uint32, epoch uint64, names ...string) {
		v := &view.View{Cluster: "tofu", Instance: instance, Group: 4, Epoch: epoch}
		for slot, name := range names {
			v.Members = append(v.Members, view.Identity{Name: name, Group: 4, Slot: uint16(slot), Incarnation: 1})
		}
		s.Epochs.Add(&view.ClusterView{Cluster: "tofu", Instance: instance, Top: view.Leaf(v)})
	}
	at(1, 9, "cn009")
	at(2, 1, "cn001")
	at(2, 2, "cn001", "cn002")
	if d, err := s.Diff(1, 2); err != nil || !cmp.Equal(d.Joined, []string{"cn002"}) || len(d.Removed)+len(d.Restarted) != 0 {
		t.Errorf("got %+v, %v", d, err)
	}
	if d, err := s.Diff(2, 1); err != nil || !cmp.Equal(d.Removed, []string{"cn002"}) {
		t.Errorf("backwards: %+v, %v", d, err)
	}
	if _, err := s.Diff(1, 9); err == nil {
		t.Error("an epoch of another instance was found")
	}
	for epoch := range uint64(epochsMax) {
		at(2, epoch+3, "cn001")
	}
	if first, last := s.Epochs.span(); last-first != epochsMax-1 || last != epochsMax+2 {
		t.Errorf("epochs %d to %d are held", first, last)
	}
}

// A diff covers all groups. Here one group is lost entirely, while in another one node restarts and one joins.
func TestDiffOfGroups(t *testing.T) {
	s := &State{}
	at := func(epoch uint64, groups ...*view.Group) {
		s.Epochs.Add(&view.ClusterView{Cluster: "tofu", Instance: 2, Top: view.Compose("tofu", 2, 1, 0, 0, epoch, groups)})
	}
	group := func(number uint16, members ...view.Identity) *view.Group {
		for i := range members {
			members[i].Group, members[i].Slot = number, uint16(i)
		}
		return view.Leaf(&view.View{Cluster: "tofu", Instance: 2, Group: number, Generation: 1, Epoch: 1, Members: members})
	}
	at(5, group(0, view.Identity{Name: "an1", Incarnation: 1}, view.Identity{Name: "an2", Incarnation: 2}),
		group(1, view.Identity{Name: "bn1", Incarnation: 3}, view.Identity{Name: "bn2", Incarnation: 4}))
	at(6, group(0,
		view.Identity{Name: "an1", Incarnation: 1}, view.Identity{Name: "an2", Incarnation: 5}, view.Identity{Name: "an3", Incarnation: 6}))
	want := publish.DiffDocument{
		Schema: publish.Schema, Cluster: "tofu", Instance: 2, From: 5, To: 6,
		Joined: []string{"an3"}, Removed: []string{"bn1", "bn2"}, Restarted: []string{"an2"},
	}
	if d, err := s.Diff(5, 6); err != nil || !cmp.Equal(d, want) {
		t.Errorf("got %+v, %v, want %+v", d, err, want)
	}
	want.From, want.To, want.Joined, want.Removed = 6, 5, want.Removed, want.Joined
	if d, err := s.Diff(6, 5); err != nil || !cmp.Equal(d, want) {
		t.Errorf("backwards: got %+v, %v, want %+v", d, err, want)
	}
}

// A removed node is shown as gone, and a node in the proposed view as joining. A member that was removed in the past is
// shown with its current state.
func TestStatesOfSlots(t *testing.T) {
	s := &Host{}
	if s.States() != [rules.Slots]uint32{} {
		t.Error("slots have states although there is no roster")
	}
	own := &s.Status.Group
	own.Roster = &rules.Roster{Entries: []rules.Entry{
		{Peer: rules.Peer{Name: "cn001"}, Slot: 0}, {Peer: rules.Peer{Name: "cn002"}, Slot: 1},
		{Peer: rules.Peer{Name: "cn003"}, Slot: 2}, {Peer: rules.Peer{Name: "cn004"}, Slot: 5},
	}}
	own.Members = rules.Of(0, 1)
	own.States[0], own.States[1] = view.Alive, view.Suspect
	own.Past = []protocol.Past{{Name: "cn003", State: view.Gone}, {Name: "cn009", State: view.Left}, {Name: "cn002", State: view.Gone}}
	s.Register.Accepted.New = rules.Of(0, 1, 5)
	want := [rules.Slots]uint32{0: uint32(view.Alive), 1: uint32(view.Suspect), 2: uint32(view.Gone), 5: uint32(view.Joining)}
	if got := s.States(); got != want {
		t.Errorf("states %v, want %v", got[:8], want[:8])
	}
}

// A node's state time is the time at which it entered that state. Periods in which the node was suspect or unknown do
// not reset the time since which it has been alive.
func TestStateTimes(t *testing.T) {
	roster := &rules.Roster{Entries: []rules.Entry{{Peer: rules.Peer{Name: "cn001"}, Slot: 0}}}
	var last *Host
	for _, step := range []struct {
		at    Moment
		state view.State
		want  int64 // 0 if unknown
	}{
		{10, view.Alive, 0}, {20, view.Suspect, 20}, {30, view.Alive, 0}, {40, view.Stale, 40}, {50, view.Alive, 50},
		{60, view.Unknown, 0}, {70, view.Alive, 50}, {80, view.Stale, 80}, {90, view.Suspect, 90}, {100, view.Alive, 90},
		{110, view.Gone, 110}, {120, view.Probation, 120}, {130, view.Alive, 130},
	} {
		s := &Host{}
		own := &s.Status.Group
		own.Roster = roster
		if step.state == view.Gone || step.state == view.Probation {
			own.Past = []protocol.Past{{Name: "cn001", State: step.state}}
		} else {
			own.Members, own.States[0] = rules.Of(0), step.state
		}
		s.TrackStates(last, step.at)
		last = s
		if got := s.Since("cn001", step.state, 0); got != Moment(step.want).Time() {
			t.Errorf("at %d: %v since %v, want %d", step.at, step.state, got, step.want)
		}
	}
	if got := last.Since("cn001", view.Alive, 140); got != Moment(140).Time() {
		t.Errorf("the node rejoined at 140, but is alive since %v", got)
	}
}
