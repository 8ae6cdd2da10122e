package groupstate

import (
	"cmp"
	"fmt"
	"strings"

	"rollcall/control/internal/protocol"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// GroupChanges is what Contents.Changes gives.
func GroupChanges(from, to *view.Group) (c protocol.Changes) {
	var groups [len(fates)][]string
	eachChanged(from, to, func(from, to *view.Group) {
		joined, removed := DiffMembers(membersOf(from), membersOf(to))
		c.Joined, c.Removed = append(c.Joined, joined...), append(c.Removed, removed...)
		became := func(f int) { groups[f] = append(groups[f], fmt.Sprintf("group %d", cmp.Or(to, from).Number)) }
		switch {
		case to == nil:
			became(fateOut)
			return
		case from == nil:
			became(fateIn)
			return
		case to.Generation > from.Generation:
			became(fateAnew)
			return
		}
		if len(removed) > 0 {
			became(fateLess)
		}
		if len(joined) > 0 {
			became(fateMore)
		}
	})
	var what []string
	for f := range groups {
		if len(groups[f]) > 0 {
			what = append(what, hostlist.Fold(groups[f])+" "+fates[f])
		}
	}
	c.Why = strings.Join(what, "; ")
	return c
}

// What becomes of groups of level 0 from one epoch to another, as far as their contents tell.
const (
	fateOut = iota
	fateAnew
	fateLess
	fateIn
	fateMore
)

var fates = [...]string{
	fateOut: "out", fateAnew: "formed anew", fateLess: "removed members", fateIn: "in", fateMore: "let members in",
}

func membersOf(g *view.Group) []view.Identity {
	if g == nil {
		return nil
	}
	return g.Members
}

// eachChanged tells of the groups of level 0 in which two contents differ: nil is for one that is not there.
func eachChanged(from, to *view.Group, tell func(from, to *view.Group)) {
	if from == to || from != nil && to != nil && from.Digest == to.Digest {
		return
	}
	if cmp.Or(to, from).Level == 0 {
		tell(from, to)
		return
	}
	var was, is []*view.Group
	if from != nil {
		was = from.Below
	}
	if to != nil {
		is = to.Below
	}
	for len(was) > 0 || len(is) > 0 {
		switch {
		case len(is) == 0 || len(was) > 0 && was[0].Number < is[0].Number:
			eachChanged(was[0], nil, tell)
			was = was[1:]
		case len(was) == 0 || is[0].Number < was[0].Number:
			eachChanged(nil, is[0], tell)
			is = is[1:]
		default:
			eachChanged(was[0], is[0], tell)
			was, is = was[1:], is[1:]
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
	now := g.Members // by slot, as the old ones
	for i := range old.Members {
		m := &old.Members[i]
		for len(now) > 0 && now[0].Slot < m.Slot {
			now = now[1:]
		}
		if len(now) == 0 || now[0] != *m {
			return true
		}
	}
	for _, o := range old.Below {
		if now := g.Of(o.Number); now == nil || now != o && LostMembers(now, o) {
			return true
		}
	}
	return false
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
