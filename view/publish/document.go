package publish

import (
	"encoding/json"
	"fmt"
	"time"

	"rollcall/view"
)

// Schema is the version of the API's documents. It changes only if the meaning of a field changes. Each document
// carries it in its Schema field.
const Schema = 1

// DefaultSocket is the path of the daemon's API socket unless the configuration sets another.
const DefaultSocket = "/run/rollcall/rollcall.sock"

// Document is a view as the API returns it. Nodes that report the same Instance and Epoch also report the same Hash.
// The name, group, slot and incarnation of each member of the view are agreed. All other information is the local
// node's own knowledge.
type Document struct {
	Schema   int       `json:"schema"`
	Cluster  string    `json:"cluster"`
	Instance uint32    `json:"instance"` // the lifetime of the cluster; 0 if the node has never installed a view
	Epoch    uint64    `json:"epoch"`
	Hash     string    `json:"hash"` // the hash of the agreed part, as 16 hex digits
	Leader   string    `json:"leader"`
	Valid    bool      `json:"valid"`    // whether the node may act on the view, because it holds a lease
	LeaseMS  int64     `json:"lease_ms"` // the remaining lease in whole milliseconds; it can be 0 while Valid is true
	At       time.Time `json:"at"`       // when this node installed the view, by its wall clock
	MonoNS   uint64    `json:"mono_ns"`  // when this node installed the view, by CLOCK_MONOTONIC
	Members  []Member  `json:"members"`  // the members of the view, followed by all other known nodes
	Counts   Counts    `json:"counts"`   // the number of nodes in each state, including zero counts

	// GracePeriodMS is the cluster's grace_period in milliseconds. It is nil if the daemon's release has no grace
	// period. Use the method GracePeriod.
	GracePeriodMS *int64 `json:"grace_period_ms,omitempty"`

	// Findings lists the faults that are known in the whole cluster. It is empty if there are none. It is nil if they
	// are unknown, because the daemon has not received them recently, or because its release has none.
	Findings []Finding `json:"findings,omitzero"`
	// FindingsOmitted is the number of further faults that exceeded a limit. If it is not 0, a member without Degraded
	// may have a fault too.
	FindingsOmitted int `json:"findings_omitted,omitempty"`

	// Hint tells a person which other nodes may be the reason why the view is not valid. It is empty for a valid view,
	// and if the daemon suspects no node.
	Hint string `json:"hint,omitempty"`

	// UnansweredGroups lists the groups that the daemon has asked without success; see Client.Inquiring. Their members
	// may be stale although they are shown as alive, and their other nodes may be in quarantine.
	UnansweredGroups []uint16 `json:"unanswered_groups,omitempty"`

	// OlderGroups is never set. It remains for programs that were written for release 0.8.
	OlderGroups []uint16 `json:"older_groups,omitempty"`

	// Told is the daemon's wall-clock time when it produced this line of a stream. A reader that may lag behind can use
	// it to detect an outdated line. It is zero outside streams.
	Told time.Time `json:"told,omitzero"`

	// Changes is true if Members contains only the nodes that are new or have changed since the previous line. This
	// happens only in a stream of changes. Counts still covers all nodes.
	Changes bool `json:"changes,omitempty"`
}

// Member describes one node in a Document. The node is in the view if and only if Incarnation is set.
type Member struct {
	Name  string     `json:"name"`
	Group uint16     `json:"group"`
	Slot  uint16     `json:"slot"`
	State view.State `json:"state"`
	// when the node entered State, by the local clock; zero if unknown
	Since       time.Time `json:"since,omitzero"`
	Incarnation string    `json:"incarnation,omitempty"` // view.Identity.Incarnation, as 16 hex digits
	Expected    *Expected `json:"expected,omitempty"`    // the announced maintenance of the node, or nil

	// Boot is the boot identity of the node's host, as 8 hex digits. It changes only when the host reboots, whereas
	// Incarnation also changes when the node rejoins after an outage. It is empty if the node is not in the view, or if
	// its host could not read its boot ID.
	Boot string `json:"boot,omitempty"`

	// Outage is the announced network outage that applies to the node now, or nil.
	Outage *Expected `json:"outage,omitempty"`

	// Degraded is the oldest finding that blames this node, or nil. It is set only for a member of the view, and does
	// not affect State.
	Degraded *Finding `json:"degraded,omitempty"`

	// Off is true if the configuration declares the node as normally off, and the node is absent or has left. It is
	// false for such a node after a crash.
	Off bool `json:"off,omitempty"`
}

// NewDocument builds the Document for v. The function state returns the state of each member. If it is nil, all members
// are alive. The list others contains the known nodes that are not in the view. If v is nil, the document describes a
// node that has no view yet.
//
// The caller must fill in Valid, LeaseMS, At and MonoNS, and also Cluster if v is nil.
func NewDocument(v *view.View, state func(view.Identity) view.State, others []Member) Document {
	d := Document{Schema: Schema, Hash: Hex(0), Members: []Member{}}
	if v != nil {
		d.Members = make([]Member, 0, len(v.Members)+len(others))
		d.Cluster, d.Instance, d.Epoch = v.Cluster, v.Instance, v.Epoch
		d.Leader, d.Hash = v.Leader, Hex(v.Hash())
		for _, m := range v.Members {
			s := view.Alive
			if state != nil {
				s = state(m)
			}
			d.Members = append(d.Members, Member{
				Name: m.Name, Group: m.Group, Slot: m.Slot, State: s, Incarnation: Hex(m.Incarnation), Boot: bootOf(m),
			})
		}
	}
	for _, m := range others {
		m.Incarnation, m.Boot = "", ""
		d.Members = append(d.Members, m)
	}
	d.Counts = Count(d.Members)
	return d
}

// bootOf formats a member's boot identity for Member.Boot.
func bootOf(m view.Identity) string {
	if m.Boot() == 0 {
		return ""
	}
	return fmt.Sprintf("%08x", m.Boot())
}

// Counts holds the number of nodes in each state.
type Counts map[view.State]int

// UnmarshalJSON implements json.Unmarshaler. It counts nodes in unrecognized states as view.Unknown, as view.State
// does.
func (c *Counts) UnmarshalJSON(b []byte) error {
	var named map[string]int
	if err := json.Unmarshal(b, &named); err != nil {
		return err
	}
	*c = make(Counts, view.States)
	for name, n := range named {
		var s view.State
		if s.UnmarshalText([]byte(name)) != nil {
			s = view.Unknown
		}
		(*c)[s] += n
	}
	return nil
}

// Count returns the number of members in each state. The result has an entry for every state.
func Count(members []Member) Counts {
	counts := make(Counts, view.States)
	for s := range view.States {
		counts[s] = 0
	}
	for _, m := range members {
		counts[m.State]++
	}
	return counts
}

// Hex formats a hash, digest or incarnation as 16 hex digits, which is the form used in documents.
func Hex(v uint64) string { return fmt.Sprintf("%016x", v) }

// RoleOther is the value of GroupDocument.Role for a group to which the local node does not belong.
const RoleOther = "other"

// GroupDocument describes one group slot by slot, based on the local node's register (its Paxos acceptor state). It is
// most detailed on the group's leader, which receives every member's heartbeat replies.
type GroupDocument struct {
	Schema   int    `json:"schema"`
	Cluster  string `json:"cluster"`
	Instance uint32 `json:"instance"`
	Level    uint8  `json:"level"`
	Group    uint16 `json:"group"`
	Name     string `json:"name,omitempty"`
	Role     string `json:"role"` // the local node's role in the group, or RoleOther
	Leader   string `json:"leader"`
	Ballot   string `json:"ballot"` // the highest ballot promised, as generation.term.slot
	// Accepted is the sequence number of the last view that the node voted for.
	Accepted uint64 `json:"accepted"`
	// Committed is the sequence number of the last view that the node knows to be decided.
	Committed uint64       `json:"committed"`
	Roster    string       `json:"roster"`             // the version of the node's latest roster, as 16 hex digits
	Round     uint64       `json:"round"`              // the round of the last heartbeat received
	Quorum    int          `json:"quorum"`             // the number of votes that the group needs to make progress
	Key       string       `json:"key"`                // the ID of the key that signs this node's frames
	NextKey   string       `json:"next_key,omitempty"` // the ID of the key that will sign once all members hold it
	Members   []GroupEntry `json:"members"`

	// Unanswered is true if the daemon has asked the group without success, so that Members lacks the details.
	Unanswered bool `json:"unanswered,omitempty"`
	// Older is never set; see Document.OlderGroups.
	Older bool `json:"older,omitempty"`
}

// GroupEntry describes one slot of a group. The fields that come from heartbeat replies are filled in only on the
// group's leader, or for Client.Inquiring. "Echo" means heartbeat reply, and "agent" means the daemon.
type GroupEntry struct {
	Name        string     `json:"name"`
	Slot        uint16     `json:"slot"`
	State       view.State `json:"state"`
	Since       time.Time  `json:"since,omitzero"` // see Member.Since
	Incarnation string     `json:"incarnation"`
	Addresses   []string   `json:"addresses"`
	// the number of rounds missed since the member's last reply
	Missed int `json:"missed"`
	// the age of the last reply, up to a second out of date; -1 if unknown
	EchoAgeMS   int64 `json:"echo_age_ms"`
	AgentAgeMS  int64 `json:"agent_age_ms"`           // how long the member's daemon is overdue; -1 if unknown
	AgentExited bool  `json:"agent_exited,omitempty"` // whether the member's kernel has seen its daemon exit
	// whether the last reply arrived only through another member
	Relayed   bool     `json:"relayed,omitempty"`
	RTTNS     uint64   `json:"rtt_ns"`
	Accepted  uint64   `json:"accepted"`
	Committed uint64   `json:"committed"`
	Keys      []string `json:"keys"` // the IDs of the keys that the member holds
	// the local interfaces that do not reach the member, although another does
	LostRails []string `json:"lost_rails,omitempty"`
}

// NodeDocument contains everything that the local node knows about one node.
type NodeDocument struct {
	Schema  int    `json:"schema"`
	Cluster string `json:"cluster"`
	Group   uint16 `json:"group"`
	// Role is "leader" for the cluster leader and for the leader of the local node's group, and "member" for any other
	// node in the view. It is empty for a node that is not in the view.
	Role string `json:"role"`
	GroupEntry
	Expected *Expected `json:"expected,omitempty"` // see Member.Expected
	Outage   *Expected `json:"outage,omitempty"`   // see Member.Outage
	Boot     string    `json:"boot,omitempty"`     // see Member.Boot
	RPC      string    `json:"rpc,omitempty"`      // the RPC address of the node's daemon
	// the oldest and newest frame version that the node supports; 0 if unknown
	Wire   [2]int          `json:"wire"`
	Own    *StatusDocument `json:"own,omitempty"`     // the status, for the local node only
	Denied *Denied         `json:"refused,omitempty"` // the rejected traffic, for the local node only
	Events []EventDocument `json:"events"`            // the stored events about the node, oldest first

	Degraded *Finding  `json:"degraded,omitempty"` // see Member.Degraded
	Findings []Finding `json:"findings,omitempty"` // the findings that concern the node, its group or the whole network
	// Cleared is the newest stored event that cleared a finding about the node, or nil. Events omits finding events.
	Cleared *EventDocument `json:"cleared,omitempty"`

	// Unanswered is true if the daemon has asked the node's group without success; see Document.UnansweredGroups.
	Unanswered bool `json:"unanswered,omitempty"`
	// Older is never set; see Document.OlderGroups.
	Older bool `json:"older,omitempty"`
}

// Denied counts the frames and RPCs that a node has rejected. The counters are the same as in StatsDocument.
type Denied struct {
	Frames map[string]uint64 `json:"frames"` // the nonzero counters, by reason
	Calls  uint64            `json:"calls"`
}

// StatusDocument describes the local node and its daemon.
type StatusDocument struct {
	Schema  int    `json:"schema"`
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	// Role is absent, joining, follower, deputy, candidate, leader or left. A deputy is a follower that is probing a
	// silent leader.
	Role        string `json:"role"`
	Instance    uint32 `json:"instance"` // the instance of the last installed view; 0 if there is none
	Epoch       uint64 `json:"epoch"`
	Leader      string `json:"leader"`
	Slot        uint16 `json:"slot"`
	Incarnation string `json:"incarnation"`
	// Awaiting explains to people what the node is waiting for, or what the cluster lacks. It is empty if all is well.
	// Programs must use AwaitingCode instead.
	Awaiting string `json:"awaiting"`
	// the number of nodes, excluding founders, that wait for the cluster to bootstrap
	Waiting    int      `json:"waiting"`
	Places     []Place  `json:"places"`              // the node's memberships above level 0
	Unreached  []Call   `json:"unreached,omitempty"` // the daemons to which RPCs have recently failed
	Valid      bool     `json:"valid"`
	LeaseMS    int64    `json:"lease_ms"`
	Roster     string   `json:"roster"` // the version of the node's roster, as 16 hex digits
	Key        string   `json:"key"`    // the ID of the key that signs this node's frames
	Keys       []string `json:"keys"`   // the IDs of the keys that this node holds
	Profile    string   `json:"profile"`
	IntervalUS int64    `json:"interval_us"`
	Rounds     int      `json:"rounds"`
	// the data plane, "kernel" or "socket"; empty until the daemon has opened it
	Plane     string `json:"plane"`
	Attach    string `json:"attach"` // the attach mode: "native", "tc", "generic" or "socket"
	Transport string `json:"transport"`
	Interface string `json:"interface"`
	Address   string `json:"address"`
	// all interfaces in use; Interface, Address and Attach describe the first
	Rails []Rail `json:"rails,omitempty"`
	// whether the daemon took over the pinned state of a previous daemon
	Adopted bool   `json:"adopted"`
	PinDir  string `json:"pin_dir,omitempty"`
	// the preferred attach modes that failed, each with its reason
	Refused []string `json:"refused,omitempty"`
	// the problems that weaken a guarantee on this node, each with its remedy
	Warnings []string `json:"warnings,omitempty"`
	Warning  string   `json:"warning,omitempty"` // the first element of Warnings
	// why this host cannot use the shared storage for VM disks, with the remedy
	StorageProblem string `json:"storage_problem,omitempty"`
	// VMDProblem says that this host's rollcall-vmd hangs or cannot fence VMs, and what to do. It is empty otherwise.
	VMDProblem string `json:"vmd_problem,omitempty"`
	// the VMs of this host that have started without their data
	VMsLostData []string `json:"vms_lost_data,omitempty"`
	// the VMs that this host has, but that the VM table does not know
	VMsForgotten []string `json:"vms_forgotten,omitempty"`
	// the VMs that run on this host but are not connected to its bridge, each with its reason
	VMsOffline []string `json:"vms_offline,omitempty"`
	// the VMs that should be running on this host but are not, each with its reason
	Amiss    []string  `json:"amiss,omitempty"`
	Pacing   Pacing    `json:"pacing"`
	PID      int       `json:"pid"`
	Realtime bool      `json:"realtime"` // whether the daemon has real-time priority
	Locked   bool      `json:"locked"`   // whether the daemon's memory is locked
	Started  time.Time `json:"started"`
	Version  string    `json:"version"`
	Socket   string    `json:"socket"`
	Config   string    `json:"config,omitempty"`

	// Findings lists the findings that concern this node, its group or the whole network.
	Findings []Finding `json:"findings,omitempty"`

	// ConfigProblem explains why this node's configuration does not fit the view. It is empty if it does.
	ConfigProblem string `json:"config_problem,omitempty"`

	// StateDirProblem explains why this founder's record will not survive a reboot. It is otherwise empty.
	StateDirProblem string `json:"state_dir_problem,omitempty"`

	// LeaveWarning explains that no view would be valid if this head node left. It is empty if the views would continue.
	LeaveWarning string `json:"leave_warning,omitempty"`

	// ExpectedAwayUntil is set while announced work explains that no view is valid, such as a reboot of the only head node.
	ExpectedAwayUntil time.Time `json:"expected_away_until,omitzero"`

	// GenerationsUsed is the fraction of the instance's generations that is used up, between 0 and 1.
	GenerationsUsed float64 `json:"generations_used,omitempty"`

	// Identity distinguishes the cluster from any other with the same name, as 16 hex digits. Instances and epochs of
	// different identities are unrelated. It is empty, like Founders, until the node has learned it.
	Identity string `json:"identity,omitempty"`
	// Founders lists the founders on which the cluster has agreed. NextFounders is set while other nodes replace them.
	Founders     []string `json:"founders,omitempty"`
	NextFounders []string `json:"next_founders,omitempty"`

	// FindingsUnknown is true if the daemon has no current list of findings, so that an empty Findings proves nothing.
	FindingsUnknown bool `json:"findings_unknown,omitempty"`
	// Checks lists the host checks of this node. It is empty if they are turned off.
	Checks []CheckResult `json:"checks,omitempty"`

	// Virtual is true if the node is a VM in a virtual cluster. The configuration of a virtual cluster names more VMs
	// than may ever be created, so absent nodes do not indicate a problem there.
	Virtual bool `json:"virtual,omitempty"`

	// AwaitingCode is a stable code for the reason in Awaiting. The codes are listed in docs/reference/status-codes.md.
	AwaitingCode string `json:"awaiting_code,omitempty"`

	// LastInstance is the newest instance that the node's registers or its record name. It is set only while Instance is
	// 0, as after a restart of the daemon in a cluster without a quorum.
	LastInstance uint32 `json:"last_instance,omitempty"`

	// AwaitingSince is when the daemon began to wait. It is set only while the daemon is unable to start.
	AwaitingSince time.Time `json:"awaiting_since,omitzero"`
}

// Call describes a daemon to which RPCs are failing. Why is the error, and Since is when the failures began.
type Call struct {
	Node    string    `json:"node,omitempty"` // the node's name, if it can be derived from Address
	Address string    `json:"address"`
	Why     string    `json:"why"`
	Since   time.Time `json:"since"`
}

// Place describes a node's membership in a group above level 0.
type Place struct {
	Level uint8  `json:"level"`
	Group uint16 `json:"group"`
	Slot  uint16 `json:"slot"`
	// Seat is true if the node is a voter at this level. Otherwise it represents the group that it leads.
	Seat     bool   `json:"seat"`
	Role     string `json:"role"` // see StatusDocument.Role
	Leader   string `json:"leader"`
	Awaiting string `json:"awaiting"`

	AwaitingCode string `json:"awaiting_code,omitempty"` // see StatusDocument.AwaitingCode
}

// Rail describes the status of one of the network interfaces that a node uses for heartbeats.
type Rail struct {
	Interface string `json:"interface"`
	Address   string `json:"address"`
	Attach    string `json:"attach"`
	// LostTo lists the nodes that can communicate only on other rails. A leader lists all such members. Any other node
	// can list only its leader, and the fault may then be at either end.
	LostTo []string `json:"lost_to,omitempty"`
}

// Pacing describes the timer that sends heartbeats while this node is a leader. All fields except Pacer, Refused and
// CPU refer to the in-kernel clock, which runs only while the node is a leader.
type Pacing struct {
	Pacer      string `json:"pacer"`             // the sender of heartbeats, "kernel" or "thread"
	Refused    string `json:"refused,omitempty"` // the reason why the kernel is not the sender
	Ticking    bool   `json:"ticking"`
	CPU        int    `json:"cpu"` // the CPU of the last tick or heartbeat; -1 if there was none
	Ticks      uint64 `json:"ticks"`
	IntervalUS int64  `json:"interval_us"` // the time between ticks
	LateUS     int64  `json:"late_us"`     // the delay of the last tick
	LatestUS   int64  `json:"latest_us"`   // the longest delay since the clock was started
	// how often one of the clock's two circulating frames was lost and replaced
	Lost uint64 `json:"lost"`

	Levels []PacedLevel `json:"levels"` // the levels that this node leads, on the kernel data plane only
}

// PacedLevel counts the heartbeats sent at one level. Kernel counts those that the kernel has sent during the node's
// current incarnation. Thread counts those that the daemon has sent since it started, which it does when a decision
// cannot wait for the next tick.
type PacedLevel struct {
	Level      uint8  `json:"level"`
	IntervalUS int64  `json:"interval_us"`
	Kernel     uint64 `json:"kernel"`
	Thread     uint64 `json:"thread"`
}

// EventDocument describes one event as the local node saw it. A view change has the kind "installed".
//
// Fields that end in NS are CLOCK_BOOTTIME readings in nanoseconds, or 0 if they do not apply. AtNS and InstallNS use
// the local clock. The times of the evidence, verdict and commit use the clock of Leader. The daemon asks the leader
// for these details, and they stay empty if the leader does not respond.
type EventDocument struct {
	// the event's sequence number, which increases even across daemon restarts; 0 if another daemon has recorded it
	Number    uint64    `json:"number"`
	Kind      string    `json:"kind"`
	At        time.Time `json:"at"` // the wall-clock time of the event
	AtNS      uint64    `json:"at_ns"`
	Node      string    `json:"node"` // the node that observed the event
	Instance  uint32    `json:"instance"`
	Level     uint8     `json:"level"` // the level of the group that the event concerns
	Group     uint16    `json:"group"` // the number of that group within its level
	Top       bool      `json:"top"`   // whether it is the top group, so that From and To are epochs
	From      uint64    `json:"from"`  // the view's sequence number before the event
	To        uint64    `json:"to"`    // the view's sequence number after the event
	Hash      string    `json:"hash,omitempty"`
	Ballot    string    `json:"ballot"` // the ballot, as generation.term.slot
	Leader    string    `json:"leader"`
	Joined    []string  `json:"joined,omitempty"`
	Removed   []string  `json:"removed,omitempty"`
	Suspected []string  `json:"suspected,omitempty"` // the nodes that are silent but still in the view
	// the local interface of the rail that Nodes lost or regained
	Rail string `json:"rail,omitempty"`
	// the nodes that a rail, probation, quarantine or finding event concerns
	Nodes          []string   `json:"nodes,omitempty"`
	Why            string     `json:"why,omitempty"`
	Evidence       []Evidence `json:"evidence,omitempty"`
	RoundsUsed     int        `json:"rounds_used"`      // the number of rounds needed to decide the view
	LastEvidenceNS uint64     `json:"last_evidence_ns"` // when the first missed heartbeat was sent
	VerdictNS      uint64     `json:"verdict_ns"`       // when the leader decided to propose the removal
	CommitNS       uint64     `json:"commit_ns"`        // when a quorum had voted for the view
	InstallNS      uint64     `json:"install_ns"`       // when this node installed the view

	// Finding is the finding that appeared or cleared, if Kind is EventDegraded or EventCleared.
	Finding *Finding `json:"finding,omitempty"`
}

// Evidence records why the leader removed a member.
type Evidence struct {
	Name       string `json:"name"`
	Slot       uint16 `json:"slot"`
	LastEchoNS uint64 `json:"last_echo_ns"`   // when the member's last reply arrived; 0 if none did
	Missed     int    `json:"missed"`         // the number of rounds that it missed while other members replied
	Left       bool   `json:"left,omitempty"` // whether the member left gracefully
	Why        string `json:"why"`

	Round    uint64 `json:"round,omitempty"`    // the latest round when the leader decided to remove it
	Answered uint64 `json:"answered,omitempty"` // the latest round that it answered; 0 if none under this leader
	// the latest round that it answered on each rail, if there are several
	Rails   [4]uint64 `json:"rails,omitzero"`
	Relayed bool      `json:"relayed,omitempty"` // whether that reply arrived only through another member
	Through string    `json:"through,omitempty"` // the hostlist of members that relayed heartbeats to it in Round

	// Leader is the leader of the member's group. It is set only in the event for an epoch, which names the root.
	Leader string `json:"leader,omitempty"`
}

// StatsDocument contains the counters of a node, which only increase. The counters in Frames survive a restart of the
// daemon, and the rest start at zero.
type StatsDocument struct {
	Schema      int               `json:"schema"`
	Node        string            `json:"node"`
	Plane       string            `json:"plane"`
	MonoNS      uint64            `json:"mono_ns"` // when the counters were read, by CLOCK_MONOTONIC
	Frames      map[string]uint64 `json:"frames"`  // received frames, by outcome (see rules.Reason)
	Wakes       uint64            `json:"wakes"`   // wake-ups of the daemon's event loop
	Steps       uint64            `json:"steps"`
	Sent        uint64            `json:"sent"`          // frames sent by the daemon
	Letters     uint64            `json:"messages"`      // messages sent to other daemons
	Taken       uint64            `json:"calls_taken"`   // RPCs accepted from other daemons
	Denied      uint64            `json:"calls_refused"` // without the cluster's key, not understood, or under overload
	Failed      uint64            `json:"calls_failed"`  // failed RPCs to other daemons
	Views       uint64            `json:"views"`         // views installed
	Voluntary   uint64            `json:"context_switches_voluntary"`
	Involuntary uint64            `json:"context_switches_involuntary"`
	UserUS      int64             `json:"cpu_user_us"`
	SystemUS    int64             `json:"cpu_system_us"`

	// MachineFrames counts the frames that this host's VMs have sent. It can be up to a minute out of date. Its keys
	// are:
	//
	//   - "passed": The frame was forwarded.
	//   - "strange": The frame was dropped because its source address was spoofed.
	//   - "closed": The frame was dropped because the host's lease had expired.
	//   - "frozen": The frame was dropped because the VM had just been paused.
	MachineFrames map[string]uint64 `json:"machine_frames,omitempty"`
}

// VersionDocument identifies the software that a node runs.
type VersionDocument struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"`
	Go      string `json:"go"`
	Kernel  string `json:"kernel"`
	Wire    [2]int `json:"wire"`   // the oldest and newest frame version that the daemon supports
	Schema  int    `json:"schema"` // the value of the constant Schema
}

// DiffDocument lists the names of the nodes that changed between two epochs of the same instance.
type DiffDocument struct {
	Schema    int      `json:"schema"`
	Cluster   string   `json:"cluster"`
	Instance  uint32   `json:"instance"`
	From      uint64   `json:"from"` // the epoch to compare with To
	To        uint64   `json:"to"`
	Joined    []string `json:"joined"`
	Removed   []string `json:"removed"`
	Restarted []string `json:"restarted"` // the nodes in both views whose incarnation, group or slot changed
}

// NewDiff builds the DiffDocument for two views. Neither may be nil.
func NewDiff(from, to *view.View) DiffDocument {
	names := func(list []view.Identity) []string {
		names := []string{}
		for i := range list {
			names = append(names, list[i].Name)
		}
		return names
	}
	d := view.Compare(from, to)
	return DiffDocument{
		Schema: Schema, Cluster: to.Cluster, Instance: to.Instance, From: from.Epoch, To: to.Epoch,
		Joined: names(d.Joined), Removed: names(d.Removed), Restarted: names(d.Restarted),
	}
}

// VerifyDocument is the result of asking all daemons for their views at about the same time. Asked is the number of
// daemons, and Silent lists those that did not respond.
type VerifyDocument struct {
	Schema  int       `json:"schema"`
	Cluster string    `json:"cluster"`
	Asked   int       `json:"asked"`
	Agree   bool      `json:"agree"` // false if two daemons hold different views for the same instance and epoch
	Views   []Verdict `json:"views"` // the distinct views, newest first
	Silent  []string  `json:"silent"`

	// Setups lists the distinct settings and keys. It omits the nodes that run 0.5 or older, or whose leaders do.
	Setups []Setup `json:"setups,omitempty"`
}

// Setup lists the nodes whose daemons run with the same settings and keys.
type Setup struct {
	// Settings maps the configuration keys that all nodes should share to their values. A long value is a hash.
	Settings map[string]string `json:"settings"`
	Keys     []string          `json:"keys"`               // the IDs of the keys that the nodes hold
	Key      string            `json:"key"`                // the ID of the key that signs their frames
	NextKey  string            `json:"next_key,omitempty"` // the ID of a newer key that does not sign yet
	Nodes    []string          `json:"nodes"`
}

// Verdict identifies one view and lists the nodes that hold it.
type Verdict struct {
	Instance uint32   `json:"instance"`
	Epoch    uint64   `json:"epoch"`
	Hash     string   `json:"hash"`
	Valid    bool     `json:"valid"` // whether these nodes hold a lease
	Nodes    []string `json:"nodes"`
}
