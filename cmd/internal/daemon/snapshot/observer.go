package snapshot

import (
	"cmp"
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/view"
)

// Observer holds what this daemon knows about the cluster at one moment. Its method StateOf is the only place that
// chooses the state in which a node is shown, in the API's documents and in the kernel's maps.
type Observer struct {
	Self  string // Self is the name of the local node.
	Group uint16 // Group is the number of the local node's group.
	Host  *Host  // Host is nil before the first snapshot.

	IsMember   bool // IsMember is set if the local node's register is a member of its group.
	GroupIsLed bool // GroupIsLed is set if the local node has a lease from its own group's leader.
	HasView    bool // HasView is set if this daemon has installed a view.
	IsValid    bool // IsValid is set if that view is valid.

	// AwaitsHistory is set until this daemon has asked its peers what happened before its first view.
	AwaitsHistory bool
	// ReformTime is the time that a group needs to re-form after it has lost its quorum.
	ReformTime time.Duration
	// LeftByEvents holds the nodes that left gracefully according to the event log.
	LeftByEvents map[string]bool
}

// Node identifies a node, and says how it relates to the view that is being described.
type Node struct {
	Name  string
	Group uint16
	// InView is set if the view contains the node. Slot is then the node's slot, and Generation and Seq identify its
	// group's state in that view.
	InView     bool
	Slot       uint16
	Generation uint16
	Seq        uint64
	// IsProposed is set if the caller knows that the group's newest proposal contains the node.
	IsProposed bool
	// Departure describes how the node left an earlier view. It is nil if that is unknown.
	Departure *Departed
}

// StateOf returns the state of a node. Announced maintenance is not considered, because publish.Document.Expect adds
// it.
func (o *Observer) StateOf(n Node) view.State {
	own := o.ownGroupOn(&n)
	switch {
	// The local node is in the view, which may date from an earlier membership.
	case n.InView && n.Name == o.Self && own.hostLeft:
		return view.Left
	case n.InView && n.Name == o.Self && !o.IsMember:
		return view.Joining
	case n.InView && n.Name == o.Self:
		return view.Alive

	// Another node is in the view. Only its own group knows whether it is stale or suspect, and that group also knows
	// of a removal before the cluster's view shows it.
	case n.InView && n.Group != o.Group && o.IsValid:
		return view.Alive
	case n.InView && (n.Group != o.Group || o.Host == nil || !o.GroupIsLed):
		return view.Unknown
	case n.InView && !own.removedSince:
		return o.Host.Status.Group.States[n.Slot]

	// The node is out.
	case own.joining || n.IsProposed && !n.InView:
		return view.Joining
	case n.Departure != nil && n.Departure.Left:
		return view.Left
	case own.past != view.Unknown:
		return own.past
	case n.Departure != nil && n.Departure.IsAwaited() && n.Departure.Presumed.Booting:
		return view.Absent
	case n.Departure != nil && n.Departure.MayReturn(o.ReformTime):
		return view.Unknown
	case !n.InView && n.Departure == nil && !(own.inRoster && o.HasView): // A roster may be from before this host booted.
		return view.Absent
	case !n.InView && o.LeftByEvents[n.Name]:
		return view.Left
	case !n.InView && n.Departure == nil && o.AwaitsHistory:
		return view.Unknown
	}
	return view.Gone
}

// groupKnowledge is what the local node's group knows about one of its nodes.
type groupKnowledge struct {
	hostLeft     bool       // the local node has left
	removedSince bool       // the group has removed the node after the view that is being described
	inRoster     bool       // the newest roster names the node
	joining      bool       // the newest proposal contains a new incarnation of the node
	past         view.State // the group's verdict on a former member, or view.Unknown
}

// ownGroupOn returns what the local node's group knows about a node. The result is zero for a node of another group.
func (o *Observer) ownGroupOn(n *Node) (k groupKnowledge) {
	if o.Host == nil || n.Group != o.Group {
		return k
	}
	status, r := &o.Host.Status.Group, &o.Host.Register
	k.hostLeft = status.Role == protocol.RoleLeft
	isLater := cmp.Or(cmp.Compare(r.Committed.Ballot.Generation(), n.Generation), cmp.Compare(r.Committed.Seq, n.Seq)) > 0
	k.removedSince = n.InView && !r.Committed.Members.Has(n.Slot) && isLater
	if n.InView && !k.removedSince {
		return k
	}
	if i := slices.IndexFunc(status.Past, func(p protocol.Past) bool { return p.Name == n.Name }); i >= 0 {
		k.past = status.Past[i].State
	}
	if status.Roster == nil {
		return k
	}
	if entry := status.Roster.Named(n.Name); entry != nil {
		// The slot of a former member may be in the proposal because the snapshot is older than the view, or because the
		// slot has a new holder.
		isNew := n.Departure == nil && k.past == view.Unknown || n.Departure != nil && n.Departure.Incarnation != entry.Incarnation
		k.inRoster, k.joining = true, !n.InView && isNew && r.Accepted.New.Has(entry.Slot)
	}
	return k
}
