package snapshot

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"rollcall/view"
)

// goneMaxPerGroup limits the departed nodes that are remembered for one group. Only a group whose nodes are renamed
// several times can reach it.
const goneMaxPerGroup = 1024

// groupHistory records when the nodes of one group joined and left the view. It is immutable once its View is
// installed, and successive views share it for as long as the group does not change.
type groupHistory struct {
	number  uint16
	digest  uint64          // the group's digest; 0 if the group is not in the view or the digest is unknown
	members []view.Identity // in slot order
	since   []Moment        // when each member joined; 0 if unknown
	gone    []Departed      // the oldest departure first
}

// histories lists the groups that have members or departed nodes, in the order of their numbers.
type histories []*groupHistory

func (h histories) search(number uint16) (int, bool) {
	return slices.BinarySearchFunc(h, number, func(g *groupHistory, n uint16) int { return cmp.Compare(g.number, n) })
}

// find returns the history of a group, which is empty if nothing is known about the group.
func (h histories) find(number uint16) *groupHistory {
	if i, found := h.search(number); found {
		return h[i]
	}
	return &groupHistory{number: number}
}

// put adds or replaces the history of a group.
func (h *histories) put(g *groupHistory) {
	if i, found := h.search(g.number); found {
		(*h)[i] = g
	} else {
		*h = slices.Insert(*h, i, g)
	}
}

// joinedAt returns the time at which m joined, and whether m is a member.
func (g *groupHistory) joinedAt(m view.Identity) (Moment, bool) {
	i, found := slices.BinarySearchFunc(g.members, m.Slot, func(o view.Identity, slot uint16) int { return cmp.Compare(o.Slot, slot) })
	if !found || g.members[i] != m {
		return 0, false
	}
	return g.since[i], true
}

// advance returns the histories after v was installed. New members get the time joinedAt, and departed nodes get
// leftAt. It skips the members of any group whose digest did not change.
func (h histories) advance(v *view.ClusterView, joinedAt Moment, leftAt time.Time) histories {
	next := slices.Clone(h)
	var previous, current view.View // the members that differ
	for g := range v.Top.Leaves() {
		if old := h.find(g.Number); old.digest == 0 || old.digest != g.Digest {
			next.put(old.update(g, joinedAt, &previous, &current))
		}
	}
	for _, old := range h {
		if len(old.members) > 0 && v.Group(old.number) == nil {
			previous.Members = append(previous.Members, old.members...)
			next.put(&groupHistory{number: old.number, gone: old.gone})
		}
	}
	if len(h) == 0 {
		return next // no node can have left or returned
	}
	d := view.Compare(&previous, &current)
	next.forget(d.Joined)
	next.remember(d.Removed, leftAt)
	return next
}

// update returns the history with the group's new state. It appends the members that only the old state contains to
// previous, and those that only the new state contains to current.
func (g *groupHistory) update(state *view.Group, joinedAt Moment, previous, current *view.View) *groupHistory {
	next := &groupHistory{number: g.number, digest: state.Digest, members: state.Members, since: make([]Moment, len(state.Members)), gone: g.gone}
	old := 0
	for i, m := range state.Members {
		for ; old < len(g.members) && g.members[old].Slot <= m.Slot && g.members[old] != m; old++ {
			previous.Members = append(previous.Members, g.members[old])
		}
		if old < len(g.members) && g.members[old] == m {
			next.since[i] = g.since[old]
			old++
		} else {
			next.since[i] = joinedAt
			current.Members = append(current.Members, m)
		}
	}
	previous.Members = append(previous.Members, g.members[old:]...)
	if slices.ContainsFunc(g.gone, func(m Departed) bool { return m.Whole }) { // the group is back
		next.gone = slices.Clone(g.gone)
		for i := range next.gone {
			next.gone[i].Whole = false
		}
	}
	return next
}

// forget deletes the departures of nodes that have joined. It searches the other groups only for a node that did not
// depart from the group that it joined, because such a node may have moved.
func (h histories) forget(joined []view.Identity) {
	if !slices.ContainsFunc(h, func(g *groupHistory) bool { return len(g.gone) > 0 }) {
		return
	}
	names, groups := map[string]bool{}, map[uint16]bool{}
	for _, m := range joined {
		names[m.Name], groups[m.Group] = true, true
	}
	for _, own := range []bool{true, false} {
		for i, g := range h {
			if len(names) > 0 && groups[g.number] == own {
				h[i] = g.without(names)
			}
		}
	}
}

// without returns the history without the departures of the named nodes, and deletes the names that it found.
func (g *groupHistory) without(names map[string]bool) *groupHistory {
	named := func(m Departed) bool { return names[m.Name] }
	if !slices.ContainsFunc(g.gone, named) {
		return g
	}
	next := *g
	next.gone = slices.DeleteFunc(slices.Clone(g.gone), named)
	for i := range g.gone {
		delete(names, g.gone[i].Name)
	}
	return &next
}

// remember records departures. The nodes must be ordered by group.
func (h *histories) remember(removed []view.Identity, at time.Time) {
	for len(removed) > 0 {
		g := *h.find(removed[0].Group)
		g.gone = slices.Clip(g.gone) // earlier views share the array
		for ; len(removed) > 0 && removed[0].Group == g.number; removed = removed[1:] {
			g.gone = append(g.gone, Departed{Identity: removed[0], At: at, Whole: g.digest == 0})
		}
		g.gone = g.gone[max(0, len(g.gone)-goneMaxPerGroup):]
		h.put(&g)
	}
}

// splitByGroup builds histories from flat lists. The members must be ordered by group and slot, with one time each.
func splitByGroup(members []view.Identity, since []Moment, gone []Departed) histories {
	groups := map[uint16]*groupHistory{}
	for start, end := 0, 0; start < len(members); start = end {
		number := members[start].Group
		for end < len(members) && members[end].Group == number {
			end++
		}
		groups[number] = &groupHistory{number: number, members: members[start:end], since: since[start:end]}
	}
	for _, m := range gone {
		if groups[m.Group] == nil {
			groups[m.Group] = &groupHistory{number: m.Group}
		}
		groups[m.Group].gone = append(groups[m.Group].gone, m)
	}
	return slices.SortedFunc(maps.Values(groups), func(a, b *groupHistory) int { return cmp.Compare(a.number, b.number) })
}
