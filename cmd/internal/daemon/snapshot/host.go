package snapshot

import (
	"slices"
	"time"

	"rollcall/control"
	"rollcall/view"
)

// Host is the host as its loop last saw it. It never changes.
type Host struct {
	At       control.Time
	Status   control.HostStatus
	Register control.Register // of level 0, as all that follows
	Asking   control.Asking
	Members  []Member // what this node heard, where it asks

	standings map[string]standing // of the group's nodes, by name
}

// Above is this host's place in the group above its own, the seat rather than the slot of the group that
// it leads; nil: it has none there yet.
func (s *Host) Above() *control.Status {
	if s == nil {
		return nil
	}
	for _, p := range []control.Place{control.SeatAt(1), control.PlaceOf(1, 0)} {
		if at := s.Status.At(p); at.Roster != nil && !at.Members.Empty() {
			return at
		}
	}
	return nil
}

// Seated reports whether this host votes above its group.
func (s *Host) Seated() bool {
	role := s.Status.At(control.SeatAt(1)).Role
	return role != "" && role != "absent"
}

// States are how those fare who have slots in the own group, members and others, as the kernel's maps tell it
// (view.State).
func (s *Host) States() (states [control.Slots]uint32) {
	own := &s.Status.Group
	for slot, state := range own.States {
		states[slot] = uint32(state)
	}
	if own.Roster == nil {
		return states
	}
	for _, p := range own.Past {
		if seat := own.Roster.Named(p.Name); seat != nil && !own.Members.Has(seat.Slot) {
			states[seat.Slot] = uint32(p.State)
		}
	}
	coming := s.Register.Accepted.New.Minus(own.Members)
	for slot := coming.First(); slot < control.Slots; slot = coming.Next(slot + 1) {
		states[slot] = uint32(view.Joining)
	}
	return states
}

// Member is what a control.Member says to people.
type Member struct {
	Slot        uint16
	EchoAt      control.Time
	Round       uint64 // highest answered; 0: none
	DaemonAgeMS uint32
	Exited      bool // its daemon's process is no more, as its kernel says
	Relayed     bool // its newest answer came through another member only
	RTTNS       uint64
	Accepted    uint64
	Committed   uint64
	Keys        control.KeyIDs
	Wire        [2]int
}

// Heard is what a tally has of a slot.
func Heard(slot uint16, t *control.Tally) Member {
	m, h := &t.Members[slot], &t.Heard[slot]
	said := Member{
		Slot: slot, EchoAt: h.EchoAt, Round: h.Round, Relayed: t.Relayed.Has(slot), DaemonAgeMS: control.NoAgent, RTTNS: m.RTTNS,
		Accepted: m.Accepted.Seq, Committed: m.Committed, Keys: m.Keys, Wire: [2]int{int(m.WireMin), int(m.WireMax)},
	}
	if h.EchoAt != 0 {
		said.DaemonAgeMS, said.Exited = m.AgentAgeMS, m.Health&control.HealthOrphaned != 0
	}
	return said
}

// Wire is which frame versions a slot speaks, as far as this node heard.
func (s *Host) Wire(slot uint16) [2]int {
	for i := range s.Members {
		if s.Members[i].Slot == slot {
			return s.Members[i].Wire
		}
	}
	return [2]int{}
}

// Views tell when nodes came and went. How those of this node's own group fared in between, its snapshots do.

// Moment is one of the wall clock, in milliseconds; 0: not known.
type Moment int64

// MomentOf is that of a time.
func MomentOf(t time.Time) Moment { return Moment(t.UnixMilli()) }

// Time is zero where the moment is not known.
func (m Moment) Time() time.Time {
	if m == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(m))
}

// standing is how a node of the own group fares, and since when; 0: since before this daemon looked.
type standing struct {
	state view.State
	since Moment
	alive Moment // since when it is alive, though it may have missed rounds
}

// Stand gives the standings at a snapshot that comes after another, or is the first.
func (s *Host) Stand(before *Host, now Moment) {
	own := &s.Status.Group
	if before != nil {
		s.standings = before.standings
		was := &before.Status.Group
		if own.States == was.States && own.Members == was.Members && own.Roster == was.Roster && slices.Equal(own.Past, was.Past) {
			return
		}
	}
	if own.Roster == nil {
		return
	}
	standings := make(map[string]standing, len(s.standings))
	for _, p := range own.Past {
		standings[p.Name] = s.standings[p.Name].become(p.State, now)
	}
	for _, seat := range SeatsOf(own.Roster, own.Members) {
		standings[seat.Name] = s.standings[seat.Name].become(own.States[seat.Slot], now)
	}
	s.standings = standings
}

// become is the standing of a node that is in a state now. While nobody can tell, it stays as it was.
func (s standing) become(state view.State, now Moment) standing {
	switch {
	case state == s.state, state == view.Unknown:
		return s
	case s.state == view.Unknown:
		return standing{state: state}
	case state == view.Alive && s.state != view.Suspect, state == view.Suspect && s.state != view.Alive:
		s.alive = now
	}
	s.state, s.since = state, now
	if state == view.Alive {
		s.since = s.alive
	}
	return s
}

// Since is when a node came into its state; moved is when it came into the view, or went.
func (s *Host) Since(name string, state view.State, moved Moment) time.Time {
	var changed Moment
	if s != nil && s.standings[name].state == state {
		changed = s.standings[name].since
	}
	switch state {
	case view.Alive, view.Gone, view.Left, view.Quarantined:
		changed = max(changed, moved)
	}
	return changed.Time()
}

// SeatsOf are those in a roster that have the slots of a set.
func SeatsOf(r *control.Roster, of control.Bitmap) (list []control.Seat) {
	for _, seat := range r.Seats {
		if of.Has(seat.Slot) {
			list = append(list, seat)
		}
	}
	return list
}
