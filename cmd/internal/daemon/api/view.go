package api

import (
	"cmp"
	"context"
	"slices"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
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
	seen := s.Host()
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
	flat := in.Flat()
	d := newDocument(flat, state, s.others(seen, flat, in.Gone(), groups))
	if in.Cluster != nil {
		d.Hash = publish.Hex(in.Cluster.Hash())
	}
	s.FetchMemberTimes(in)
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
