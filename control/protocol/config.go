package protocol

import (
	"time"

	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// Config is the configuration of a Node. Timing settings that affect the whole group apply only while this node leads.
// A follower uses the values in its leader's heartbeats, and the leader of a group uses the root's interval.
type Config struct {
	Cluster   string
	ClusterID uint64 // ClusterID is the hash of the cluster's name, which every frame carries.
	// Self is this node's name and addresses. Its Incarnation is ignored, because the register holds the incarnation.
	Self  rules.Peer
	Level uint8
	Group uint16
	// Represents is set above level 0 for the node that occupies the slot of the group that its host leads. Such a node
	// does not vote.
	Represents bool
	Seats      int      // Seats is the desired number of voters above level 0.
	Allowed    []string // Allowed lists the names that may join the group. If it is empty, any name may join.
	// Inventory lists the names of all nodes in the cluster, by group. It is empty if they are not known.
	Inventory [][]string
	Unlisted  rules.Bitmap  // Unlisted is the set of group numbers that the configuration lacks. The root refuses them.
	Interval  time.Duration // Interval is the time between two heartbeats.
	// Rounds is k, the number of missed rounds after which a member is removed. It must be between 4 and 32, because a
	// lease does not fit into fewer rounds.
	Rounds int
	// JoinWindow is how long a leader collects join requests, so that they share one roster and one view.
	JoinWindow time.Duration
	// AskMost is the longest pause between two join requests. Zero selects RetryInterval, or join.MaxRetryInterval
	// if the cluster has several groups.
	AskMost time.Duration
	// RelayAbove is the number of nodes above which a cluster of several groups joins through relays. Zero means 256.
	RelayAbove int
	// FoundWait is how long founders wait for nodes that do not answer before they bootstrap the cluster.
	FoundWait   time.Duration
	DaemonGrace time.Duration // DaemonGrace is how long a daemon may be silent before its node is stale.
	RemoveStale bool          // RemoveStale makes the leader remove stale members (on_stale = "remove").
	// Quarantine is the number of removals within ten minutes after which a node is quarantined. Zero disables both
	// quarantine and probation.
	Quarantine int
	Founders   []string // Founders lists the nodes that should be the founders (see FounderList).
	// FoundersHoldSeats makes this node, while it is the root, give seats only to founders. It must be false in a
	// cluster of one group. Nodes may disagree on it, because it only guides whom a root admits and removes.
	FoundersHoldSeats bool
	Prefer            []string // Prefer lists the nodes that should lead and, above level 0, vote.
	Avoid             []string // Avoid lists the nodes that should lead or hold a seat only if no other node can.
	// Contacts lists the RPC addresses that a joining node asks first. It includes the founders.
	Contacts []string
	// Record is the last Output.Record on this host. The node ignores it unless it is a founder.
	Record record.InstanceRecord
	// LastFounders is the last HostOutput.Founders on this host under the cluster's present name. It is zero if there
	// has been an Output.Record since.
	LastFounders record.FounderList
	// GroupStateCodec encodes and decodes group states. If it is nil, the host uses its own codec.
	GroupStateCodec GroupStateCodec
	Rosters         []*rules.Roster // Rosters is the last Output.Rosters of the previous daemon on this host.
	// Departures is the last HostOutput.Departures of the previous daemon, if the host has not rebooted since.
	Departures []Departure
	// WriteBehind is set if the driver continues to call Step while it writes a record. It must then set Input.Unsaved
	// until the record is on disk.
	WriteBehind bool

	VirtualHosts   []virtual.Host  // VirtualHosts lists the nodes that run VMs, with the capacity of each.
	VirtualNetwork virtual.Network // VirtualNetwork is the network from which VMs get their addresses.

	VirtualLocalDisks bool // VirtualLocalDisks is true if the hosts do not share the new disks of their VMs.
	// VirtualGrace is how long a host must be out of the view before any of its VMs starts on another host.
	VirtualGrace time.Duration
}

// HostConfig is the configuration of a Host.
type HostConfig struct {
	// Config configures the host's node at level 0, in the group Config.Group. Config.Founders applies to the top
	// level.
	Config
	// Top is the highest level. It is 0 if the cluster has one group, and otherwise 1.
	Top uint8

	// Held contains, by place, the last HostOutput.Rosters of the previous daemon on this host. It replaces
	// Config.Rosters.
	Held [rules.Places][]*rules.Roster
}

// GroupStateCodec encodes group states for messages, and decodes them. By default each host has its own codec. A
// program that simulates many hosts can supply an implementation that shares one copy of each state among them.
type GroupStateCodec interface {
	// Pack encodes the difference between base and g. If base is nil, it encodes all of g.
	Pack(cluster string, instance uint32, base, g *view.Group) ([]byte, error)
	// Unpack decodes the result of Pack.
	Unpack(body []byte) (*view.Delta, error)
	// Apply returns the state that results from applying d to base.
	Apply(d *view.Delta, base *view.Group) (*view.Group, error)
	// Changes compares two states. Either may be nil.
	Changes(from, to *view.Group) Changes
	// Share returns v or an equal view. The caller must not modify either of them afterwards.
	Share(v *view.View) *view.View
}

// Changes describes the difference between two states of the top level.
type Changes struct {
	// Joined and Removed name the incarnations that are only in the later state, and only in the earlier state. A node
	// that rejoined appears in both.
	Joined, Removed []string
	Why             string // Why describes, for operators, what happened to each affected group of level 0.
}

// Tables is an optional extension of Contents. It lets the hosts in one program share VM tables as well.
type Tables interface {
	// Table decodes a VM table.
	Table(b []byte) (*virtual.Table, error)
	// Runs returns the placement of the VMs in the epoch whose state is g.
	Runs(t *virtual.Table, g *view.Group) *virtual.Table
}

// Departure is the history of a node that has been out of the group. The driver stores it for the next daemon, and
// discards it when the host reboots.
type Departure struct {
	Name    string       `json:"name"`
	State   view.State   `json:"state"`             // Alive if the node has rejoined
	Removed []rules.Time `json:"removed,omitempty"` // the times of its recent removals
	Held    rules.Time   `json:"held,omitempty"`    // the end of its quarantine
	Times   int          `json:"times,omitempty"`   // how often it has been quarantined
}

// DeparturesMax is the number of departures that a node remembers. It is larger than the number of nodes in a group.
const DeparturesMax = 3 * rules.Slots

// SeatsWanted is the default number of voters above level 0.
const SeatsWanted = 7

// UnlistedGroup is the root's reason for refusing a group in Config.Unlisted. It takes the root's name.
const UnlistedGroup = "the configuration of the cluster leader %s does not list this node's group"
