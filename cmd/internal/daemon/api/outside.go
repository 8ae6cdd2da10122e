package api

import (
	"cmp"
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// others are the nodes of the groups that are known but not in the view.
func (s *Source) others(seen *snapshot.Host, flat *view.View, gone []snapshot.Departed, groups []config.Group) []publish.Member {
	o := newOutside(seen, flat, groups)
	for i := range gone {
		o.went[gone[i].Name] = snapshot.MomentOf(gone[i].At)
	}
	if seen != nil {
		o.addBeside(s.Config.Own().ID, flat != nil)
	}
	if len(gone) > 0 {
		r := s.Register()
		o.addGone(gone, s.GracefulLeavers(), snapshot.ReformTime(&r))
	}
	for name, group := range o.configured {
		if !o.known[name] { // these names are unique, so they need not be recorded as listed
			o.list = append(o.list, o.member(group, name, 0, view.Absent))
		}
	}
	slices.SortFunc(o.list, func(a, b publish.Member) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Name, b.Name))
	})
	return o.list
}

// outside lists nodes that are not in a view, each by what is said of it first.
type outside struct {
	seen       *snapshot.Host
	known      map[string]bool   // of the nodes that might be listed, those that are in the view or already listed
	configured map[string]uint16 // the group of each configured node that the view does not have in that group
	went       map[string]snapshot.Moment
	list       []publish.Member
}

// newOutside finds the nodes that might have to be listed. Its maps contain only those nodes, because maps of all nodes
// would take 5 MB for each request in the largest cluster. Flat is nil if there is no view.
func newOutside(seen *snapshot.Host, flat *view.View, groups []config.Group) *outside {
	members := cmp.Or(flat, &view.View{}).Members
	missing := (&config.Config{Groups: groups}).Size() - len(members)
	o := &outside{seen: seen, known: map[string]bool{}, configured: make(map[string]uint16, max(missing, 0)), went: map[string]snapshot.Moment{}}
	present := map[string]bool{}
	for i := range groups {
		g := &groups[i]
		clear(present)
		at, _ := slices.BinarySearchFunc(members, g.ID, func(m view.Identity, id uint16) int { return cmp.Compare(m.Group, id) })
		for ; at < len(members) && members[at].Group == g.ID; at++ {
			present[members[at].Name] = true
		}
		for _, name := range g.Nodes {
			if !present[name] {
				o.configured[name] = g.ID
			}
		}
	}
	inRoster := map[string]bool{}
	if seen != nil && seen.Status.Group.Roster != nil {
		for _, seat := range seen.Status.Group.Roster.Seats {
			inRoster[seat.Name] = true
		}
	}
	for _, m := range members {
		if _, moved := o.configured[m.Name]; moved || inRoster[m.Name] {
			o.known[m.Name] = true
		}
	}
	capacity := len(o.configured)
	if capacity > len(members) {
		capacity += len(members) // for newDocument
	}
	o.list = make([]publish.Member, 0, capacity)
	return o
}

// newDocument is publish.NewDocument, but it avoids a copy of others if they are the majority, as during a cold start.
func newDocument(flat *view.View, state func(view.Identity) view.State, others []publish.Member) publish.Document {
	if len(others) == 0 || flat != nil && len(others) <= len(flat.Members) {
		return publish.NewDocument(flat, state, others)
	}
	d := publish.NewDocument(flat, state, nil)
	d.Members = slices.Insert(others, 0, d.Members...)
	d.Counts = publish.Count(d.Members)
	return d
}

// add lists a node. Nobody expects one that the configuration has no more, or has in another group; but who is about to
// come in may be newer than it.
func (o *outside) add(group uint16, name string, slot uint16, state view.State) {
	if at, ok := o.configured[name]; o.known[name] || state != view.Joining && (!ok || at != group) {
		return
	}
	o.known[name] = true
	o.list = append(o.list, o.member(group, name, slot, state))
}

func (o *outside) member(group uint16, name string, slot uint16, state view.State) publish.Member {
	return publish.Member{Name: name, Group: group, Slot: slot, State: state, Since: o.seen.Since(name, state, o.went[name])}
}

// addBeside lists those whom this node's group knows; viewed: this node has had a view.
func (o *outside) addBeside(own uint16, viewed bool) {
	roster := cmp.Or(o.seen.Status.Group.Roster, &control.Roster{})
	for _, p := range o.seen.Status.Group.Past {
		var slot uint16
		if seat := roster.Named(p.Name); seat != nil {
			slot = seat.Slot
		}
		o.add(own, p.Name, slot, p.State)
	}
	for i := range roster.Seats {
		seat := &roster.Seats[i]
		switch {
		case o.seen.Register.Accepted.New.Has(seat.Slot):
			o.add(own, seat.Name, seat.Slot, view.Joining)
		case viewed:
			o.add(own, seat.Name, seat.Slot, view.Gone) // was a member once, before this node was
		default: // the roster may be of an instance before this host's boot
		}
	}
}

// addGone lists those who were in an earlier view.
func (o *outside) addGone(gone []snapshot.Departed, left map[string]bool, formed time.Duration) {
	for i := range gone {
		m := &gone[i]
		state := m.State(formed)
		if state == view.Gone && (m.Left || left[m.Name]) {
			state = view.Left
		}
		o.add(m.Group, m.Name, m.Slot, state)
	}
}
