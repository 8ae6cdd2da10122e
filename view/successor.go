package view

import "slices"

// maxGuessBytes limits how many bytes Successor hashes. It amounts to about one millisecond of CPU time.
const maxGuessBytes = 512 << 10

// Successor reconstructs the next state of the top group g from its sequence number and digest. It tries every state
// that at most one failure can produce: no change, one group fewer, or one member fewer in one group. It returns nil if
// none of these matches the digest, or if the cluster is too large to try them all.
//
// Deprecated: Successor works only for single failures in clusters of up to about 250 nodes. Use Between and
// Delta.Apply to transfer a change.
func (g *Group) Successor(cluster string, instance uint32, seq, digest uint64) *Group {
	if g.Level == 0 || g.guessCost() > maxGuessBytes {
		return nil
	}
	next := *g
	next.Seq = seq
	fits := func() bool {
		next.Digest = next.hash(cluster, instance)
		return next.Digest == digest
	}
	if fits() || next.tryRemovals(cluster, instance, fits) {
		return &next
	}
	return nil
}

// tryRemovals removes each group or member from g in turn, and stops as soon as fits returns true. It modifies g, which
// must be a copy. All attempts share their memory.
func (g *Group) tryRemovals(cluster string, instance uint32, fits func() bool) bool {
	if g.Level == 0 {
		return tryWithoutEach(&g.Members, fits)
	}
	below := g.Below
	if tryWithoutEach(&g.Below, fits) {
		return true
	}
	g.Below = slices.Clone(below)
	next := new(Group)
	for i, old := range below {
		*next = *old
		next.Seq++
		g.Below[i] = next
		if next.tryRemovals(cluster, instance, func() bool { next.Digest = next.hash(cluster, instance); return fits() }) {
			return true
		}
		g.Below[i] = old
	}
	return false
}

// tryWithoutEach sets *l to a copy that lacks each element in turn, and stops as soon as fits returns true.
func tryWithoutEach[T any](l *[]T, fits func() bool) bool {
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

// guessCost estimates how many bytes Successor has to hash to try all variants of g.
func (g *Group) guessCost() int {
	const entry = 32 // approximate bytes per member or child group
	own := entry * (len(g.Members) + len(g.Below))
	cost := own * len(g.Members)
	for _, o := range g.Below {
		cost += o.guessCost() + own*(1+o.Len())
	}
	return cost
}
