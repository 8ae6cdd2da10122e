package protocol

import (
	"cmp"
	"fmt"

	"rollcall/control/awaiting"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// Message is an RPC between two daemons, encoded as JSON and sent over mutually authenticated TLS. Messages are one-way
// and may be lost. A reply is a separate message. The comments on the MessageKind constants say which fields each kind
// uses.
type Message struct {
	Kind     MessageKind   `json:"kind"`
	Cluster  string        `json:"cluster"`
	Level    uint8         `json:"level"`
	Group    uint16        `json:"group"`
	From     rules.Peer    `json:"from"`
	Instance uint32        `json:"instance,omitempty"`
	Version  uint64        `json:"version,omitempty"`
	Name     string        `json:"name,omitempty"` // Name is the node to readmit, or a founder's former name.
	Roster   *rules.Roster `json:"roster,omitempty"`
	// Epoch is the number of the last view that the sender knows to be decided.
	Epoch uint64 `json:"epoch,omitempty"`
	// Voters is the set of that view's members. Roster maps the slots to nodes.
	Voters rules.Bitmap `json:"voters,omitzero"`
	// Joiners is never read. It is accepted because release 0.8 still sends it.
	Joiners rules.Bitmap `json:"joiners,omitzero"`
	// Holds is a flag that two kinds share on the wire. In MessageJoin it means that the sender has a register, and in
	// MessageHeld that the view Epoch is settled. The protocol reads it only through HasRegister and IsSettlement.
	Holds bool `json:"holds,omitempty"`
	// Removed is the incarnation that AnswerRemoved refers to. If it is zero, the answer refers to any incarnation.
	// In a join request it is the sender's last incarnation that was a member, or zero if its daemon knows none.
	Removed uint64       `json:"removed,omitempty"`
	Keys    rules.KeyIDs `json:"keys,omitzero"` // Keys identifies the sender's keys, in a join request.
	// Inquiry, in an answer, asks the receiver to repeat its join request with this value. In a join request it is the
	// value that is being returned.
	Inquiry Inquiry `json:"inquiry,omitzero"`
	// Seat is set above level 0 if the message concerns the voter on the sender's host, and not the node that
	// represents its group. In an answer it refers to the receiver's host.
	Seat       bool                   `json:"seat,omitempty"`
	Standing   *Standing              `json:"standing,omitempty"`
	GroupState *GroupState            `json:"content,omitempty"`
	Answer     *Answer                `json:"answer,omitempty"`
	State      *record.BootstrapState `json:"state,omitempty"`

	Command *virtual.Command `json:"order,omitempty"` // Command is a request about virtual clusters.

	// Left names nodes that left gracefully, in MessageLeft and in the first part of MessageGroupState.
	Left []Leaver `json:"left,omitempty"`
	// Forward is set in MessageForward. All other fields except Kind and From are those of the original message.
	Forward *Forward `json:"forward,omitempty"`

	// Identity is that of the sender's cluster, or 0 if the sender knows none. Running is set if the sender has a valid
	// view. A host sets both in every message.
	Identity record.Identity `json:"identity,omitzero"`
	Running  bool            `json:"running,omitempty"`
	// Founders is the sender's list of founders. It accompanies every roster, and every report of a founder.
	Founders *record.FounderList `json:"founders,omitempty"`
	// Wanted is the hash of the founders in the sender's file. It is set only if the sender confirms an announcement,
	// and has exactly the announced list of founders on disk.
	Wanted uint64 `json:"wanted,omitempty"`
}

// FoundersIn returns the list of founders in a message, which is zero if there is none. The caller must not modify it.
func FoundersIn(m *Message) *record.FounderList { return cmp.Or(m.Founders, new(record.FounderList)) }

// HolderOf returns the founder that has sent a MessageHeld.
func HolderOf(held *Message) record.Holder {
	return record.Holder{Name: held.From.Name, Former: held.Name}
}

// HasRegister reports whether the sender of a join request has a register but receives no heartbeats. Such a node asks
// whether it is still a member, and must not be admitted under that incarnation.
func HasRegister(join *Message) bool { return join.Holds }

// IsSettlement reports whether a MessageHeld is a leader's notice that the view Epoch is settled, so that the founder's
// record no longer needs an anchor. Any other MessageHeld is a report to the leader.
func IsSettlement(held *Message) bool { return held.Holds }

// Forward describes a message that travels through a third daemon.
type Forward struct {
	To   string      `json:"to"` // To is the RPC address of the destination.
	Kind MessageKind `json:"kind"`
	From rules.Peer  `json:"from"`
}

// Original returns the message that a MessageForward carries.
func (m *Message) Original() *Message {
	original := *m
	original.Kind, original.From, original.Forward = m.Forward.Kind, m.Forward.From, nil
	return &original
}

// AnswerWith returns the message that answers the join request m in an instance.
func (m *Message) AnswerWith(instance uint32, a Answer) Message {
	reply := Message{Kind: MessageAnswer, Instance: instance, Seat: m.Seat, Answer: &a}
	if a.Status == AnswerRemoved {
		reply.Removed = m.From.Incarnation
	}
	return reply
}

// Standing describes the position of a join request's sender in the group that it asks about. Above level 0 it
// describes the sender's position in the child group that it leads.
type Standing struct {
	// Slot is the sender's slot. Above level 0 it is the slot of the child group.
	Slot uint16 `json:"slot"`
	// Ballot is the ballot that the sender has promised. In a join request at level 0 it is the ballot of the sender's
	// accepted view, and above level 0 it is the ballot under which the sender leads the child group.
	Ballot rules.Ballot `json:"ballot"`
	// Seq is the sequence number of the sender's accepted view.
	Seq uint64 `json:"seq"`
	// Slots holds, by level, the incarnations of the registers with which the sender would represent its group.
	Slots [rules.Levels]uint64 `json:"slots,omitempty"`
}

// GroupState carries a group state as an encoded view.Delta. An encoding that is too long for one message is split into
// parts.
type GroupState struct {
	Seq   uint64 `json:"seq"`
	Part  int    `json:"part"` // Part is the index of this part, starting at 0.
	Parts int    `json:"parts"`
	Root  string `json:"root,omitempty"` // Root is the name of the cluster's leader, as far as the sender knows.
	// Table is the length in bytes of the VM table that follows the delta in the reassembled body.
	Table int    `json:"table,omitempty"`
	Body  []byte `json:"body"`
}

func (c *GroupState) isValid() bool {
	numbered := 0 <= c.Part && c.Part < c.Parts && c.Parts <= PartsMax
	fits := len(c.Body) <= PartMax && len(c.Root) <= rules.NameMax && c.Table <= rules.VirtualMax
	return numbered && fits && c.Table >= 0
}

// AnswerStatus is the outcome of a join request.
type AnswerStatus string

// The values of AnswerStatus. They are part of the wire format.
const (
	AnswerRedirect AnswerStatus = "redirect" // AnswerRedirect tells the node to ask Answer.Leader.
	// AnswerWaiting means that the request is queued. Answer.Why explains any delay.
	AnswerWaiting AnswerStatus = "waiting"
	// AnswerMember means that the node is already a member. In MessageState it means that the sender is a member, and
	// Answer.Why names its leader.
	AnswerMember AnswerStatus = "member"
	AnswerTaken  AnswerStatus = "taken" // AnswerTaken means that all seats are taken.
	// AnswerRemoved means that the group has removed the node, so its register is obsolete.
	AnswerRemoved AnswerStatus = "removed"
	// AnswerSuperseded means that the group was re-formed without the node, in the generation Message.Version.
	AnswerSuperseded AnswerStatus = "superseded"
	// AnswerQuarantined means that the node has been removed too often.
	AnswerQuarantined AnswerStatus = "quarantined"
	// AnswerRefused means that the node may not join, and that waiting will not change that.
	AnswerRefused AnswerStatus = "refused"
	AnswerIdle    AnswerStatus = "idle" // AnswerIdle means that the sender knows no leader.
	// AnswerRelayed means that the sender is waiting too, and keeps the request as a relay. Message.Epoch is its rank.
	AnswerRelayed AnswerStatus = "relayed"
)

// Answer is the reply to a join request.
type Answer struct {
	Status AnswerStatus `json:"status"`
	Leader string       `json:"leader,omitempty"` // Leader is the RPC address to ask next, with AnswerRedirect.
	Why    string       `json:"why,omitempty"`
	// Waiting is the number of nodes, excluding founders, that wait for a cluster. A founder without a cluster sets it
	// with AnswerIdle, and a relay passes it on.
	Waiting int `json:"waiting,omitempty"`
}

// Reason decodes Why in an answer to a join request.
func (a *Answer) Reason() awaiting.Reason { return awaiting.Decode(a.Why) }

// EncodeReason returns the value of Answer.Why that carries r, including its code.
func EncodeReason(r awaiting.Reason) string { return r.Encode(MaxReasonLength) }

// Size limits of a message.
const (
	MessageMax = 1 << 20 // MessageMax is the largest size of a message, in bytes of JSON.
	// MaxReasonLength is the largest number of bytes in Answer.Why.
	MaxReasonLength = 512
	// PartMax is the largest size of Content.Body in bytes, and PartsMax is the largest number of parts.
	PartMax  = 256 << 10
	PartsMax = 256
)

// Validate returns an error if a received message is malformed. The driver must call it before it passes the message to
// Step.
func (m *Message) Validate() error {
	if err := m.From.Validate(); err != nil {
		return fmt.Errorf("message %.80q: invalid sender: %w", m.Kind, err)
	}
	kind, known := Describe(m.Kind)
	if !known {
		return fmt.Errorf("message from %s: unknown kind %.80q", m.From.Name, m.Kind)
	}
	if err := kind.needs.check(m); err != nil {
		return err
	}
	if a := m.Answer; a != nil && (len(a.Leader) > rules.RPCMax || max(len(a.Why), len(a.Status)) > MaxReasonLength) {
		return fmt.Errorf("message %q from %s: answer is too long", m.Kind, m.From.Name)
	}
	if a := m.Answer; a != nil && (a.Waiting < 0 || a.Waiting > 2*MaxWaiting) {
		return fmt.Errorf("message %q from %s: the number of waiting nodes is %d, but must be between 0 and %d",
			m.Kind, m.From.Name, a.Waiting, 2*MaxWaiting)
	}
	if m.Level >= rules.Levels {
		return fmt.Errorf("message %q from %s: level %d exceeds the maximum of %d", m.Kind, m.From.Name, m.Level, rules.Levels-1)
	}
	if c := m.GroupState; c != nil && !c.isValid() {
		return fmt.Errorf("message %q from %s: invalid content: part %d of %d with %d bytes (the limits are %d parts of %d bytes)",
			m.Kind, m.From.Name, c.Part, c.Parts, len(c.Body), PartsMax, PartMax)
	}
	if len(m.Left) > LeaversMax {
		return fmt.Errorf("message %q from %s: %d nodes that left exceed the limit of %d", m.Kind, m.From.Name, len(m.Left), LeaversMax)
	}
	if s := m.Standing; s != nil && s.Slot >= rules.Slots {
		return fmt.Errorf("message %q from %s: slot %d exceeds the maximum of %d", m.Kind, m.From.Name, s.Slot, rules.Slots-1)
	}
	state, roster := cmp.Or(m.State, new(record.BootstrapState)), cmp.Or(m.Roster, new(rules.Roster))
	if err := cmp.Or(state.Record.Validate(), FoundersIn(m).Validate(), roster.Validate(), record.ValidateVMTable(roster.Virtual)); err != nil {
		return fmt.Errorf("message %q from %s: %w", m.Kind, m.From.Name, err)
	}
	if f := m.Forward; f != nil {
		if len(f.To) > rules.RPCMax {
			return fmt.Errorf("message %q from %s: the destination's address is too long", m.Kind, m.From.Name)
		}
		if err := m.Original().Validate(); err != nil {
			return fmt.Errorf("forwarded by %s: %w", m.From.Name, err)
		}
	}
	return nil
}

// Inquiry is a nonce with which a leader asks a member's host for its current incarnation. The ballot and the time make
// it unique, so a join request that contains it cannot be a delayed one.
type Inquiry struct {
	Ballot rules.Ballot `json:"ballot"`
	At     rules.Time   `json:"at"` // on the leader's clock
}

// PendingJoin is a join request that a node keeps until it can pass it on or answer it as the leader.
type PendingJoin struct {
	// ReceivedAt is when the request arrived.
	ReceivedAt rules.Time
	// Message is the request.
	Message *Message
}

// Envelope is an outgoing message with its destination. The driver sends it once and does not wait for a reply.
type Envelope struct {
	To      string // the receiver's RPC address
	Message Message
}
