package diagnosis

import (
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/health/degraded"
	"rollcall/control/rules"
	"rollcall/view"
)

// outline identifies a state of the membership. Two outlines can be compared without looking at any member.
type outline struct {
	view   *view.ClusterView // view is nil before the first view.
	leader string            // leader is the leader of this node's group.
	valid  bool              // valid is true if this node holds a lease.

	// upper and upperMembers describe the top level. They are zero unless this node is a member of that level.
	upper        *rules.Roster
	upperMembers rules.Bitmap
}

func outlineOf(state *snapshot.State) outline {
	host, installed := state.Host(), state.Installed()
	if host == nil || installed == nil {
		return outline{}
	}
	o := outline{view: installed.Cluster, leader: host.Status.Group.Leader, valid: host.Register.Valid(host.At)}
	if upper := host.UpperStatus(); upper != nil {
		o.upper, o.upperMembers = upper.Roster, upper.Members
	}
	return o
}

// root returns the name of the cluster's root, or an empty string if it is unknown.
func (o *outline) root() string {
	if o.view == nil || o.view.Top.Level == 0 {
		return o.leader
	}
	return o.view.Leader
}

// leaderOf returns the leader of a group as the top level lists it, or nil if this node does not know one.
func (o *outline) leaderOf(group uint16) *rules.Entry {
	if o.upper == nil || group >= rules.FirstSeat || !o.upperMembers.Has(group) {
		return nil
	}
	return o.upper.At(group)
}

// membership derives the state machine's input from the event loop's snapshots.
type membership struct {
	state       *snapshot.State
	isAnnounced func(node string) bool

	last     outline   // last is the outline of the previous update.
	validAt  time.Time // validAt is the time of the last update that found or ended a valid lease.
	expired  bool      // expired is true if the lease has been invalid for the grace period.
	reported time.Time // reported is the time of the last departure that an update has seen.
}

// update returns the cluster if it has changed since the last call, and the nodes that have failed since then.
func (m *membership) update(now time.Time) (_ *degraded.Cluster, removed []string) {
	current := outlineOf(m.state)
	if current.valid || m.last.valid {
		m.validAt = now
	}
	expired := current.view == nil || !current.valid && now.Sub(m.validAt) >= m.state.Config.GracePeriod
	if current == m.last && expired == m.expired {
		return nil, nil
	}
	wasExpired := m.expired || m.last.view == nil
	m.last, m.expired = current, expired
	if expired {
		return &degraded.Cluster{}, nil
	}
	if wasExpired { // This node did not witness the earlier departures.
		m.reported = now
	}
	return m.cluster(), m.failedNodes()
}

// isRoot reports whether this node was the root at the last update.
func (m *membership) isRoot() bool { return m.last.root() == m.state.Config.Node }

func (m *membership) cluster() *degraded.Cluster {
	own := m.state.Config.OwnGroup().ID
	c := &degraded.Cluster{Root: m.last.root()}
	for _, g := range snapshot.Leaves(m.last.view.Top) {
		group := degraded.Group{Number: g.Number, Members: g.Members}
		if g.Number == own {
			group.Leader = m.last.leader
		} else if leader := m.last.leaderOf(g.Number); leader != nil {
			group.Leader = leader.Name
		}
		c.Groups = append(c.Groups, group)
	}
	return c
}

// failedNodes returns the nodes of this node's group that were removed since the last call without an announcement.
func (m *membership) failedNodes() (names []string) {
	since := m.reported
	for _, gone := range m.state.Installed().Of(m.state.Config.OwnGroup().ID).Gone() {
		if !gone.At.After(since) {
			continue
		}
		m.reported = gone.At
		if !gone.Left && gone.Presumed == nil && !m.isAnnounced(gone.Name) {
			names = append(names, gone.Name)
		}
	}
	return names
}
