package protocol

import "rollcall/control/rules"

// Event is one thing that happened to the group, as this node saw it; it becomes one line
// in the log and, for view changes, one record in the history. Fields that do not apply are zero.
type Event struct {
	Kind     EventKind
	At       rules.Time
	Instance uint32
	Level    uint8 // of the group that it is about, as Group
	Group    uint16
	From, To uint64       // seq before and after
	Ballot   rules.Ballot // under which it happened
	Leader   string
	Joined   []string // names, by slot
	Removed  []string
	Rail     uint8      // that was lost, or is back, to Nodes
	Nodes    []string   // names, by slot
	Why      string     // in words: "5 rounds unanswered", "rebooted", "said goodbye", …
	Evidence []Evidence // one a removed member, where this node led
	Rounds   int        // beats sent that carried the proposal until it was decided; prepares count
	Missed   rules.Time // first round that was missed left
	Verdict  rules.Time // the removal was decided on
	Commit   rules.Time // the votes were complete
	Install  rules.Time // this node installed the view
}

// Evidence is why a member was removed.
type Evidence struct {
	Name     string
	Slot     uint16
	LastEcho rules.Time // arrival of its last answer; zero: none under this leader
	Missed   int        // rounds it left unanswered while others answered
	Left     bool       // it said goodbye
	Why      string

	Round    uint64                 // the newest when the removal was decided on
	Answered uint64                 // the newest that it answered; 0: none under this leader
	Rails    [rules.RailsMax]uint64 // … by each rail that both ends have, where there are several
	Relayed  bool                   // that answer came through another member only
	Through  []string               // who else asked it in the newest round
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
