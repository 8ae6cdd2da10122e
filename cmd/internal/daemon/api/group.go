package api

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/publish"
)

// Group implements apiserver.Source.
func (s *Source) Group(ctx context.Context, nameOrNumber string) (publish.GroupDocument, error) {
	g, err := s.findGroup(nameOrNumber)
	if err != nil {
		return publish.GroupDocument{}, err
	}
	if g.ID == s.Config.OwnGroup().ID {
		return s.ownGroup(), nil
	}
	d, err := s.otherGroup(g)
	if err == nil && d.Committed != 0 {
		d.Leader = s.Structure(ctx).Leaders[g.ID]
	}
	return d, err
}

func (s *Source) findGroup(nameOrNumber string) (*config.Group, error) {
	if nameOrNumber == "" {
		return s.Config.OwnGroup(), nil
	}
	for i := range s.Config.Groups {
		if g := &s.Config.Groups[i]; publish.GroupLabel(g.Name, g.ID) == nameOrNumber || strconv.Itoa(int(g.ID)) == nameOrNumber {
			return g, nil
		}
	}
	return nil, fmt.Errorf("no group %q; run `rollcall tree -o wide` to list the groups", nameOrNumber)
}

// ownGroup describes this node's group, from the kernel's register and the last snapshot.
func (s *Source) ownGroup() publish.GroupDocument {
	r := s.Register()
	d := publish.GroupDocument{
		Schema: publish.Schema, Cluster: s.Config.Cluster, Instance: r.Instance, Level: r.Level,
		Group: s.Config.OwnGroup().ID, Name: s.Config.OwnGroup().Name, Role: string(protocol.RoleAbsent),
		Ballot: r.Promised.String(), Accepted: r.Accepted.Seq, Committed: r.Committed.Seq, Roster: publish.Hex(r.Rosters[0]),
		Round: r.HeartbeatRound, Quorum: quorum(r.Committed.Members), Members: []publish.GroupEntry{},
	}
	d.Key, d.NextKey = snapshot.SigningKeys(&r)
	host := s.Host()
	if host == nil {
		return d
	}
	own, in := &host.Status.Group, s.Installed()
	d.Role, d.Leader = string(own.Role), own.Leader
	if own.Roster == nil {
		return d
	}
	o := s.observer(nil, false)
	o.Host = host
	for i := range own.Roster.Entries {
		seat := &own.Roster.Entries[i]
		if !r.Committed.Members.Has(seat.Slot) && !r.Accepted.New.Has(seat.Slot) {
			continue
		}
		n := snapshot.Node{
			Name: seat.Name, Group: d.Group, InView: r.Committed.Members.Has(seat.Slot),
			Slot: seat.Slot, Generation: r.Committed.Ballot.Generation(), Seq: r.Committed.Seq, IsProposed: true,
		}
		e := publish.GroupEntry{
			Name: seat.Name, Slot: seat.Slot, State: o.StateOf(n), Incarnation: publish.Hex(seat.Incarnation),
			Addresses: addresses(seat), EchoAgeMS: -1, AgentAgeMS: -1, Keys: []string{},
		}
		if i := slices.IndexFunc(host.Members, func(m snapshot.Member) bool { return m.Slot == seat.Slot }); i >= 0 {
			addReplyDetails(&e, &host.Members[i], host)
		}
		joinedAt, _ := in.JoinedAt(view.Identity{Name: seat.Name, Group: d.Group, Slot: seat.Slot, Incarnation: seat.Incarnation})
		e.Since = host.Since(e.Name, e.State, joinedAt)
		e.LostRails = s.lostRails(own, seat.Slot)
		if seat.Name == s.Config.Node {
			e.Keys = snapshot.KeyIDs(&r.Keys)
		}
		d.Members = append(d.Members, e)
	}
	return d
}

func addReplyDetails(e *publish.GroupEntry, m *snapshot.Member, host *snapshot.Host) {
	e.Relayed = m.Relayed
	e.RTTNS, e.Accepted, e.Committed, e.Keys = m.RTTNS, m.Accepted, m.Committed, snapshot.KeyIDs(&m.Keys)
	if m.ReplyAt != 0 {
		e.EchoAgeMS = host.At.Since(m.ReplyAt).Milliseconds()
	}
	e.AgentExited = m.Exited
	if m.DaemonAgeMS != rules.NoDaemon {
		e.AgentAgeMS = int64(m.DaemonAgeMS)
	}
	if m.Round != 0 && host.Asking.Preparing == 0 && host.Asking.Round > m.Round+1 {
		e.Missed = int(host.Asking.Round - m.Round - 1) // The newest round may still be in progress.
	}
}

// otherGroup describes another group, from the cluster's view.
func (s *Source) otherGroup(g *config.Group) (publish.GroupDocument, error) {
	in, l := s.currentView()
	if in == nil {
		return publish.GroupDocument{}, snapshot.ErrNoView
	}
	d := publish.GroupDocument{
		Schema: publish.Schema, Cluster: s.Config.Cluster, Instance: in.Cluster.Instance, Group: g.ID, Name: g.Name, Role: publish.RoleOther,
		Roster: publish.Hex(0), Members: []publish.GroupEntry{},
	}
	inView := in.Cluster.Group(g.ID)
	if inView == nil {
		return d, nil
	}
	o := s.observer(in, l.valid)
	var members rules.Bitmap
	for _, m := range inView.Members {
		joinedAt, _ := in.JoinedAt(m)
		state := o.StateOf(nodeIn(inView, m))
		members.Set(m.Slot)
		d.Members = append(d.Members, publish.GroupEntry{
			Name: m.Name, Slot: m.Slot, State: state, Since: s.Host().Since(m.Name, state, joinedAt),
			Incarnation: publish.Hex(m.Incarnation), Addresses: []string{}, EchoAgeMS: -1, AgentAgeMS: -1,
		})
	}
	d.Ballot, d.Accepted, d.Committed, d.Quorum = fmt.Sprintf("%d.-.-", inView.Generation), inView.Seq, inView.Seq, quorum(members)
	return d, nil
}

// quorum returns the number of votes that is always enough for a decision. Exactly half of the members is also enough
// if it includes the lowest slot.
func quorum(members rules.Bitmap) int {
	n := members.Len()
	if n == 0 {
		return 0
	}
	return n/2 + 1
}

func addresses(seat *rules.Entry) []string {
	list := []string{}
	for _, rail := range seat.Rails {
		if rail.UDP.IsValid() {
			list = append(list, rail.UDP.String())
		} else {
			list = append(list, net.HardwareAddr(rail.MAC[:]).String())
		}
	}
	return list
}

// nodeEventsMax is the maximum number of events in a node's document.
const nodeEventsMax = 16

// selfEventKinds lists the kinds of event that concern the recording node itself, and therefore name no node.
var selfEventKinds = []string{
	protocol.EventRemoved.String(), protocol.EventLost.String(), protocol.EventLeft.String(), protocol.EventRefused.String(),
}

// Node implements apiserver.Source.
func (s *Source) Node(ctx context.Context, name string) (publish.NodeDocument, bool) {
	if name == "" {
		name = s.Config.Node
	}
	v := s.View()
	i := slices.IndexFunc(v.Members, func(m publish.Member) bool { return m.Name == name })
	if i < 0 {
		return publish.NodeDocument{}, false
	}
	s.Explain(ctx, 0)
	d := s.describeNode(&v.Members[i], v.Leader)
	if name == s.Config.Node {
		own := s.Status(ctx)
		d.Own, d.Denied = &own, s.denied()
	}
	return d, true
}

// describeNode returns what this daemon knows about a node, given the name of the cluster leader.
func (s *Source) describeNode(m *publish.Member, root string) publish.NodeDocument {
	name := m.Name
	d := publish.NodeDocument{
		Schema: publish.Schema, Cluster: s.Config.Cluster, Group: m.Group, Expected: m.Expected, Outage: m.Outage, Boot: m.Boot,
		Events: s.eventsOf(name), Degraded: m.Degraded, Findings: s.KnownFindings().About(name, m.Group), Cleared: s.lastCleared(name),
		GroupEntry: publish.GroupEntry{
			Name: name, Slot: m.Slot, State: m.State, Since: m.Since, Incarnation: m.Incarnation, Addresses: []string{}, Keys: []string{},
			EchoAgeMS: -1, AgentAgeMS: -1,
		},
	}
	if m.Incarnation != "" {
		d.Role = "member"
		if name == root || (m.Group == s.Config.OwnGroup().ID && name == s.GroupStatus().Leader) {
			d.Role = string(protocol.RoleLeader)
		}
	}
	for _, e := range s.ownGroup().Members { // Details are available only for nodes of this node's group.
		if e.Name == name {
			e.State, e.Since = m.State, m.Since // The lease may have expired since the snapshot was taken.
			d.GroupEntry = e
		}
	}
	if seat := s.RosterEntry(name); seat != nil && d.Group == s.Config.OwnGroup().ID {
		d.RPC, d.Addresses, d.Wire = seat.RPC, addresses(seat), s.Host().Wire(seat.Slot)
	}
	if name == s.Config.Node {
		d.Wire = [2]int{rules.WireVersion, rules.WireVersion}
	}
	return d
}

// denied returns the counts of frames and RPCs that this node rejected.
func (s *Source) denied() *publish.Denied {
	d := &publish.Denied{Frames: map[string]uint64{}}
	d.Calls = s.Daemon.Health().Refused
	for i, n := range s.Daemon.Frames() {
		if reason := rules.Reason(i); n > 0 && reason.Refuses() {
			d.Frames[reason.String()] = n
		}
	}
	return d
}

// eventsOf returns the newest events that name a node. For the local node it includes the events of selfEventKinds.
// It omits finding events, because clients take the last event as the reason for the node's state.
func (s *Source) eventsOf(name string) []publish.EventDocument {
	list := []publish.EventDocument{}
	for _, e := range s.Events(0) {
		if e.Finding != nil {
			continue
		}
		itself := name == s.Config.Node && e.Level == 0 && slices.Contains(selfEventKinds, e.Kind)
		if itself || slices.Contains(e.Joined, name) || slices.Contains(e.Removed, name) ||
			slices.Contains(e.Suspected, name) || slices.Contains(e.Nodes, name) {
			list = append(list, e)
		}
	}
	return list[max(0, len(list)-nodeEventsMax):]
}

// rails describes each interface, including the members that it no longer reaches.
func (s *Source) rails(interfaces []plane.OnRail) []publish.Rail {
	list := make([]publish.Rail, len(interfaces))
	for i, r := range interfaces {
		list[i] = publish.Rail{Interface: r.Interface, Address: r.Address, Attach: r.Attach}
		for _, seat := range s.RosterEntries() {
			if s.GroupStatus().LostRails[i].Has(seat.Slot) {
				list[i].LostTo = append(list[i].LostTo, seat.Name)
			}
		}
	}
	return list
}

// lostRails returns the local interfaces over which the member in a slot is unreachable.
func (s *Source) lostRails(own *protocol.Status, slot uint16) (list []string) {
	for rail, name := range s.Config.Interfaces {
		if own.LostRails[rail].Has(slot) {
			list = append(list, name)
		}
	}
	return list
}
