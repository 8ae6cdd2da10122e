package hooks

import "rollcall/view"

// groupNames maps group numbers to the names of their members. The runner keeps the names of the whole view, so the
// daemon sends it only the groups that changed, and the work for ROLLCALL_NODES is done at the runner's normal
// priority.
type groupNames map[uint16][]string

// changedGroups returns the names in each group that differs between from and to. A group that was removed has none.
func changedGroups(from, to *view.Group) groupNames {
	changed := groupNames{}
	for previous, current := range view.ChangedLeaves(from, to) {
		if current == nil {
			changed[previous.Number] = nil
			continue
		}
		names := make([]string, len(current.Members))
		for i := range current.Members {
			names[i] = current.Members[i].Name
		}
		changed[current.Number] = names
	}
	return changed
}

// all returns the names of all groups, in no particular order.
func (g groupNames) all() (all []string) {
	for _, names := range g {
		all = append(all, names...)
	}
	return all
}
