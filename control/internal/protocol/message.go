package protocol

import (
	"cmp"
	"fmt"

	"rollcall/control/awaiting"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// Message is what daemons say to each other over mutually authenticated TLS, as JSON. Each is
// sent once, may be lost, and is answered, if at all, by a message of its own.
type Message struct {
	Kind     MessageKind   `json:"kind"`
	Cluster  string        `json:"cluster"`
	Level    uint8         `json:"level"`
	Group    uint16        `json:"group"`
	From     rules.Peer    `json:"from"`
	Instance uint32        `json:"instance,omitempty"`
	Version  uint64        `json:"version,omitempty"`
	Name     string        `json:"name,omitempty"` // of a node
	Roster   *rules.Roster `json:"roster,omitempty"`
	Epoch    uint64        `json:"epoch,omitempty"`  // of the last view that the sender knows to be decided
	Voters   rules.Bitmap  `json:"voters,omitzero"`  // the members of that view, named by Roster
	Joiners  rules.Bitmap  `json:"joiners,omitzero"` // those about to come in, for founders of the first releases
	// with join: it has a register, and hears no beat; with held: settled
	Holds bool         `json:"holds,omitempty"`
	Keys  rules.KeyIDs `json:"keys,omitzero"` // with join: of the keys that the sender holds
	// with answer: ask again with it; with join: the one that it answers
	Inquiry Inquiry `json:"inquiry,omitzero"`
	// above level 0: of the sender's seat; with answer, the addressee's
	Seat     bool               `json:"seat,omitempty"`
	Standing *Standing          `json:"standing,omitempty"`
	Content  *Content           `json:"content,omitempty"`
	Answer   *Answer            `json:"answer,omitempty"`
	State    *record.FoundState `json:"state,omitempty"`

	Order *virtual.Order `json:"order,omitempty"` // about virtual clusters
}

// Standing is what the sender of a join is to the group that it asks about or, above level 0, to
// the group that it leads below.
type Standing struct {
	Slot   uint16               `json:"slot"`            // its own; above level 0 the one of the group below
	Ballot rules.Ballot         `json:"ballot"`          // promised; above level 0 the one by which it leads below
	Seq    uint64               `json:"seq"`             // no seq up to it is to be used again
	Slots  [rules.Levels]uint64 `json:"slots,omitempty"` // incarnations of its registers for the group below, by level
}

// Content is a part of what a group decided: an encoded view.Delta, cut where a message would
// become too long.
type Content struct {
	Seq   uint64 `json:"seq"`
	Part  int    `json:"part"` // from 0
	Parts int    `json:"parts"`
	Root  string `json:"root,omitempty"`  // of the top: its leader, as far as the sender knows
	Table int    `json:"table,omitempty"` // so many bytes at the end of the whole are the table of virtual clusters
	Body  []byte `json:"body"`
}

// AnswerStatus says what becomes of a request to be let in.
type AnswerStatus string

// The statuses.
const (
	AnswerRedirect    AnswerStatus = "redirect"    // ask Leader
	AnswerWaiting     AnswerStatus = "waiting"     // it is going to be let in, or Why not yet
	AnswerMember      AnswerStatus = "member"      // it is in; with a state: the sender is, led by Why
	AnswerTaken       AnswerStatus = "taken"       // others have the seats
	AnswerRemoved     AnswerStatus = "removed"     // what it holds is of a view that went on without it
	AnswerSuperseded  AnswerStatus = "superseded"  // its group was formed anew, in generation Version, without it
	AnswerQuarantined AnswerStatus = "quarantined" // it was removed too often
	AnswerRefused     AnswerStatus = "refused"     // for good
	AnswerIdle        AnswerStatus = "idle"        // nobody here knows a leader
	AnswerRelayed     AnswerStatus = "relayed"     // the sender, of rank Epoch, waits too and keeps the request
)

// Answer tells a joiner what becomes of its request.
type Answer struct {
	Status AnswerStatus `json:"status"`
	Leader string       `json:"leader,omitempty"` // RPC address, with redirect
	Why    string       `json:"why,omitempty"`
	// Waiting is how many nodes beside the founders asked the sender, with idle: a founder that has no cluster.
	// A relay passes that number on.
	Waiting int `json:"waiting,omitempty"`
}

// Reason decodes Why in an answer to a join request.
func (a *Answer) Reason() awaiting.Reason { return awaiting.Decode(a.Why) }

// EncodeReason returns the value of Answer.Why that carries r, including its code.
func EncodeReason(r awaiting.Reason) string { return r.Encode(MaxReasonLength) }

// Limits of what a message may carry.
const (
	MessageMax = 1 << 20 // bytes of JSON
	// MaxReasonLength is the largest number of bytes in Answer.Why.
	MaxReasonLength = 512
	PartMax         = 256 << 10 // bytes of a content in one message
	PartsMax        = 256
)

// Validate reports what is wrong with a message that came from outside.
func (m *Message) Validate() error {
	if err := m.From.Validate(); err != nil {
		return fmt.Errorf("message %.80q: sender: %w", m.Kind, err)
	}
	kind, known := Describe(m.Kind)
	if !known {
		return fmt.Errorf("message from %s: unknown kind %.80q", m.From.Name, m.Kind)
	}
	if err := kind.needs.check(m); err != nil {
		return err
	}
	if a := m.Answer; a != nil && (len(a.Leader) > rules.RPCMax || len(a.Why) > MaxReasonLength || len(a.Status) > MaxReasonLength) {
		return fmt.Errorf("message %q from %s: answer is too long", m.Kind, m.From.Name)
	}
	if a := m.Answer; a != nil && (a.Waiting < 0 || a.Waiting > 2*MaxWaiting) {
		return fmt.Errorf("message %q from %s: %d nodes wait, at most %d", m.Kind, m.From.Name, a.Waiting, 2*MaxWaiting)
	}
	if m.Level >= rules.Levels {
		return fmt.Errorf("message %q from %s: level %d, at most %d", m.Kind, m.From.Name, m.Level, rules.Levels-1)
	}
	if c := m.Content; c != nil && (len(c.Body) > PartMax || c.Parts < 1 || c.Parts > PartsMax || c.Part < 0 || c.Part >= c.Parts || len(c.Root) > rules.NameMax || c.Table < 0 || c.Table > rules.VirtualMax) {
		return fmt.Errorf("message %q from %s: part %d of %d, %d bytes: at most %d of %d", m.Kind, m.From.Name, c.Part, c.Parts, len(c.Body), PartsMax, PartMax)
	}
	if s := m.Standing; s != nil && s.Slot >= rules.Slots {
		return fmt.Errorf("message %q from %s: slot %d, at most %d", m.Kind, m.From.Name, s.Slot, rules.Slots-1)
	}
	if s := m.State; s != nil {
		if err := s.Record.Validate(); err != nil {
			return fmt.Errorf("message %q from %s: %w", m.Kind, m.From.Name, err)
		}
	}
	if m.Roster != nil {
		if err := cmp.Or(m.Roster.Validate(), record.ValidateVMTable(m.Roster.Virtual)); err != nil {
			return fmt.Errorf("message %q from %s: %w", m.Kind, m.From.Name, err)
		}
	}
	return nil
}

// Inquiry is a leader's question to a member's host: which incarnation are you? Ballot and time make it one that
// nobody can have answered before.
type Inquiry struct {
	Ballot rules.Ballot `json:"ballot"`
	At     rules.Time   `json:"at"` // by the leader's clock
}

// PendingJoin is a join request that a node keeps until it can pass it on or answer it as the leader.
type PendingJoin struct {
	// ReceivedAt is when the request arrived.
	ReceivedAt rules.Time
	// Message is the request.
	Message *Message
	// LeaderBallot is the ballot of the leader to which the sender was last redirected.
	LeaderBallot rules.Ballot
}

// Envelope is a message to another daemon, sent once and without an answer of its own.
type Envelope struct {
	To      string // RPC address
	Message Message
}
