package api

import (
	"cmp"
	"slices"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/view"
	"rollcall/view/publish"
)

// nonMembers returns the known nodes of the given groups that are not in the view.
func (s *Source) nonMembers(observer *snapshot.Observer, flat *view.View, gone []snapshot.Departed, groups []config.Group) []publish.Member {
	o := newNonMemberList(observer, flat, groups)
	for i := range gone {
		o.departures[gone[i].Name] = &gone[i]
	}
	if len(gone) > 0 {
		observer.LeftByEvents = s.GracefulLeavers()
	}
	if host := observer.Host; host != nil && host.Status.Group.Roster != nil {
		for _, entry := range host.Status.Group.Roster.Entries {
			o.add(observer.Group, entry.Name, entry.Slot)
		}
	}
	for i := range gone {
		o.add(gone[i].Group, gone[i].Name, gone[i].Slot)
	}
	for i := range groups { // The configuration is usually in order, which makes the sort cheap.
		for _, name := range groups[i].Nodes {
			if _, missing := o.configured[name]; missing && !o.known[name] { // These names are unique, so they need no record.
				o.list = append(o.list, o.member(groups[i].ID, name, 0))
			}
		}
	}
	slices.SortFunc(o.list, func(a, b publish.Member) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Name, b.Name))
	})
	return o.list
}

// nonMemberList collects nodes that are not in the view. If a node is added twice, the first entry wins.
type nonMemberList struct {
	observer   *snapshot.Observer
	known      map[string]bool   // of the nodes that might be listed, those that are in the view or already listed
	configured map[string]uint16 // the group of each configured node that the view does not have in that group
	departures map[string]*snapshot.Departed
	list       []publish.Member
}

// newNonMemberList finds the nodes that might have to be listed. Its maps contain only those nodes, because maps of all
// nodes would take 5 MB for each request in the largest cluster. Flat is nil if there is no view.
func newNonMemberList(observer *snapshot.Observer, flat *view.View, groups []config.Group) *nonMemberList {
	members := cmp.Or(flat, &view.View{}).Members
	missing := (&config.Config{Groups: groups}).Size() - len(members)
	o := &nonMemberList{
		observer: observer, known: map[string]bool{},
		configured: make(map[string]uint16, max(missing, 0)), departures: map[string]*snapshot.Departed{},
	}
	present := map[string]bool{}
	for i := range groups {
		g := &groups[i]
		clear(present)
		at, _ := slices.BinarySearchFunc(members, g.ID, func(m view.Identity, id uint16) int { return cmp.Compare(m.Group, id) })
		for ; at < len(members) && members[at].Group == g.ID; at++ {
			present[members[at].Name] = true
		}
		for _, name := range g.Nodes {
			if !present[name] {
				o.configured[name] = g.ID
			}
		}
	}
	inRoster := map[string]bool{}
	if host := observer.Host; host != nil && host.Status.Group.Roster != nil {
		for _, seat := range host.Status.Group.Roster.Entries {
			inRoster[seat.Name] = true
		}
	}
	for _, m := range members {
		if _, moved := o.configured[m.Name]; moved || inRoster[m.Name] {
			o.known[m.Name] = true
		}
	}
	capacity := len(o.configured)
	if capacity > len(members) {
		capacity += len(members) // for newDocument
	}
	o.list = make([]publish.Member, 0, capacity)
	return o
}

// newDocument is publish.NewDocument, but it avoids a copy of others if they are the majority, as during a cold start.
func newDocument(flat *view.View, state func(view.Identity) view.State, others []publish.Member) publish.Document {
	if len(others) == 0 || flat != nil && len(others) <= len(flat.Members) {
		return publish.NewDocument(flat, state, others)
	}
	d := publish.NewDocument(flat, state, nil)
	d.Members = slices.Insert(others, 0, d.Members...)
	d.Counts = publish.Count(d.Members)
	return d
}

// add lists a node. It skips a node that the configuration no longer has in that group, unless the node is joining,
// because a joining node may be newer than the local configuration.
func (l *nonMemberList) add(group uint16, name string, slot uint16) {
	if l.known[name] {
		return
	}
	m := l.member(group, name, slot)
	if at, ok := l.configured[name]; m.State == view.Joining || ok && at == group {
		l.known[name], l.list = true, append(l.list, m)
	}
}

// member describes a node that is not in the view. An absent node has no slot.
func (l *nonMemberList) member(group uint16, name string, slot uint16) publish.Member {
	n, leftAt := snapshot.Node{Name: name, Group: group}, snapshot.Moment(0)
	if d := l.departures[name]; d != nil && d.Group == group {
		n.Departure, leftAt = d, snapshot.MomentOf(d.At)
	}
	state := l.observer.StateOf(n)
	if state == view.Absent {
		slot = 0
	}
	return publish.Member{Name: name, Group: group, Slot: slot, State: state, Since: l.observer.Host.Since(name, state, leftAt)}
}
