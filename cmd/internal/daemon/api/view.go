package api

import (
	"cmp"
	"context"
	"slices"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/publish"
)

// View implements apiserver.Source.
func (s *Source) View() publish.Document {
	in, l := s.currentView()
	if in == nil {
		in = &snapshot.View{}
	}
	return s.document(in, l, s.Config.Groups)
}

// membersOf returns the entries of View for one group.
func (s *Source) membersOf(g *config.Group) []publish.Member {
	part := &snapshot.View{}
	in, l := s.currentView()
	if in != nil {
		part = in.Of(g.ID)
	}
	d := s.document(part, l, []config.Group{*g})
	// document also lists nodes that are joining this node's group.
	return slices.DeleteFunc(d.Members, func(m publish.Member) bool { return m.Group != g.ID })
}

// document describes a view, and the nodes of the given groups that are not in it.
func (s *Source) document(in *snapshot.View, l lease, groups []config.Group) publish.Document {
	o := s.observer(in, l.valid)
	var group *view.Group // The members are ordered by group.
	state := func(m view.Identity) view.State {
		if group == nil || group.Number != m.Group {
			group = in.Cluster.Group(m.Group)
		}
		return o.StateOf(nodeIn(group, m))
	}
	flat := in.Flat()
	d := newDocument(flat, state, s.nonMembers(o, flat, in.Gone(), groups))
	if in.Cluster != nil {
		d.Hash = publish.Hex(in.Cluster.Hash())
	}
	s.FetchMemberTimes(in)
	for i, joinedAt := range in.Since() {
		m := &d.Members[i]
		if m.State != view.Alive { // This includes the local node after it has left.
			joinedAt = 0
		}
		m.Since = o.Host.Since(m.Name, m.State, joinedAt)
	}
	s.markAnnounced(&d)
	if !l.valid {
		d.Hint = s.suspectHeads()
	}
	for i := range d.Members {
		m := &d.Members[i]
		m.Off = (m.State == view.Absent || m.State == view.Left) && s.Config.NormallyOff[m.Name]
	}
	known := s.KnownFindings()
	d.SetFindings(known.List)
	d.FindingsOmitted = known.Omitted
	d.GracePeriodMS = new(s.Config.GracePeriod.Milliseconds())
	d.Cluster, d.Valid, d.LeaseMS, d.At, d.MonoNS = s.Config.Cluster, l.valid, l.left.Milliseconds(), in.At, in.MonoNS
	return d
}

// observer collects what is needed to choose the states of nodes. The argument in is the view that is being described,
// which may be nil or empty, and valid says whether that view is valid.
func (s *Source) observer(in *snapshot.View, valid bool) *snapshot.Observer {
	r, hasView := s.Register(), in != nil && in.Cluster != nil
	return &snapshot.Observer{
		Self: s.Config.Node, Group: s.Config.OwnGroup().ID, Host: s.Host(),
		IsMember:   r.State == rules.RegisterMember,
		GroupIsLed: r.Leased(s.Now()) && (!hasView || r.Instance == in.Cluster.Instance),
		HasView:    hasView, IsValid: valid,
		AwaitsHistory: hasView && s.AwaitsMemberTimes(), ReformTime: snapshot.ReformTime(&r),
	}
}

// nodeIn describes a member of a group's state.
func nodeIn(g *view.Group, m view.Identity) snapshot.Node {
	return snapshot.Node{Name: m.Name, Group: m.Group, InView: true, Slot: m.Slot, Generation: g.Generation, Seq: g.Seq}
}

// ViewSize implements apiserver.Source.
func (s *Source) ViewSize() int {
	if in := s.Installed(); in != nil {
		return in.Len()
	}
	return 0
}

// Tree implements apiserver.Source.
func (s *Source) Tree(ctx context.Context) publish.TreeDocument { return s.treeOf(ctx, s.View()) }

// treeOf arranges the nodes of a view by group.
func (s *Source) treeOf(ctx context.Context, d publish.Document) publish.TreeDocument {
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
