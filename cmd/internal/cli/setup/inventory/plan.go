package inventory

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/names"
	"rollcall/control/rules"
	"rollcall/view/hostlist"
)

// Plan forms groups of at most size nodes, and keeps racks whole if they fit. Each group has a unique name or none.
func Plan(racks []Rack, size int) ([]config.Group, error) { return plan(racks, size, nil) }

// plan is like Plan, but leaves room for the existing groups in old and avoids their names.
func plan(racks []Rack, size int, old []config.Group) ([]config.Group, error) {
	if size < 1 || size > config.GroupNodesMax {
		return nil, fmt.Errorf("invalid group size %d; use 1 to %d", size, config.GroupNodesMax)
	}
	room := config.GroupsMax - len(old)
	drafts := draftGroups(racks, size, false)
	if len(drafts) > room {
		drafts = draftGroups(racks, size, true)
	}
	if len(drafts) > room {
		return nil, tooManyGroupsError(size)
	}
	groups := make([]config.Group, len(drafts))
	for i := range drafts {
		groups[i] = config.Group{ID: uint16(i), Nodes: drafts[i].nodes}
	}
	nameGroups(groups, drafts, racks, old)
	return groups, nil
}

// draft is a planned group. It holds a part of one rack, or one or more whole neighboring racks.
type draft struct {
	parent      string
	first, last string // first and last are the names of the first and the last rack.
	part        bool   // part is true if the rack was split.
	nodes       []string
}

// draftGroups splits large racks and merges small neighbors below the same switch. If mergeAny is true, it also merges
// neighbors below different switches.
func draftGroups(racks []Rack, size int, mergeAny bool) []draft {
	var drafts []draft
	for _, r := range racks {
		if n := len(drafts); n > 0 {
			d := &drafts[n-1]
			neighbors := mergeAny || d.parent == r.Parent && r.Parent != ""
			if neighbors && !d.part && len(d.nodes)+len(r.Nodes) <= size {
				d.last, d.nodes = r.Name, append(slices.Clip(d.nodes), r.Nodes...)
				continue
			}
		}
		parts := (len(r.Nodes) + size - 1) / size
		for i := range parts {
			from, to := len(r.Nodes)*i/parts, len(r.Nodes)*(i+1)/parts
			drafts = append(drafts, draft{parent: r.Parent, first: r.Name, last: r.Name, part: parts > 1, nodes: r.Nodes[from:to]})
		}
	}
	return drafts
}

// nameGroups names groups after their racks. The parts of a split rack get numbered names that no rack or group uses. A
// group stays unnamed if its name would be ambiguous or invalid.
func nameGroups(groups []config.Group, drafts []draft, racks []Rack, old []config.Group) {
	racked, taken := map[string]bool{}, map[string]bool{}
	for i := range racks {
		racked[racks[i].Name] = true
	}
	for i := range old {
		taken[old[i].Name] = true
	}
	for i, d := range drafts {
		name := d.first
		switch {
		case name == "":
			continue
		case d.part:
			for n := 1; racked[name] || taken[name]; n++ {
				name = d.first + "." + strconv.Itoa(n)
			}
		case d.first != d.last:
			if name += "-" + d.last; racked[name] {
				continue
			}
		}
		if !taken[name] && rules.ValidName(name) == nil {
			groups[i].Name, taken[name] = name, true
		}
	}
}

// Extend is like Plan for a cluster that already has groups. Every node stays in its group and groups keep their ids.
// New nodes fill the groups of their rack before they form new groups. The notes describe each change, and each node
// that the topology would now place elsewhere.
func Extend(old []config.Group, racks []Rack, size int) (groups []config.Group, notes []string, err error) {
	racks = withInventoryNames(old, racks)
	rackOf := map[string]int{}
	for i := range racks {
		for _, node := range racks[i].Nodes {
			rackOf[node] = i
		}
	}
	placed := map[string]bool{}
	taken := map[uint16]bool{}
	for _, g := range old {
		taken[g.ID] = true
		var stay, gone []string
		for _, node := range g.Nodes {
			placed[node] = true
			if _, there := rackOf[node]; there {
				stay = append(stay, node)
			} else {
				gone = append(gone, node)
			}
		}
		if len(gone) > 0 {
			notes = append(notes, fmt.Sprintf("group %d: removed %s", g.ID, hostlist.Fold(gone)))
		}
		if len(stay) == 0 {
			notes = append(notes, fmt.Sprintf("group %d: dropped, because no node is left", g.ID))
			continue
		}
		g.Nodes = stay
		groups = append(groups, g)
	}
	for i := range groups {
		notes = append(notes, movedNodeNotes(&groups[i], racks, rackOf)...)
	}
	var rest []Rack
	for i, r := range racks {
		added := slices.DeleteFunc(slices.Clone(r.Nodes), func(node string) bool { return placed[node] })
		for len(added) > 0 {
			g := groupForRack(groups, size, i, rackOf)
			if g == nil {
				break
			}
			n := min(len(added), size-len(g.Nodes))
			notes = append(notes, fmt.Sprintf("group %d: added %s", g.ID, hostlist.Fold(added[:n])))
			g.Nodes = append(slices.Clip(g.Nodes), added[:n]...)
			added = added[n:]
		}
		if r.Nodes = added; len(added) > 0 {
			rest = append(rest, r)
		}
	}
	more, err := plan(rest, size, groups)
	if err != nil {
		return nil, nil, err
	}
	for _, g := range more {
		id, ok := allocateID(taken)
		if !ok {
			return nil, nil, tooManyGroupsError(size)
		}
		g.ID = id
		notes = append(notes, fmt.Sprintf("group %d: created with %s", g.ID, hostlist.Fold(g.Nodes)))
		groups = append(groups, g)
	}
	return groups, notes, nil
}

// withInventoryNames respells each node as the existing inventory does, which may use a longer or shorter domain.
func withInventoryNames(old []config.Group, racks []Rack) []Rack {
	hosts, given := names.Hosts{}, map[string]bool{}
	for i := range old {
		for _, node := range old[i].Nodes {
			hosts.Add(node)
		}
	}
	for i := range racks {
		for _, node := range racks[i].Nodes {
			given[node] = true
		}
	}
	racks = slices.Clone(racks)
	for i := range racks {
		nodes := slices.Clone(racks[i].Nodes)
		for j, node := range nodes {
			if before := hosts.Find(node); before != "" && !given[before] {
				nodes[j], given[before] = before, true
			}
		}
		racks[i].Nodes = nodes
	}
	return racks
}

// movedNodeNotes reports the nodes of a group that are now in a different rack than most of the group.
func movedNodeNotes(g *config.Group, racks []Rack, rackOf map[string]int) (notes []string) {
	home, _ := mainRack(g, rackOf)
	byRack := map[int][]string{}
	var order []int
	for _, node := range g.Nodes {
		// Merged racks share a parent switch and belong together.
		if r := rackOf[node]; r != home && (racks[r].Parent == "" || racks[r].Parent != racks[home].Parent) {
			if byRack[r] == nil {
				order = append(order, r)
			}
			byRack[r] = append(byRack[r], node)
		}
	}
	for _, r := range order {
		notes = append(notes, fmt.Sprintf("group %d: keeping %s, although the topology now places it on %s; to move it, edit the file",
			g.ID, hostlist.Fold(byRack[r]), racks[r].Name))
	}
	return notes
}

// mainRack returns the rack that contains the most nodes of the group.
func mainRack(g *config.Group, rackOf map[string]int) (rack, count int) {
	counts := map[int]int{}
	for _, node := range g.Nodes {
		r := rackOf[node]
		counts[r]++
		if n := counts[r]; n > count || n == count && r < rack {
			rack, count = r, n
		}
	}
	return rack, count
}

// groupForRack returns the group that has the most nodes of the rack and is not full, or nil if there is none.
func groupForRack(groups []config.Group, size, rack int, rackOf map[string]int) *config.Group {
	var best *config.Group
	most := 0
	for i := range groups {
		g := &groups[i]
		n := 0
		for _, node := range g.Nodes {
			if r, ok := rackOf[node]; ok && r == rack {
				n++
			}
		}
		if n > most && len(g.Nodes) < size {
			best, most = g, n
		}
	}
	return best
}

// allocateID takes the id after the highest one in use. It reuses a lower id only if no higher one is left, so that an
// old id rarely gets a new meaning.
func allocateID(taken map[uint16]bool) (id uint16, ok bool) {
	next, lowest := 0, -1
	for n := range config.GroupsMax {
		if taken[uint16(n)] {
			next = n + 1
		} else if lowest < 0 {
			lowest = n
		}
	}
	switch {
	case next < config.GroupsMax:
		id = uint16(next)
	case lowest >= 0:
		id = uint16(lowest)
	default:
		return 0, false
	}
	taken[id] = true
	return id, true
}

// ReadHostlist returns the nodes of a hostlist as one rack.
func ReadHostlist(list string) ([]Rack, error) {
	names, err := hostlist.Expand(list)
	if err == nil {
		err = validNames(names)
	}
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, errors.New("the hostlist contains no node")
	}
	seen := map[string]bool{}
	var twice []string
	for _, name := range names {
		if seen[name] {
			twice = append(twice, name)
		}
		seen[name] = true
	}
	if twice != nil {
		return nil, fmt.Errorf("the hostlist contains %.200s more than once; list each node once", hostlist.Fold(twice))
	}
	return []Rack{{Nodes: hostlist.Sorted(names)}}, nil
}

// tooManyGroupsError returns the error for nodes that do not fit into groups of the given size.
func tooManyGroupsError(size int) error {
	if size < config.GroupNodesMax {
		return fmt.Errorf("more than %d groups would be needed; use a --size larger than %d", config.GroupsMax, size)
	}
	return fmt.Errorf(
		"more than %d groups of %d nodes would be needed, which is the most that a cluster can have; divide the nodes among several clusters",
		config.GroupsMax, size)
}
