package control

import (
	"time"

	"rollcall/control/virtual"
	"rollcall/view"
)

// Config is what a Node knows from the start. Times that concern the group hold where the
// node leads; a member obeys the beats.
type Config struct {
	Cluster     string
	ClusterID   uint64 // hash of the name, as frames carry it
	Self        Peer   // Incarnation is ignored: the register names it
	Level       uint8
	Group       uint16
	Represents  bool          // above level 0: it has the slot of the group that its host leads below, and no vote
	Seats       int           // above level 0: voters wanted
	Allowed     []string      // names that may join the group; empty: any
	Inventory   [][]string    // names of all nodes of the cluster, by group; empty: not known
	Interval    time.Duration // between rounds
	Rounds      int           // k: unanswered rounds before removal, 4..32: a lease has no room in fewer
	JoinWindow  time.Duration // joins within it share one roster and one view
	AskMost     time.Duration // between two requests to be let in; 0: askEvery, or of several groups askMostAmong
	RelayAbove  int           // nodes; a larger cluster of several groups joins through relays. 0 means 256
	FoundWait   time.Duration // that founders wait for who does not answer
	AgentGrace  time.Duration // how long a daemon may be silent before on_stale applies
	RemoveStale bool          // on_stale = "remove"
	Quarantine  int           // removals in ten minutes that keep a node out; 0: never, and none is on probation
	Founders    []string      // names
	Prefer      []string      // names that should lead and, above level 0, vote
	Avoid       []string      // names that should only where there are no others
	Contacts    []string      // RPC addresses to ask first, the founders' among them
	Record      InstanceRecord
	Contents    Contents    // nil: the host's own
	Rosters     []*Roster   // the last Output.Rosters of an earlier daemon of this host
	Departures  []Departure // the last HostOutput.Departures of an earlier daemon, in the same boot
	WriteBehind bool        // the driver takes steps while it writes a record, and tells so by Input.Unsaved

	VirtualHosts   []virtual.Host  // nodes that run virtual machines: the name of each, and what it offers
	VirtualNetwork virtual.Network // where these have their addresses

	// VirtualLocalDisks is true if the hosts do not share the disks of their VMs. A VM with a disk then starts on another
	// host only after its own host has been out of the view for VirtualGrace, and never during network maintenance.
	VirtualLocalDisks bool
	VirtualGrace      time.Duration

	preferences preferences   // made of Prefer and Avoid, once for all nodes of a host
	allFounders []string      // the cluster's founders, also for a node whose level has none and whose Founders is empty
	relayed     bool          // whether this node joins through a relay; only at level 0
	announced   announcements // set by Host.Expect and Host.ExpectOutage
}

// nodes counts those of the inventory.
func (c *Config) nodes() (n int) {
	for _, group := range c.Inventory {
		n += len(group)
	}
	return n
}

// Order is what an operator asks of this node.
type Order uint8

// The orders.
const (
	OrderNone     Order = iota
	OrderLeave          // leave the cluster, handing over first
	OrderJoin           // come back after having left
	OrderShutdown       // end the instance everywhere
	OrderAbandon        // decree: Input.Abandon is dead, found the next instance
	OrderReadmit        // Input.Name may come back from quarantine
	OrderRecover        // decree: the voters of the top that do not answer are dead, go on without them
	OrderResign         // the daemon is about to stop: have others lead that can
)

// Input is what happened. Register and Tally are the state at the time of the step; Node
// keeps neither pointer.
type Input struct {
	Register *Register
	Tally    *Tally
	Upper    *Register // of the group's slot above, whose epoch and lease a leader hands down; nil: this is the top
	Wake     Wake
	Sent     Time     // when the last frame of an earlier Output had left; 0: none was sent
	Unsaved  bool     // the record of an earlier Output is not on disk yet; a step comes as soon as it is
	Message  *Message // from another daemon, nil for none; already Validated
	Order    Order
	Abandon  uint32 // with OrderAbandon: the instance that is declared dead
	Name     string // with OrderReadmit: of the node

	Virtual *VirtualOrder // that was given on this host; nil: none
}

// Output is what to do about it, in the order that Carry keeps. Slices are valid until the
// next Step.
type Output struct {
	Record      *InstanceRecord // to be written and synced, before anything else happens unless Config.WriteBehind
	RecordFirst bool            // nothing else happens before this record, and all before it, are on disk
	Rosters     []*Roster       // when they changed: all held, for the next daemon; the first names the slots now
	Commands    []Command       // to the register and tally
	Frames      []Outgoing      // each delivered to the own register first where To has the own slot
	Messages    []Envelope
	View        *view.View // newly installed
	Events      []Event

	// Virtual tells which host runs which virtual machine in View; nil: there are none, or View is not new. Each host may
	// run its own while its register is Valid and still has the incarnation and generation that View has it with.
	Virtual  *virtual.Table
	Outcomes []VirtualOutcome // of orders that were given on this host
}

// Envelope is a message to another daemon, sent once and without an answer of its own.
type Envelope struct {
	To      string // RPC address
	Message Message
}

// Event is one thing that happened to the group, as this node saw it; it becomes one line
// in the log and, for view changes, one record in the history. Fields that do not apply are zero.
type Event struct {
	Kind     EventKind
	At       Time
	Instance uint32
	Level    uint8 // of the group that it is about, as Group
	Group    uint16
	From, To uint64 // seq before and after
	Ballot   Ballot // under which it happened
	Leader   string
	Joined   []string // names, by slot
	Removed  []string
	Rail     uint8      // that was lost, or is back, to Nodes
	Nodes    []string   // names, by slot
	Why      string     // in words: "5 rounds unanswered", "rebooted", "said goodbye", …
	Evidence []Evidence // one a removed member, where this node led
	Rounds   int        // beats sent that carried the proposal until it was decided; prepares count
	Missed   Time       // first round that was missed left
	Verdict  Time       // the removal was decided on
	Commit   Time       // the votes were complete
	Install  Time       // this node installed the view
}

// Evidence is why a member was removed.
type Evidence struct {
	Name     string
	Slot     uint16
	LastEcho Time // arrival of its last answer; zero: none under this leader
	Missed   int  // rounds it left unanswered while others answered
	Left     bool // it said goodbye
	Why      string

	Round    uint64           // the newest when the removal was decided on
	Answered uint64           // the newest that it answered; 0: none under this leader
	Rails    [RailsMax]uint64 // … by each rail that both ends have, where there are several
	Relayed  bool             // that answer came through another member only
	Through  []string         // who else asked it in the newest round
}

// EventKind names an event.
type EventKind uint8

// The kinds of event.
const (
	EventInstalled   EventKind = iota + 1 // a view
	EventElected                          // this node leads
	EventDeposed                          // this node leads no longer
	EventSuspect                          // members missed rounds: Removed names them
	EventRemoved                          // this node is out
	EventLost                             // no quorum, or no leader, answers
	EventFounded                          // an instance began, or a generation of a group: Why
	EventLeft                             // this node left
	EventQuarantined                      // Nodes are kept out
	EventReadmitted                       // … no longer
	EventRefused                          // it may not join, or an order was not carried out: Why
	EventMismatch                         // a view's content is not what its digest says
	EventRailLost                         // members answer by others, but no longer by Rail
	EventRailBack                         // they answer by it again
	EventProbation                        // Nodes ask to come back, and their links are no better: Why
	EventSpent                            // Group, below this node's, can not be formed any more: Why
	EventDiskLost                         // told by the driver: a founder's record cannot be written: Why
	EventDiskBack                         // … it is written
	EventVMStarted                        // told by the driver: this host started a virtual machine, Nodes: Why, if anew
	EventVMFailed                         // … one ended by itself, or can not be started: Why
	EventKinds                            // how many there are, and 0
)

var eventNames = [EventKinds]string{
	"", "installed", "elected", "deposed", "suspect", "removed", "lost", "founded", "left", "quarantined", "readmitted", "refused", "mismatch", "rail_lost", "rail_back", "probation", "spent", "disk_lost", "disk_back", "machine_started", "machine_failed",
}

// String gives the kind as logs and records show it.
func (k EventKind) String() string {
	if k < EventKinds {
		return eventNames[k]
	}
	return "event"
}
