package protocol

import (
	"time"

	"rollcall/control/internal/record"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// Config is what a Node knows from the start. Times that concern the group hold where the
// node leads; a member obeys the beats.
type Config struct {
	Cluster    string
	ClusterID  uint64     // hash of the name, as frames carry it
	Self       rules.Peer // Incarnation is ignored: the register names it
	Level      uint8
	Group      uint16
	Represents bool          // above level 0: it has the slot of the group that its host leads below, and no vote
	Seats      int           // above level 0: voters wanted
	Allowed    []string      // names that may join the group; empty: any
	Inventory  [][]string    // names of all nodes of the cluster, by group; empty: not known
	Interval   time.Duration // between rounds
	Rounds     int           // k: unanswered rounds before removal, 4..32: a lease has no room in fewer
	JoinWindow time.Duration // joins within it share one roster and one view
	// between two requests to be let in; 0: JoinRetryInterval, or of several groups MaxRetryInterval
	AskMost     time.Duration
	RelayAbove  int           // nodes; a larger cluster of several groups joins through relays. 0 means 256
	FoundWait   time.Duration // that founders wait for who does not answer
	AgentGrace  time.Duration // how long a daemon may be silent before on_stale applies
	RemoveStale bool          // on_stale = "remove"
	Quarantine  int           // removals in ten minutes that keep a node out; 0: never, and none is on probation
	Founders    []string      // names
	Prefer      []string      // names that should lead and, above level 0, vote
	Avoid       []string      // names that should only where there are no others
	Contacts    []string      // RPC addresses to ask first, the founders' among them
	Record      record.InstanceRecord
	Contents    Contents        // nil: the host's own
	Rosters     []*rules.Roster // the last Output.Rosters of an earlier daemon of this host
	Departures  []Departure     // the last HostOutput.Departures of an earlier daemon, in the same boot
	WriteBehind bool            // the driver takes steps while it writes a record, and tells so by Input.Unsaved

	VirtualHosts   []virtual.Host  // nodes that run virtual machines: the name of each, and what it offers
	VirtualNetwork virtual.Network // where these have their addresses

	// VirtualLocalDisks is true if the hosts do not share the disks of their VMs. A VM with a disk then starts on another
	// host only after its own host has been out of the view for VirtualGrace, and never during network maintenance.
	VirtualLocalDisks bool
	VirtualGrace      time.Duration
}

// HostConfig is what a Host knows from the start.
type HostConfig struct {
	Config       // of its group at level 0, which Config.Group names; Founders are those of the top
	Top    uint8 // the highest level: 0 where the inventory has one group

	// Held are the rosters that an earlier daemon of this host held, of each place as
	// HostOutput.Rosters told them last. They stand for Config.Rosters.
	Held [rules.Places][]*rules.Roster
}

// Contents turns what groups decided into the bytes of messages and back. A host does so itself; a program that runs
// very many hosts may keep one copy of what all of them come to hold.
type Contents interface {
	// Pack encodes the way from base, nil for nothing, to g.
	Pack(cluster string, instance uint32, base, g *view.Group) ([]byte, error)
	// Unpack decodes what Pack gave.
	Unpack(body []byte) (*view.Delta, error)
	// Apply gives the content that d leads to from base.
	Apply(d *view.Delta, base *view.Group) (*view.Group, error)
	// Changes tells what became different; either may be nil.
	Changes(from, to *view.Group) Changes
	// Share gives v or an equal view, which nobody changes any more.
	Share(v *view.View) *view.View
}

// Changes are what became different from one content of the top to another.
type Changes struct {
	Joined, Removed []string // names that are in the later one alone, or in the earlier one, as incarnations
	Why             string   // what became of which groups of level 0, in words
}

// Tables is what Contents may implement too, so that hosts in one program share tables of virtual clusters as well.
type Tables interface {
	// Table reads an encoded one.
	Table(b []byte) (*virtual.Table, error)
	// Runs tells who runs what in an epoch with that content.
	Runs(t *virtual.Table, g *view.Group) *virtual.Table
}

// Departure is what a node remembers of one that was out of its group once, to be kept for the next daemon of the same
// boot.
type Departure struct {
	Name    string       `json:"name"`
	State   view.State   `json:"state"`             // Alive: it is back
	Removed []rules.Time `json:"removed,omitempty"` // of late
	Held    rules.Time   `json:"held,omitempty"`    // in quarantine, until then
	Times   int          `json:"times,omitempty"`   // that it was
}

// DeparturesMax is how many a node remembers: more than a group has names for.
const DeparturesMax = 3 * rules.Slots

// SeatsWanted is how many voters a leader above level 0 sees to, unless configured otherwise.
const SeatsWanted = 7
