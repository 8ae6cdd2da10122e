package view

import "iter"

// Leaves yields the groups of level 0 in g, in the order of their numbers. A nil group has none.
func (g *Group) Leaves() iter.Seq[*Group] {
	return func(yield func(*Group) bool) { g.walkLeaves(yield) }
}

func (g *Group) walkLeaves(yield func(*Group) bool) bool {
	switch {
	case g == nil:
		return true
	case g.Level == 0:
		return yield(g)
	}
	for _, below := range g.Below {
		if !below.walkLeaves(yield) {
			return false
		}
	}
	return true
}

// Header returns what Flat returns, but without the members.
func (v *ClusterView) Header() *View {
	h := &View{Cluster: v.Cluster, Instance: v.Instance, Generation: v.Top.Generation, Epoch: v.Top.Seq, Leader: v.Leader, Virtual: v.Top.Virtual}
	if v.Top.Level == 0 {
		h.Group = v.Top.Number
	}
	return h
}

// ChangedLeaves yields the old and the new state of each group of level 0 whose digest differs between from and to, in
// the order of the groups' numbers. The state is nil if the group does not exist on that side. Either argument may be
// nil.
func ChangedLeaves(from, to *Group) iter.Seq2[*Group, *Group] {
	return func(yield func(before, after *Group) bool) {
		var old []*Group
		for g := range from.Leaves() {
			old = append(old, g)
		}
		for after := range to.Leaves() {
			for ; len(old) > 0 && old[0].Number < after.Number; old = old[1:] {
				if !yield(old[0], nil) {
					return
				}
			}
			var before *Group
			if len(old) > 0 && old[0].Number == after.Number {
				before, old = old[0], old[1:]
			}
			if (before == nil || before.Digest != after.Digest) && !yield(before, after) {
				return
			}
		}
		for _, before := range old {
			if !yield(before, nil) {
				return
			}
		}
	}
}

// Differing flattens two cluster views, leaving out the members that are identical in both. Compare returns the same
// for these views as for the complete ones, but Differing reads only the groups that changed. A nil argument yields an
// empty view.
func Differing(from, to *ClusterView) (before, after *View) {
	before, after = &View{}, &View{}
	var fromTop, toTop *Group
	if from != nil {
		before, fromTop = from.Header(), from.Top
	}
	if to != nil {
		after, toTop = to.Header(), to.Top
	}
	for old, changed := range ChangedLeaves(fromTop, toTop) {
		before.Members = appendMissing(before.Members, old, changed)
		after.Members = appendMissing(after.Members, changed, old)
	}
	return before, after
}

// appendMissing appends the members of g that other does not contain. Either group may be nil.
func appendMissing(list []Identity, g, other *Group) []Identity {
	switch {
	case g == nil:
		return list
	case other == nil:
		return append(list, g.Members...)
	}
	rest := other.Members
	for _, m := range g.Members {
		for len(rest) > 0 && rest[0].Slot < m.Slot {
			rest = rest[1:]
		}
		if len(rest) == 0 || rest[0] != m {
			list = append(list, m)
		}
	}
	return list
}
