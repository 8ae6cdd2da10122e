package api

import (
	"cmp"
	"slices"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control"
	"rollcall/view"
	"rollcall/view/publish"
)

// nonMembers returns the known nodes of the given groups that are not in the view.
func (s *Source) nonMembers(host *snapshot.Host, flat *view.View, gone []snapshot.Departed, groups []config.Group) []publish.Member {
	o := newNonMemberList(host, flat, groups)
	for i := range gone {
		o.leftAt[gone[i].Name] = snapshot.MomentOf(gone[i].At)
	}
	if host != nil {
		o.addOwnGroup(s.Config.OwnGroup().ID, flat != nil)
	}
	if len(gone) > 0 {
		r := s.Register()
		o.addGone(gone, s.GracefulLeavers(), snapshot.ReformTime(&r))
	}
	for name, group := range o.configured {
		if !o.known[name] { // these names are unique, so they need not be recorded as listed
			o.list = append(o.list, o.member(group, name, 0, view.Absent))
		}
	}
	slices.SortFunc(o.list, func(a, b publish.Member) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Name, b.Name))
	})
	return o.list
}

// nonMemberList collects nodes that are not in the view. If a node is added twice, the first state wins.
type nonMemberList struct {
	host       *snapshot.Host
	known      map[string]bool   // of the nodes that might be listed, those that are in the view or already listed
	configured map[string]uint16 // the group of each configured node that the view does not have in that group
	leftAt     map[string]snapshot.Moment
	list       []publish.Member
}

// newNonMemberList finds the nodes that might have to be listed. Its maps contain only those nodes, because maps of all
// nodes would take 5 MB for each request in the largest cluster. Flat is nil if there is no view.
func newNonMemberList(host *snapshot.Host, flat *view.View, groups []config.Group) *nonMemberList {
	members := cmp.Or(flat, &view.View{}).Members
	missing := (&config.Config{Groups: groups}).Size() - len(members)
	o := &nonMemberList{host: host, known: map[string]bool{}, configured: make(map[string]uint16, max(missing, 0)), leftAt: map[string]snapshot.Moment{}}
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
	if host != nil && host.Status.Group.Roster != nil {
		for _, seat := range host.Status.Group.Roster.Seats {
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
func (l *nonMemberList) add(group uint16, name string, slot uint16, state view.State) {
	if at, ok := l.configured[name]; l.known[name] || state != view.Joining && (!ok || at != group) {
		return
	}
	l.known[name] = true
	l.list = append(l.list, l.member(group, name, slot, state))
}

func (l *nonMemberList) member(group uint16, name string, slot uint16, state view.State) publish.Member {
	return publish.Member{Name: name, Group: group, Slot: slot, State: state, Since: l.host.Since(name, state, l.leftAt[name])}
}

// addOwnGroup lists the non-members that this node's group knows. hasView says whether this node has installed a view.
func (l *nonMemberList) addOwnGroup(own uint16, hasView bool) {
	roster := cmp.Or(l.host.Status.Group.Roster, &control.Roster{})
	for _, p := range l.host.Status.Group.Past {
		var slot uint16
		if seat := roster.Named(p.Name); seat != nil {
			slot = seat.Slot
		}
		l.add(own, p.Name, slot, p.State)
	}
	for i := range roster.Seats {
		seat := &roster.Seats[i]
		switch {
		case l.host.Register.Accepted.New.Has(seat.Slot):
			l.add(own, seat.Name, seat.Slot, view.Joining)
		case hasView:
			l.add(own, seat.Name, seat.Slot, view.Gone) // The node was a member before this node joined.
		default: // The roster may be from an instance before this host booted.
		}
	}
}

// addGone lists the nodes that were in an earlier view.
func (l *nonMemberList) addGone(gone []snapshot.Departed, left map[string]bool, reformTime time.Duration) {
	for i := range gone {
		m := &gone[i]
		state := m.State(reformTime)
		if state == view.Gone && (m.Left || left[m.Name]) {
			state = view.Left
		}
		l.add(m.Group, m.Name, m.Slot, state)
	}
}
