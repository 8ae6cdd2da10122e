package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/rollcalld/snapshot"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// View implements publish.Source.
func (s *Source) View() publish.Document {
	in := s.Installed()
	if in == nil {
		in = &snapshot.View{}
	}
	return s.document(in, s.Config.Groups)
}

// membersOf is the part of View that is about one group.
func (s *Source) membersOf(g *config.Group) []publish.Member {
	part := &snapshot.View{}
	if in := s.Installed(); in != nil {
		part = in.Of(g.ID)
	}
	d := s.document(part, []config.Group{*g})
	return slices.DeleteFunc(d.Members, func(m publish.Member) bool { return m.Group != g.ID }) // who joins this node's
}

// document describes a view, and those of the groups who are not in it.
func (s *Source) document(in *snapshot.View, groups []config.Group) publish.Document {
	seen := s.Seen()
	valid, left := s.Lease(in.Cluster)
	own := s.Config.Own().ID
	state := func(m view.Identity) view.State {
		switch {
		case m.Name == s.Config.Node:
			return s.self(seen)
		case m.Group == own:
			return s.beside(m, seen, in)
		case !valid:
			return view.Unknown
		}
		return view.Alive // how they fare is known in their group
	}
	d := publish.NewDocument(in.Flat(), state, s.others(seen, in, groups))
	if in.Cluster != nil {
		d.Hash = publish.Hex(in.Cluster.Hash())
	}
	s.FindSince(in)
	for i, came := range in.Since() {
		m := &d.Members[i]
		if m.State != view.Alive { // also this node, where it left
			came = 0
		}
		m.Since = seen.Since(m.Name, m.State, came)
	}
	s.markAnnounced(&d)
	d.GracePeriodMS = new(s.Config.GracePeriod.Milliseconds())
	d.Cluster, d.Valid, d.LeaseMS, d.At, d.MonoNS = s.Config.Cluster, valid, left.Milliseconds(), in.At, in.MonoNS
	return d
}

// self is how this node fares, which it alone knows for sure.
func (s *Source) self(seen *snapshot.Host) view.State {
	switch {
	case seen != nil && seen.Status.Group.Role == "left":
		return view.Left
	case s.Register().State != control.RegisterMember:
		return view.Joining // the view is one that this node was in before
	}
	return view.Alive
}

// beside is how a member of the view fares that is in this node's own group, which knows it though it may be
// cut off from all others.
func (s *Source) beside(m view.Identity, seen *snapshot.Host, in *snapshot.View) view.State {
	r := s.Register()
	switch {
	case seen == nil || !r.Leased(s.Now()) || r.Instance != in.Cluster.Instance:
		return view.Unknown
	case !seen.Register.Committed.Members.Has(m.Slot) && seen.Register.Committed.Seq > in.Cluster.Group(m.Group).Seq:
		return view.Gone // and the cluster does not know yet
	}
	return seen.Status.Group.States[m.Slot]
}

// others are the nodes of the groups that are known but not in the view.
func (s *Source) others(seen *snapshot.Host, in *snapshot.View, groups []config.Group) []publish.Member {
	nodes := 0
	for i := range groups {
		nodes += len(groups[i].Nodes)
	}
	o := outside{seen: seen, known: make(map[string]bool, nodes), configured: make(map[string]uint16, nodes), went: map[string]snapshot.Moment{}}
	for i := range groups {
		for _, name := range groups[i].Nodes {
			o.configured[name] = groups[i].ID
		}
	}
	flat, gone := in.Flat(), in.Gone()
	for i := range gone {
		o.went[gone[i].Name] = snapshot.MomentOf(gone[i].At)
	}
	if flat != nil {
		for i := range flat.Members {
			o.known[flat.Members[i].Name] = true
		}
	}
	if seen != nil {
		o.addBeside(s.Config.Own().ID, flat != nil)
	}
	if len(gone) > 0 {
		r := s.Register()
		o.addGone(gone, s.WhoLeft(), snapshot.FormAnew(&r))
	}
	for i := range groups {
		for _, name := range groups[i].Nodes {
			o.add(groups[i].ID, name, 0, view.Absent)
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
	known      map[string]bool // in the view, or listed
	configured map[string]uint16
	went       map[string]snapshot.Moment
	list       []publish.Member
}

// add lists a node. Nobody expects one that the configuration has no more, or has in another group; but who is about to
// come in may be newer than it.
func (o *outside) add(group uint16, name string, slot uint16, state view.State) {
	if at, ok := o.configured[name]; o.known[name] || state != view.Joining && (!ok || at != group) {
		return
	}
	o.known[name] = true
	o.list = append(o.list, publish.Member{Name: name, Group: group, Slot: slot, State: state, Since: o.seen.Since(name, state, o.went[name])})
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

// Tree implements publish.Source.
func (s *Source) Tree(ctx context.Context) publish.TreeDocument {
	d := s.View()
	var led publish.Structure
	if d.Valid {
		led = s.Structure(ctx)
	}
	in := s.Installed()
	groups := make([]publish.TreeBranch, 0, len(s.Config.Groups))
	for i := range s.Config.Groups {
		g := &s.Config.Groups[i]
		b := publish.TreeBranch{Group: g.ID, Name: g.Name, Down: []publish.Member{}}
		if in != nil {
			if held := in.Cluster.Group(g.ID); held != nil {
				b.Generation, b.Seq = held.Generation, held.Seq
			}
		}
		groups = append(groups, b)
	}
	slices.SortFunc(groups, func(a, b publish.TreeBranch) int { return cmp.Compare(a.Group, b.Group) })
	return publish.NewTree(&d, groups, led)
}
