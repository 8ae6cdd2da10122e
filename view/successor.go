package view

import "slices"

// deduceMost bounds what Successor hashes, in bytes: a millisecond of a processor at most.
const deduceMost = 512 << 10

// Successor is the content of the top group with that seq and digest, where it is what one failure made of g: the same
// groups, one group less, or one member less in one of them. Whoever knows g and the digest can tell by itself what
// happened. It is nil where something else did, or where there are too many nodes to try them all.
func (g *Group) Successor(cluster string, instance uint32, seq, digest uint64) *Group {
	if g.Level == 0 || g.costOfDeducing() > deduceMost {
		return nil
	}
	next := *g
	next.Seq = seq
	fits := func() bool {
		next.Digest = next.hash(cluster, instance)
		return next.Digest == digest
	}
	if fits() || next.lose(cluster, instance, fits) {
		return &next
	}
	return nil
}

// lose takes one group or one member after the other from a copy of a group, and stops where that fits. Every daemon
// does so when time is short: all tries share their memory.
func (g *Group) lose(cluster string, instance uint32, fits func() bool) bool {
	if g.Level == 0 {
		return loseOne(&g.Members, fits)
	}
	below := g.Below
	if loseOne(&g.Below, fits) {
		return true
	}
	g.Below = slices.Clone(below)
	next := new(Group)
	for i, old := range below {
		*next = *old
		next.Seq++
		g.Below[i] = next
		if next.lose(cluster, instance, func() bool { next.Digest = next.hash(cluster, instance); return fits() }) {
			return true
		}
		g.Below[i] = old
	}
	return false
}

// loseOne replaces a list by one that lacks each element in turn, until that fits.
func loseOne[T any](l *[]T, fits func() bool) bool {
	all := *l
	if len(all) == 0 {
		return false
	}
	*l = slices.Clone(all[1:])
	for i := 0; !fits(); i++ {
		if i == len(*l) {
			return false
		}
		(*l)[i] = all[i]
	}
	return true
}

// costOfDeducing is how many bytes all variants of the group take to hash, about.
func (g *Group) costOfDeducing() int {
	const entry = 32 // a member, or a group below
	own := entry * (len(g.Members) + len(g.Below))
	cost := own * len(g.Members)
	for _, o := range g.Below {
		cost += o.costOfDeducing() + own*(1+o.Len())
	}
	return cost
}
