package window

import "rollcall/cmd/internal/daemon/snapshot"

// Position is a node's place in the tree along which the clock spreads: from the root to the leaders, and from each
// leader to its members.
type Position struct {
	Root   string // Root is the root's name. It is empty while the node has no valid view.
	Parent string // Parent is the RPC address of the next node toward the root. It is empty on the root.
	Leads  bool   // Leads is true if other nodes wait for this node's clock.

	// Incarnation changes if the node rejoins, as it does after a suspend, during which its clock has stopped.
	Incarnation uint64
}

// PositionOf returns the position of the local node, or the zero value if it is unknown.
func PositionOf(state *snapshot.State) Position {
	host, installed, self := state.Host(), state.Installed(), state.Config.Node
	if host == nil || installed == nil || !host.Register.Valid(host.At) {
		return Position{}
	}
	parent, root := &host.Status.Group, installed.Cluster.Leader
	if installed.Cluster.Top.Level == 0 {
		root = parent.Leader
	}
	if root == self {
		return Position{Root: root, Leads: true}
	}
	leads := parent.Leader == self
	if leads {
		parent = host.UpperStatus()
	}
	if parent == nil || parent.Roster == nil {
		return Position{}
	}
	for _, entry := range snapshot.EntriesIn(parent.Roster, parent.Members) {
		if entry.Name == parent.Leader {
			return Position{Root: root, Parent: entry.RPC, Leads: leads, Incarnation: host.Register.Incarnation}
		}
	}
	return Position{}
}
