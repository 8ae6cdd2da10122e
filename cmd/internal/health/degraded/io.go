package degraded

import (
	"time"

	"rollcall/view"
)

// These are the limits of a Machine's inputs and outputs.
const (
	RailsMax      = 4       // RailsMax is the number of rails that can be probed.
	Flows         = 16      // Flows is the number of different values of Ping.Flow.
	BatchMax      = 512     // BatchMax is the number of pings in one Output.
	FindingsMax   = 256     // FindingsMax is the number of findings in a Verdict.
	HostFaultsMax = 4       // HostFaultsMax is the number of failed host checks that one node reports.
	TextMax       = 200     // TextMax is the length of a code, a check's name or a detail, in bytes.
	MessageMax    = 1 << 20 // MessageMax is the length of an encoded message, in bytes.
)

// Config contains the settings of a Machine.
type Config struct {
	// Self is the name of this node.
	Self string
	// Rails is the number of rails to probe, up to RailsMax. With 0, the node sends no pings but does all other work.
	Rails int
	// Grace is the cluster's grace period. Loss must last longer than Grace, and longer than the default grace period.
	Grace time.Duration
	// ReplyTimeout is the time after which the prober reports a ping as lost.
	ReplyTimeout time.Duration
	// CheckPeriod is the longest time between two results of a host check: its interval plus its timeout.
	CheckPeriod time.Duration
	// Seed selects peers, flows and the phase of the screens. It must differ between nodes.
	Seed uint64
	// Resumed is true if the daemon restarted while the node remained a member. As a leader or root, the node then waits
	// for all reports to be repeated before it withdraws a finding.
	Resumed bool
}

// Cluster is the membership as this node knows it. The Machine keeps the slices and does not modify them.
type Cluster struct {
	// Root is the name of the node that leads the cluster, or empty if it is not known.
	Root string
	// Groups lists the groups of nodes in ascending order of their numbers. The caller must omit a group that has lost
	// its quorum, because such a group cannot remove its dead members.
	Groups []Group
}

// Group is one group of nodes.
type Group struct {
	// Number identifies the group.
	Number uint16
	// Leader is the name of the group's leader, or empty if it is not known. The leaders of other groups are optional.
	Leader string
	// Members lists the members in the order of the view.
	Members []view.Identity
}

// Ping is one probe to send.
type Ping struct {
	// ID identifies the ping in its Result.
	ID uint32
	// Peer is the destination.
	Peer view.Identity
	// Rail is the index of the rail.
	Rail uint8
	// Flow selects the source port. It is less than Flows.
	Flow uint8
	// Full is true if the request and the reply must be as large as the rail's MTU allows.
	Full bool
	// IsTrial is true if the ping tests a suspicion, and false if it belongs to a routine screen.
	IsTrial bool
}

// Outcome is the result of a Ping.
type Outcome uint8

// These are the outcomes.
const (
	// Skipped means that the ping is no evidence. For example, the peer lacks the rail or the signing key, or this
	// host could not send the request or dropped the reply.
	Skipped Outcome = iota
	// Answered means that the reply arrived.
	Answered
	// Lost means that the request was sent to a peer that would answer it, and that no reply arrived.
	Lost
)

// Result is the outcome of the Ping with the same ID.
type Result struct {
	ID      uint32
	Outcome Outcome
}

// Connection is the result of a TCP probe.
type Connection struct {
	Peer view.Identity
	// Accepted is true if the peer's host accepted the connection on any rail within ConnectTimeout.
	Accepted bool
}

// HostFault is a host check that currently fails.
type HostFault struct {
	// Code identifies how the check fails. It must not be empty.
	Code Code
	// Check is the name of the check. It must not be empty.
	Check string
	// Detail is one line of evidence for people.
	Detail string
}

// Input contains the events since the previous Step. Only Now is required.
type Input struct {
	// Now is the current time. It must not decrease.
	Now time.Time
	// Window is a time on which all nodes agree, apart from multiples of ScreenInterval. The turns for screens count from
	// it. If Window is zero, the screens keep their phase.
	Window time.Time
	// Cluster is the new membership, or nil if the members, the leaders and the root have not changed. The caller must
	// pass an empty Cluster if this node's view has been invalid for the grace period.
	Cluster *Cluster
	// Removed lists the nodes that the new Cluster lacks although they neither left nor announced their absence.
	Removed []string
	// Results contains the results that the prober has collected since the previous Step, in any order. The caller must
	// collect them before each Step at Output.Wake. A ping without a result counts as Skipped.
	Results []Result
	// Host lists all host checks that currently fail. It is read only if HostChecked is true.
	Host        []HostFault
	HostChecked bool
	// HostPending is true if some checks have no result yet. It is read only if HostChecked is true.
	HostPending bool
	// Stale lists the slots of this node's group whose daemons do not run now. It must be passed in every Step.
	Stale []uint16
	// Connections contains the results of the TCP probes that have ended since the previous Step.
	Connections []Connection
	// Accepted is the number of connections that this node's daemon has accepted. It must be passed in every Step.
	Accepted uint64
	// LeadsUnreached is true if this node leads its group, and a peer has been answering for the grace period that it
	// cannot connect back. It must be passed in every Step.
	LeadsUnreached bool
	// AnotherLeads is true if another node is known to lead this node's group, with or without a valid view. It must be
	// passed in every Step.
	AnotherLeads bool
	// Message is a message from a peer, as Decode returned it, or nil.
	Message *Message
}

// Output contains the effects of a Step. Its slices are valid until the next Step.
type Output struct {
	// Pings lists the pings to send now. Their replies need no attention before Wake.
	Pings []Ping
	// Connects lists the peers to probe with a TCP connection now. The results need no attention before Wake.
	// The daemons of the leader and the root must count their probes as accepted.
	Connects []view.Identity
	// Sends lists the messages to send. They may be lost, repeated or reordered.
	Sends []Send
	// Wake is the latest time for the next Step.
	Wake time.Time
	// Changed is true if the result of the method Verdict, Known, Demoted or StepsDown may have changed.
	Changed bool
}

// Send is a message with its destination. Several Sends may share one Message, which must not be modified.
type Send struct {
	To      string
	Message *Message
}

// Verdict is the list of the cluster's findings. It is shared, so it must not be modified.
type Verdict struct {
	// Findings is sorted by Compare.
	Findings []Finding `json:"findings,omitempty"`
	// Omitted is the number of further findings or reports that exceeded a limit.
	Omitted int `json:"omitted,omitempty"`
}
