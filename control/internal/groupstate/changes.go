package groupstate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"rollcall/control/protocol"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// GroupChanges compares two group states, either of which may be nil. It implements GroupStateCodec.Changes.
func GroupChanges(from, to *view.Group) (c protocol.Changes) {
	var groups [len(changeNames)][]string
	eachChanged(from, to, func(from, to *view.Group) {
		joined, removed := DiffMembers(membersOf(from), membersOf(to))
		c.Joined, c.Removed = append(c.Joined, joined...), append(c.Removed, removed...)
		note := func(f int) { groups[f] = append(groups[f], fmt.Sprintf("group %d", cmp.Or(to, from).Number)) }
		switch {
		case to == nil:
			note(groupRemoved)
			return
		case from == nil:
			note(groupAdded)
			return
		case to.Generation > from.Generation:
			note(groupReformed)
			return
		}
		if len(removed) > 0 {
			note(membersRemoved)
		}
		if len(joined) > 0 {
			note(membersAdded)
		}
	})
	var parts []string
	for f := range groups {
		if len(groups[f]) > 0 {
			parts = append(parts, hostlist.Fold(groups[f])+" "+changeNames[f])
		}
	}
	c.Why = strings.Join(parts, "; ")
	return c
}

// The ways in which a group of level 0 can change from one epoch to another, in the order in which they are reported.
const (
	groupRemoved = iota
	groupReformed
	membersRemoved
	groupAdded
	membersAdded
)

var changeNames = [...]string{
	groupRemoved: "out", groupReformed: "re-formed", membersRemoved: "removed members", groupAdded: "in", membersAdded: "admitted members",
}

func membersOf(g *view.Group) []view.Identity {
	if g == nil {
		return nil
	}
	return g.Members
}

// eachChanged calls visit for each group of level 0 that differs between two states. An argument of visit is nil if the
// group is missing from that state.
func eachChanged(from, to *view.Group, visit func(from, to *view.Group)) {
	sameDigest := from != nil && to != nil && from.Digest == to.Digest
	if from == to || sameDigest {
		return
	}
	if cmp.Or(to, from).Level == 0 {
		visit(from, to)
		return
	}
	var before, after []*view.Group
	if from != nil {
		before = from.Below
	}
	if to != nil {
		after = to.Below
	}
	for len(before) > 0 || len(after) > 0 {
		switch {
		case len(after) == 0 || len(before) > 0 && before[0].Number < after[0].Number:
			eachChanged(before[0], nil, visit)
			before = before[1:]
		case len(before) == 0 || after[0].Number < before[0].Number:
			eachChanged(nil, after[0], visit)
			after = after[1:]
		default:
			eachChanged(before[0], after[0], visit)
			before, after = before[1:], after[1:]
		}
	}
}

// DiffMembers returns the names of the incarnations that are only in b, and of those that are only in a. Both lists
// must be sorted by slot.
func DiffMembers(a, b []view.Identity) (joined, gone []string) {
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(b) == 0 || len(a) > 0 && a[0].Slot < b[0].Slot:
			gone, a = append(gone, a[0].Name), a[1:]
		case len(a) == 0 || b[0].Slot < a[0].Slot:
			joined, b = append(joined, b[0].Name), b[1:]
		default:
			if a[0] != b[0] {
				joined, gone = append(joined, b[0].Name), append(gone, a[0].Name)
			}
			a, b = a[1:], b[1:]
		}
	}
	return joined, gone
}

// LostMembers reports whether any member of old is missing from g.
func LostMembers(g, old *view.Group) bool {
	now := g.Members // Both lists are sorted by slot.
	for i := range old.Members {
		m := &old.Members[i]
		for len(now) > 0 && now[0].Slot < m.Slot {
			now = now[1:]
		}
		if len(now) == 0 || now[0] != *m {
			return true
		}
	}
	return slices.ContainsFunc(old.Below, func(o *view.Group) bool {
		now := g.Of(o.Number)
		return now == nil || now != o && LostMembers(now, o)
	})
}

// Contains reports whether the named node is a member of g or of a group below it.
func Contains(g *view.Group, name string) bool {
	for m := range g.All() {
		if m.Name == name {
			return true
		}
	}
	return false
}
