package view

import (
	"cmp"
	"slices"
)

// Diff lists the membership changes between two views. Each list is sorted by group and then by slot.
type Diff struct {
	// Joined lists the members whose names appear only in the later view.
	Joined []Identity
	// Removed lists the members whose names appear only in the earlier view.
	Removed []Identity
	// Restarted lists the members that appear in both views with a different incarnation, group or slot. It holds their
	// identities in the later view. Such a node has rejoined, but has not necessarily rebooted.
	Restarted []Identity
}

// Empty reports whether both views have the same members.
func (d *Diff) Empty() bool {
	return len(d.Joined) == 0 && len(d.Removed) == 0 && len(d.Restarted) == 0
}

// Compare returns the changes that lead from one view to another. A nil view counts as a view without members.
func Compare(from, to *View) Diff {
	var d Diff
	before, after := byName(from), byName(to)
	for len(before) > 0 || len(after) > 0 {
		switch {
		case len(after) == 0 || len(before) > 0 && before[0].Name < after[0].Name:
			d.Removed = append(d.Removed, before[0])
			before = before[1:]
		case len(before) == 0 || after[0].Name < before[0].Name:
			d.Joined = append(d.Joined, after[0])
			after = after[1:]
		default:
			if before[0] != after[0] {
				d.Restarted = append(d.Restarted, after[0])
			}
			before, after = before[1:], after[1:]
		}
	}
	for _, list := range [][]Identity{d.Joined, d.Removed, d.Restarted} {
		slices.SortFunc(list, bySlot)
	}
	return d
}

// Member returns the member with the given name, or nil if there is none. It takes linear time.
func (v *View) Member(name string) *Identity {
	for i := range v.Members {
		if v.Members[i].Name == name {
			return &v.Members[i]
		}
	}
	return nil
}

func byName(v *View) []Identity {
	if v == nil {
		return nil
	}
	list := slices.Clone(v.Members)
	slices.SortFunc(list, func(a, b Identity) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), bySlot(a, b))
	})
	return list
}

func bySlot(a, b Identity) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.Name, b.Name))
}
