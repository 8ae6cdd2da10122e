package policy

import "time"

// Role is the part that a wrapper plays in a job.
type Role int

const (
	// Launcher is the only wrapper of its job that may restart it, so it chooses the next list alone.
	Launcher Role = iota
	// Follower is a wrapper below another one. It only ends its command.
	Follower
	// Peer is one of a job's wrappers on each node. Peers agree on the next list through a Ledger.
	Peer
)

// Node describes a node of the job.
type Node struct {
	Name    string
	Watched bool // Watched is false if Rollcall does not know the node. Such a node is never lost.
}

// Config describes a job and one of its wrappers.
type Config struct {
	Timing
	Role Role
	// Nodes lists the nodes in the job's order. If the launcher's own node is not one of them, it is appended.
	Nodes      []Node
	Candidates int // Candidates is the number of leading Nodes that the command may use.
	Self       int // Self is the index of the wrapper's own node, or -1 if it is not known.
	Outer      int // Outer is the index of the outer wrapper's node, for a follower.
	Restarts   int // Restarts is the largest number of restarts.
	MinNodes   int
	MaxNodes   int
}

// Plan describes one start of the command.
type Plan struct {
	Restarts int   `json:"restarts"`       // Restarts is the number of earlier plans.
	Nodes    []int `json:"nodes"`          // Nodes lists the nodes that run the command, in ascending order.
	Lost     []int `json:"lost,omitempty"` // Lost lists the nodes that the job must never use again.
	// Refusal explains why the job ends instead of starting again. It is empty in a plan that is to be run.
	Refusal string `json:"refusal,omitempty"`
}

// View is what the mapped view shows about the job's nodes.
type View struct {
	Instance uint32
	Epoch    uint64
	// LeaseEnd is the end of the local node's lease. The view is valid only before that time.
	LeaseEnd time.Duration
	// Incarnations holds the incarnation of each node, or 0 if the node is not in the view. It is nil if there
	// is no view.
	Incarnations []uint64
}

// Finding explains why a node is not in a valid view.
type Finding int

const (
	// Unexplained means that the inquiry had no clear result.
	Unexplained Finding = iota
	// Removed means that the cluster removed the node, and that the node does not answer.
	Removed
	// Reachable means that the node has left or has no daemon, and that it answers TCP probes. For the local node, it
	// means that other nodes answer.
	Reachable
	// Silent means that the node has left or has no daemon, and that the TCP probes got no answer.
	Silent
	// Announced means that a network outage is announced for the node.
	Announced
)

// Question asks why a node is not in a valid view.
type Question struct {
	Node int
	// Last is the previous finding. It helps if the daemon is missing, or was not running when the node left.
	Last Finding
}

// Report is the result of an inquiry.
type Report struct {
	AskedAt  time.Duration // AskedAt is the time of the step that requested the inquiry.
	Findings map[int]Finding
}

// Ledger is a snapshot of the records that peers share.
type Ledger struct {
	ReadAt  time.Duration // ReadAt is the time of the step that requested the snapshot.
	Plan    *Plan         // Plan is the newest stored plan, or nil before the first restart.
	Stopped []int         // Stopped lists the nodes that have ended their processes of the newest plan.
	// Unfenced lists the nodes whose peers watch nothing, and therefore do not stop when they are cut off.
	Unfenced []int
	Ended    bool // Ended is true if the command has finished on some node.
}

// Process is the state of the command that was started last.
type Process struct {
	Exited bool // Exited is true if the command itself has exited.
	Failed bool // Failed is true if it did so with a code other than 0, or by a signal.
	Empty  bool // Empty is true if neither the command nor any of its descendants exists.
}

// Input is the wrapper's knowledge at one step.
type Input struct {
	Now      time.Duration // Now must be read before View.
	View     View
	Process  Process
	Canceled bool    // Canceled is true once the wrapper has received a signal that asks it to end.
	Report   *Report // Report is set once for each requested inquiry.
	Ledger   *Ledger // Ledger is set once for each Sync.
}

// Exit says how the wrapper ends.
type Exit int

const (
	// Continue means that the wrapper keeps running.
	Continue Exit = iota
	// ExitAsCommand means that the wrapper ends as its command did.
	ExitAsCommand
	// ExitLost means that the job ended because a node was lost.
	ExitLost
	// ExitCanceled means that the wrapper was canceled while no command was running.
	ExitCanceled
	// ExitUnused means that the job finished without this spare node.
	ExitUnused
)

// Sync is a request to update the ledger and then to read it.
type Sync struct {
	Stopped  bool  // Stopped records that this node's processes of a plan have ended.
	Restarts int   // Restarts identifies that plan.
	Proposal *Plan // Proposal is stored unless the ledger already has a plan with the same number.
}

// Output lists what the wrapper must do after a step.
type Output struct {
	Terminate bool       // Terminate requests SIGTERM for all descendants.
	Kill      bool       // Kill requests SIGKILL for all descendants.
	Start     *Plan      // Start requests a start of the command.
	Inquire   []Question // Inquire requests a Report.
	Sync      *Sync
	Messages  []string
	Exit      Exit
	Wake      time.Duration // Wake is the latest time of the next step.
}
