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

// membersOf returns the entries of View for one group.
func (s *Source) membersOf(g *config.Group) []publish.Member {
	part := &snapshot.View{}
	if in := s.Installed(); in != nil {
		part = in.Of(g.ID)
	}
	d := s.document(part, []config.Group{*g})
	// document also lists nodes that are joining this node's group.
	return slices.DeleteFunc(d.Members, func(m publish.Member) bool { return m.Group != g.ID })
}

// document describes a view, and the nodes of the given groups that are not in it.
func (s *Source) document(in *snapshot.View, groups []config.Group) publish.Document {
	host := s.Host()
	valid, left := s.Lease(in.Cluster)
	own := s.Config.OwnGroup().ID
	state := func(m view.Identity) view.State {
		switch {
		case m.Name == s.Config.Node:
			return s.ownState(host)
		case m.Group == own:
			return s.peerState(m, host, in)
		case !valid:
			return view.Unknown
		}
		return view.Alive // Only the node's own group knows whether it is stale or suspect.
	}
	flat := in.Flat()
	d := newDocument(flat, state, s.nonMembers(host, flat, in.Gone(), groups))
	if in.Cluster != nil {
		d.Hash = publish.Hex(in.Cluster.Hash())
	}
	s.FetchMemberTimes(in)
	for i, joinedAt := range in.Since() {
		m := &d.Members[i]
		if m.State != view.Alive { // This includes the local node after it has left.
			joinedAt = 0
		}
		m.Since = host.Since(m.Name, m.State, joinedAt)
	}
	s.markAnnounced(&d)
	d.GracePeriodMS = new(s.Config.GracePeriod.Milliseconds())
	d.Cluster, d.Valid, d.LeaseMS, d.At, d.MonoNS = s.Config.Cluster, valid, left.Milliseconds(), in.At, in.MonoNS
	return d
}

// ownState returns the state of the local node.
func (s *Source) ownState(host *snapshot.Host) view.State {
	switch {
	case host != nil && host.Status.Group.Role == "left":
		return view.Left
	case s.Register().State != control.RegisterMember:
		return view.Joining // The view dates from an earlier membership of this node.
	}
	return view.Alive
}

// peerState returns the state of another member of this node's group. The group knows that state even while it is
// partitioned from the rest of the cluster.
func (s *Source) peerState(m view.Identity, host *snapshot.Host, in *snapshot.View) view.State {
	r := s.Register()
	switch {
	case host == nil || !r.Leased(s.Now()) || r.Instance != in.Cluster.Instance:
		return view.Unknown
	case !host.Register.Committed.Members.Has(m.Slot) && host.Register.Committed.Seq > in.Cluster.Group(m.Group).Seq:
		return view.Gone // The cluster's view does not show the removal yet.
	}
	return host.Status.Group.States[m.Slot]
}

// Tree implements publish.Source.
func (s *Source) Tree(ctx context.Context) publish.TreeDocument {
	d := s.View()
	var structure publish.Structure
	if d.Valid {
		structure = s.Structure(ctx)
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
	return publish.NewTree(&d, groups, structure)
}
