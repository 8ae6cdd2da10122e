package policy

import (
	"slices"
	"time"
)

// Role is the part that a wrapper plays in a job.
type Role int

const (
	// Launcher is the only wrapper of its job that may restart it. It keeps the job's ledger in a Registry.
	Launcher Role = iota
	// Guard pauses and ends a launcher's ranks on one node. It watches only its own node and the launcher's.
	Guard
	// Peer is one of a job's wrappers on each node. The ledger of peers is a shared directory.
	Peer
	// Rank is a wrapper around one rank that has no ledger. It only pauses and ends its command.
	Rank
)

// Node describes a node of the job.
type Node struct {
	Name    string
	Watched bool // Watched is false if Rollcall does not know the node. Only the scheduler can report such a node lost.
}

// Config describes a job and one of its wrappers.
type Config struct {
	Timing
	Role Role
	// Nodes lists the nodes in the job's order. If the wrapper's own node is not one of them, it is appended.
	Nodes      []Node
	Candidates int // Candidates is the number of leading Nodes that the command may use.
	Self       int // Self is the index of the wrapper's own node, or -1 if it is not known.
	Outer      int // Outer is the index of the launcher's node, for a guard.
	First      int // First is the number of restarts before the wrapper started, for a guard.
	Restarts   int // Restarts is the largest number of restarts.
	MinNodes   int
	MaxNodes   int
	// Scheduled is true if the nodes belong to a scheduler's allocation, from which the scheduler can remove them.
	Scheduled bool
	// IsBatchJob is true if a launcher's job has a batch script. A signal may then be a warning instead of a cancellation,
	// so a loss still counts after it. A job that was really canceled no longer runs, and so is not requeued.
	IsBatchJob bool
	// IsFinal is true if only a requeue can start a batch job's ranks again, and if those ranks need no pause for the sake
	// of a command that survives losses.
	IsFinal bool
	// LeavesEndToScheduler is true if a guard that has lost its launcher must wait until the scheduler has noticed that.
	LeavesEndToScheduler bool
	// Removed lists, in ascending order, the nodes that the scheduler had removed before a launcher started.
	Removed []int
	// UsesSubset is true if the scheduler chooses which of the nodes run the command. No node can be lost until an
	// Allocation has listed them. Restarts must be 0.
	UsesSubset bool
	// SurvivesLosses is true if the command continues without a lost node. A launcher's guards still end the job if
	// they lose the launcher. Restarts must be 0.
	SurvivesLosses bool
	// HasOwnCluster is true if a launcher has started the cluster for its job. No operator restores such a quorum.
	HasOwnCluster bool
	// TrustsSuccess is true if the command is known to exit with 0 only if all ranks have finished.
	TrustsSuccess bool
	// AvoidsDegraded is true if a launcher or peer restarts the job without its degraded nodes when that is possible.
	AvoidsDegraded bool
}

// SpeaksFor reports whether the wrapper prints the messages about a plan that would be alike on all peers.
func (c *Config) SpeaksFor(p *Plan) bool {
	return c.Role != Peer || len(p.Nodes) > 0 && c.Self == p.Nodes[0]
}

// Plan describes one start of the command.
type Plan struct {
	Restarts int   `json:"restarts"`       // Restarts is the number of earlier plans.
	Nodes    []int `json:"nodes"`          // Nodes lists the nodes that run the command, in ascending order.
	Lost     []int `json:"lost,omitempty"` // Lost lists the nodes that the job must never use again.
	// Refusal explains why the job ends instead of starting again. It is empty in a plan that is to be run.
	Refusal string `json:"refusal,omitempty"`
}

// Uses reports whether the command runs on a node.
func (p *Plan) Uses(node int) bool {
	_, found := slices.BinarySearch(p.Nodes, node)
	return found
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

// Finding is the result of an inquiry about a node that is not in a valid view.
type Finding int

const (
	// Unasked means that no inquiry has had a result yet.
	Unasked Finding = iota
	// Silent means that a TCP probe got no answer. For the local node, it means that no other node answered.
	Silent
	// Refused means that the node's address answers, but that no daemon listens there.
	Refused
	// Reachable means that the node's daemon answers, or that the node has left and its address answers. For the local
	// node, it means that another node answers.
	Reachable
	// Announced means that a network outage is announced for the node.
	Announced
)

// Question asks about a node that is not in a valid view.
type Question struct {
	Node int
	Last Finding // Last is the previous finding. An announcement stays in force while the daemon does not answer.
}

// Report is the result of an inquiry.
type Report struct {
	AskedAt  time.Duration // AskedAt is the time of the step that requested the inquiry.
	Findings map[int]Finding
}

// Allocation is what the scheduler says about the job's nodes.
type Allocation struct {
	AskedAt time.Duration // AskedAt is the time of the step that requested it.
	Removed []int         // Removed lists the nodes that no longer belong to the job.
	Used    []int         // Used lists the nodes of the running command in ascending order, if Config.UsesSubset is true.
	Vital   []int         // Vital lists the nodes without which the job cannot continue: the host of the batch script.
	// Obstacle says why the job must be left to the scheduler instead of being restarted. It is empty otherwise.
	Obstacle string
	// IsHandled is true if the job's script has asked for the exit code of a loss, in place of a requeue.
	IsHandled bool
	// WasRequeued is true if the scheduler has requeued the job, and Removed may therefore list healthy nodes.
	WasRequeued bool
	// IsEnding is true if the scheduler is ending the job, and waits for its processes on the wrapper's node.
	IsEnding bool
	// HoldsNode is true if the job runs or ends on a guard's node, so that the scheduler cannot start it again yet.
	HoldsNode bool
	// HasNoScript is true if a guard's launcher is not part of a batch script, so that the guard has nothing to requeue.
	HasNoScript bool
	// Unanswered is true if the scheduler did not answer. The lists are then empty.
	Unanswered bool
}

// Sync is a request to update the ledger and then to read it.
type Sync struct {
	Restarts int  `json:"restarts"`           // Restarts identifies the plan that the request is about.
	Stopping bool `json:"stopping,omitempty"` // Stopping asks all wrappers to end that plan.
	Stopped  bool `json:"stopped,omitempty"`  // Stopped records that the wrapper's processes of that plan have ended.
	// Permit records that the wrapper may run its processes without a lease. If it is false, the record is removed.
	Permit bool `json:"permit,omitempty"`
	Poll   int  `json:"poll,omitempty"` // Poll answers the launcher's poll with that number.
	// Ready records that a peer could restart that plan without its degraded nodes. If it is false, the record is removed.
	// A launcher sets it to poll its guards.
	Ready bool `json:"-"`
	// Confirm makes a launcher's ledger seek new evidence that no guard has lost the launcher.
	Confirm bool `json:"-"`
	// Incarnation is the incarnation of a guard's node. It is 0 in other roles, and if the guard has had no view.
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Proposal is stored unless a peer has stored a plan with the same number. A launcher can replace its own plan.
	Proposal *Plan `json:"-"`
}

// Ledger is a snapshot of the records that the wrappers of a job share. A guard gets no lists of nodes.
type Ledger struct {
	ReadAt time.Duration `json:"-"` // ReadAt is the time of the step that requested the snapshot.
	// Unasked is true if the launcher has sent the snapshot without a request. Such a snapshot permits nothing.
	Unasked  bool  `json:"unasked,omitempty"`
	Plan     *Plan `json:"plan,omitempty"`     // Plan is the newest stored plan, or nil before the first restart.
	Stopping bool  `json:"stopping,omitempty"` // Stopping is true if a wrapper has asked to end the newest plan.
	Ended    bool  `json:"ended,omitempty"`    // Ended is true if the command has finished on some node.
	Gone     bool  `json:"-"`                  // Gone is true if the launcher's host refused the connection.
	// Poll is the number of the launcher's last poll, which each guard must answer with a Sync.
	Poll int `json:"poll,omitempty"`
	// Unpolled is true in the answer to a guard that the launcher's polls skip, because the plan does not use its node.
	Unpolled bool `json:"unpolled,omitempty"`
	// Shortfall is the time by which a permit is shorter than Term, because the launcher's mandate ends earlier. If it
	// equals Term, the snapshot does not confirm the plan at all. After Sync.Confirm, it is the age of the evidence.
	Shortfall time.Duration `json:"shortfall_ns,omitempty"`

	Stopped   []int `json:"-"` // Stopped lists the nodes that have ended their processes of the newest plan.
	Permitted []int `json:"-"` // Permitted lists the nodes whose processes may run for Term without a lease.
	Unguarded []int `json:"-"` // Unguarded lists the nodes that have no guard, in the ledger of a launcher.
	// Unfenced lists the nodes whose peers watch nothing, and therefore do not pause when they are cut off.
	Unfenced []int `json:"-"`
	Missing  []int `json:"-"` // Missing lists the nodes whose peers have not joined the ledger.
	// Ready lists the nodes whose peers have set Sync.Ready, or whose guards have answered a recent and complete poll.
	Ready []int `json:"-"`
	// Incarnations holds the Sync.Incarnation of the last request from each node, in the ledger of a launcher.
	Incarnations []uint64 `json:"-"`
}

// Process is the state of the command that was started last.
type Process struct {
	Exited bool // Exited is true if the command itself has exited.
	Failed bool // Failed is true if it did so with a code other than 0, or by a signal.
	Empty  bool // Empty is true if neither the command nor any of its descendants exists.
	// IsUnaffected is true if the command has exited, and each launcher that it ran while a node was missing has
	// succeeded. Its success then hides no failure, so the wrapper does not wait for that node.
	IsUnaffected bool
	// HidesFailure is true if such a launcher is known to have failed, whatever the exit code of the command is.
	HidesFailure bool
	// RestartFailure says why a restart has failed although its processes may still run, or is empty. Exited and Failed
	// are then true.
	RestartFailure string
}

// Input is the wrapper's knowledge at one step.
type Input struct {
	Now        time.Duration // Now must be read before View.
	View       View
	Process    Process
	Canceled   bool        // Canceled is true once the wrapper has received a signal that asks it to end.
	Report     *Report     // Report is set once for each requested inquiry.
	Ledger     *Ledger     // Ledger is set once for each Sync, and for each unasked snapshot.
	Allocation *Allocation // Allocation is set once for each ReadAllocation.
	Degraded   []int       // Degraded lists the nodes that a finding blames, in ascending order.
	// Released lists the nodes that have left the allocation although the scheduler considers them healthy. An
	// Allocation does not list them as removed.
	Released []int
	// IsPrompted is true for one step after a guard has got SIGTERM, with which a scheduler may be ending the job.
	IsPrompted bool
	// IsInputLost is true if another start could not read the same standard input.
	IsInputLost bool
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
	// ExitUnused means that the job has ended elsewhere, and no longer needs this spare node or guard.
	ExitUnused
	// ExitReplaced means that the job continues without this node.
	ExitReplaced
)

// Output lists what the wrapper must do after a step.
type Output struct {
	// Pause requests SIGSTOP for all processes. It is repeated during a pause, because another program may have sent
	// SIGCONT.
	Pause          bool
	MayPause       bool       // MayPause is true while the processes run without a lease or a recent permit.
	Resume         bool       // Resume requests SIGCONT for all processes.
	Terminate      bool       // Terminate requests SIGTERM for all processes.
	Kill           bool       // Kill requests SIGKILL for all processes.
	IsStopping     bool       // IsStopping is true while the wrapper waits for the end of its processes.
	AwaitsRanks    bool       // AwaitsRanks is true while ranks on other nodes may be using their time after SIGTERM.
	Start          *Plan      // Start requests a start of the command. A guard turns to that plan's ranks instead.
	Admit          bool       // Admit is true if further ranks of the current plan may start on this node.
	Inquire        []Question // Inquire requests a Report.
	ReadAllocation bool       // ReadAllocation requests an Allocation.
	Plan           Plan       // Plan is the current plan.
	Sync           *Sync
	Events         []Event
	Messages       []string
	Exit           Exit
	Wake           time.Duration // Wake is the latest time of the next step.
}
