package protocol

import "rollcall/control/rules"

// Event is a change in a group, as observed by this node. The daemon logs every event, and also adds view changes to
// its history. Fields that do not apply to the kind are zero.
type Event struct {
	Kind     EventKind
	At       rules.Time
	Instance uint32
	Level    uint8 // Level and Group identify the group that the event is about.
	Group    uint16
	From, To uint64       // From and To are the sequence numbers of the views before and after the event.
	Ballot   rules.Ballot // Ballot is the ballot under which the event happened.
	Leader   string
	Joined   []string // Joined and Removed name the nodes that entered and left the view, in slot order.
	Removed  []string
	Rail     uint8      // Rail is the rail on which Nodes became unreachable or reachable again.
	Nodes    []string   // Nodes names the affected nodes, in slot order.
	Why      string     // Why gives the reason in words, for operators.
	Evidence []Evidence // Evidence has one entry for each removed member. It is set only on the leader.
	Rounds   int        // Rounds counts the prepare frames and heartbeats that it took to decide the proposal.
	Missed   rules.Time // Missed is when the first unanswered heartbeat was sent.
	Verdict  rules.Time // Verdict is when the leader chose to propose the removal.
	Commit   rules.Time // Commit is when the proposal reached its quorums.
	Install  rules.Time // Install is when this node installed the view.
}

// Evidence records why the leader removed a member.
type Evidence struct {
	Name string
	Slot uint16
	// LastReply is when the member's last reply arrived, or zero if it never replied to this leader.
	LastReply rules.Time
	Missed    int  // Missed counts the rounds that the member missed while other members replied.
	Left      bool // Left is set if the member left gracefully.
	Why       string

	Round uint64 // Round is the newest round at the time of the verdict.
	// Answered is the newest round that the member answered, or 0 if it never replied to this leader.
	Answered uint64
	// Rails holds the value of Answered for each rail that the leader and the member share, if there are several.
	Rails   [rules.RailsMax]uint64
	Relayed bool     // Relayed is set if the last reply arrived only through another member.
	Through []string // Through names the members that probed the removed member in the newest round.
}

// EventKind identifies the kind of an Event.
type EventKind uint8

// The kinds of event. If Event.Why is set, it gives the reason.
const (
	EventInstalled    EventKind = iota + 1 // this node installed a view
	EventElected                           // this node became the leader
	EventDeposed                           // this node is no longer the leader
	EventSuspect                           // the members in Removed have missed rounds
	EventRemoved                           // this node was removed from the view
	EventLost                              // this node hears no quorum or no leader
	EventBootstrapped                      // a new instance, or a new generation of a group, started
	EventLeft                              // this node left gracefully
	EventQuarantined                       // Nodes were quarantined
	EventReadmitted                        // the quarantine of Nodes ended
	EventRefused                           // a join request or an operator's command was refused
	EventMismatch                          // a view does not match its digest
	EventRailLost                          // Nodes no longer reply on Rail, but do on other rails
	EventRailBack                          // Nodes reply on Rail again
	EventProbation                         // Nodes asked to rejoin, but their links are still unreliable
	// the child group Group has no generations left, so it cannot be re-formed
	EventSpent
	EventDiskLost  // from the driver: a founder cannot write its record
	EventDiskBack  // from the driver: the founder can write its record again
	EventVMStarted // from the driver: this host started or restarted the VM in Nodes
	EventVMFailed  // from the driver: a VM exited unexpectedly or failed to start
	EventBug       // the code has broken one of its own invariants, and has left out the step that Why describes
	// from the driver: this host started the VM in Nodes from its image, although the VM had a disk
	EventVMLostData
	EventKinds // the number of kinds, including the unused value 0
)

var eventNames = [EventKinds]string{
	"", "installed", "elected", "deposed", "suspect", "removed", "lost", "founded",
	"left", "quarantined", "readmitted", "refused", "mismatch", "rail_lost", "rail_back",
	"probation", "spent", "disk_lost", "disk_back", "machine_started", "machine_failed", "bug", "machine_lost_data",
}

// String returns the name of the kind in logs and in the history.
func (k EventKind) String() string {
	if k < EventKinds {
		return eventNames[k]
	}
	return "event"
}
