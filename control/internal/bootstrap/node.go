package bootstrap

import (
	"rollcall/control/awaiting"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// Node is all that bootstrapping may see of its node. The pointers are valid during the current step. Only the
// record may be changed through them.
type Node interface {
	// Config returns the node's settings.
	Config() *member.Settings
	// Now returns the time of the current step.
	Now() rules.Time
	// Register returns the node's acceptor state.
	Register() *rules.Register
	// Record returns the durable record, in which the node stores its votes.
	Record() *member.RecordKeeper
	// Role returns the node's role in its group.
	Role() member.Role
	// Since returns when the node last gained or lost its register.
	Since() rules.Time
	// Host returns what the node knows about the other nodes of its host.
	Host() *member.Briefing
	// KnownDaemons returns the RPC addresses of the daemons that may know the cluster.
	KnownDaemons() []string
	// LastAnswer returns the reason in the last answer to a join request, and when a request was last refused.
	LastAnswer() (why awaiting.Reason, refusedAt rules.Time)
	// LeadersReason returns that reason in the form in which the node's status shows it.
	LeadersReason() awaiting.Reason

	// The remaining methods are those of member.State.

	Self() rules.Peer
	FollowedLeader() string
	HasLostLeader() bool
	// YieldRegisters gives up the host's registers if that lets it take part in a new instance.
	YieldRegisters(evidence *record.InstanceRecord) bool
	// DiscardUnlistedRegister gives up a register that has accepted no view and that the evidence omits.
	DiscardUnlistedRegister(evidence *record.InstanceRecord) bool
	// ProbeVoters sends a probe to the kernel of each voter in the newest roster, if the node has a register.
	ProbeVoters()
	// MissesProbes reports whether ProbeVoters addresses a register in the given slot, and none of its answers has
	// arrived since the given time.
	MissesProbes(p *rules.Peer, slot uint16, since rules.Time) bool
	SendMessage(to string, m protocol.Message)
	SendFrame(to rules.Bitmap, f rules.Frame)
	Emit(e protocol.Event)
	WakeAt(t rules.Time)
	WaitsUntil(t rules.Time) bool
}
