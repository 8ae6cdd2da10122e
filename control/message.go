package control

import (
	"cmp"
	"fmt"

	"rollcall/control/awaiting"
	"rollcall/control/virtual"
)

// MessageKind names what a daemon says to another.
type MessageKind string

// The kinds of message, and the field of Message that each needs beside From.
const (
	MessageJoin     MessageKind = "join"      // Keys: let me in; Epoch, Version, Answer: see groupReport
	MessageAnswer   MessageKind = "answer"    // Answer: what becomes of a join; to those removed all of a roster
	MessageRoster   MessageKind = "roster"    // Instance, Epoch, Roster, Voters, Joiners: hold this
	MessageHeld     MessageKind = "held"      // Instance, Version: I hold it; Epoch: and that view is on disk
	MessageFetch    MessageKind = "fetch"     // Instance, Version: I miss this roster; 0: the newest
	MessageLeave    MessageKind = "leave"     // Peer: take me out
	MessageAsk      MessageKind = "found-ask" // may I found?
	MessageState    MessageKind = "found-state"
	MessagePropose  MessageKind = "found-propose" // Instance, Version, Roster: these begin it; State: all I know
	MessageVote     MessageKind = "found-vote"    // Instance, Version: you have my vote
	MessageShutdown MessageKind = "shutdown"      // Instance: it is closed
	MessageDecree   MessageKind = "decree"        // Instance, Version, Epoch, Roster: form the group anew: found_decree.go
	MessageReadmit  MessageKind = "readmit"       // Name: it may come back
	MessageInvite   MessageKind = "invite"        // Instance: take a seat
	MessageContent  MessageKind = "content"       // Instance, Content: what the group Level, Group decided
	MessageWant     MessageKind = "want"          // Instance, Version: send what was decided since that digest; 0: all
	MessageVirtual  MessageKind = "virtual"       // Instance, Version, Epoch, Order: carry this order out, of that ID
	MessageOrdered  MessageKind = "ordered"       // Instance, Version, Epoch, Answer: it is carried out, or Why not
)

// Message is what daemons say to each other over mutually authenticated TLS, as JSON. Each is
// sent once, may be lost, and is answered, if at all, by a message of its own.
type Message struct {
	Kind     MessageKind `json:"kind"`
	Cluster  string      `json:"cluster"`
	Level    uint8       `json:"level"`
	Group    uint16      `json:"group"`
	From     Peer        `json:"from"`
	Instance uint32      `json:"instance,omitempty"`
	Version  uint64      `json:"version,omitempty"`
	Name     string      `json:"name,omitempty"` // of a node
	Roster   *Roster     `json:"roster,omitempty"`
	Epoch    uint64      `json:"epoch,omitempty"`  // of the last view that the sender knows to be decided
	Voters   Bitmap      `json:"voters,omitzero"`  // the members of that view, named by Roster
	Joiners  Bitmap      `json:"joiners,omitzero"` // those about to come in, for founders of the first releases
	Holds    bool        `json:"holds,omitempty"`  // with join: it has a register, and hears no beat; with held: settled
	Keys     KeyIDs      `json:"keys,omitzero"`    // with join: of the keys that the sender holds
	Inquiry  Inquiry     `json:"inquiry,omitzero"` // with answer: ask again with it; with join: the one that it answers
	Seat     bool        `json:"seat,omitempty"`   // above level 0: of the sender's seat; with answer, the addressee's
	Standing *Standing   `json:"standing,omitempty"`
	Content  *Content    `json:"content,omitempty"`
	Answer   *Answer     `json:"answer,omitempty"`
	State    *FoundState `json:"state,omitempty"`

	Order *virtual.Order `json:"order,omitempty"` // about virtual clusters
}

// Standing is what the sender of a join is to the group that it asks about or, above level 0, to
// the group that it leads below.
type Standing struct {
	Slot   uint16         `json:"slot"`            // its own; above level 0 the one of the group below
	Ballot Ballot         `json:"ballot"`          // promised; above level 0 the one by which it leads below
	Seq    uint64         `json:"seq"`             // no seq up to it is to be used again
	Slots  [Levels]uint64 `json:"slots,omitempty"` // incarnations of its registers for the group below, by level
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

// encodeReason returns the value of Answer.Why that carries r, including its code.
func encodeReason(r awaiting.Reason) string { return r.Encode(wordsMax) }

// FoundState is what a node answers to a founder.
type FoundState struct {
	Register uint32         `json:"register"`       // instance of the register it holds, 0: none
	QuietMS  uint64         `json:"quiet_ms"`       // since it last heard a member of any instance
	Left     bool           `json:"left,omitempty"` // by order: it founds nothing
	Lost     bool           `json:"lost,omitempty"` // it holds a register, and no leader that it could follow is heard
	Record   InstanceRecord `json:"record"`
}

// Limits of what a message may carry.
const (
	MessageMax  = 1 << 20 // bytes of JSON
	FoundersMax = Slots
	wordsMax    = 512
	votesMax    = 16
	PartMax     = 256 << 10 // bytes of a content in one message
	PartsMax    = 256
)

// Validate reports what is wrong with a message that came from outside.
func (m *Message) Validate() error {
	if err := m.From.Validate(); err != nil {
		return fmt.Errorf("message %.80q: sender: %w", m.Kind, err)
	}
	need := func(ok bool, what string) error {
		if !ok {
			return fmt.Errorf("message %.80q from %s: no %s", m.Kind, m.From.Name, what)
		}
		return nil
	}
	var err error
	switch m.Kind {
	case MessageJoin, MessageLeave, MessageAsk:
	case MessageAnswer:
		err = need(m.Answer != nil, "answer")
	case MessageRoster:
		err = need(m.Instance != 0 && m.Roster != nil, "instance or roster")
	case MessagePropose:
		err = need(m.Instance != 0 && m.Roster != nil && m.State != nil, "instance, roster or state")
	case MessageHeld:
		err = need(m.Instance != 0 && m.Version != 0, "instance or version")
	case MessageState:
		err = need(m.State != nil, "state")
	case MessageDecree:
		err = need(m.Instance != 0 && m.Version != 0 && m.Version < 1<<16 && m.Roster != nil, "instance, generation or roster")
	case MessageReadmit:
		err = ValidName(m.Name)
	case MessageContent:
		err = need(m.Instance != 0 && m.Content != nil, "instance or content")
	case MessageVirtual:
		err = need(m.Instance != 0 && m.Order != nil, "instance or order")
	case MessageOrdered:
		err = need(m.Instance != 0 && m.Answer != nil, "instance or answer")
	case MessageFetch, MessageVote, MessageShutdown, MessageInvite, MessageWant:
		err = need(m.Instance != 0, "instance")
	default:
		return fmt.Errorf("message from %s: unknown kind %.80q", m.From.Name, m.Kind)
	}
	if err != nil {
		return err
	}
	if a := m.Answer; a != nil && (len(a.Leader) > RPCMax || len(a.Why) > wordsMax || len(a.Status) > wordsMax) {
		return fmt.Errorf("message %q from %s: answer is too long", m.Kind, m.From.Name)
	}
	if a := m.Answer; a != nil && (a.Waiting < 0 || a.Waiting > 2*waitingMax) {
		return fmt.Errorf("message %q from %s: %d nodes wait, at most %d", m.Kind, m.From.Name, a.Waiting, 2*waitingMax)
	}
	if m.Level >= Levels {
		return fmt.Errorf("message %q from %s: level %d, at most %d", m.Kind, m.From.Name, m.Level, Levels-1)
	}
	if c := m.Content; c != nil && (len(c.Body) > PartMax || c.Parts < 1 || c.Parts > PartsMax || c.Part < 0 || c.Part >= c.Parts || len(c.Root) > NameMax || c.Table < 0 || c.Table > VirtualMax) {
		return fmt.Errorf("message %q from %s: part %d of %d, %d bytes: at most %d of %d", m.Kind, m.From.Name, c.Part, c.Parts, len(c.Body), PartsMax, PartMax)
	}
	if s := m.Standing; s != nil && s.Slot >= Slots {
		return fmt.Errorf("message %q from %s: slot %d, at most %d", m.Kind, m.From.Name, s.Slot, Slots-1)
	}
	if s := m.State; s != nil {
		if err := s.Record.Validate(); err != nil {
			return fmt.Errorf("message %q from %s: %w", m.Kind, m.From.Name, err)
		}
	}
	if m.Roster != nil {
		if err := cmp.Or(m.Roster.Validate(), validTable(m.Roster.Virtual)); err != nil {
			return fmt.Errorf("message %q from %s: %w", m.Kind, m.From.Name, err)
		}
	}
	return nil
}

// Validate reports what is wrong with a record that came from outside or from disk.
func (r *InstanceRecord) Validate() error {
	if len(r.Votes) > votesMax {
		return fmt.Errorf("record of %d votes, at most %d", len(r.Votes), votesMax)
	}
	if len(r.Voters) > FoundersMax {
		return fmt.Errorf("record of %d voters, at most %d", len(r.Voters), FoundersMax)
	}
	if len(r.Joiners) > FoundersMax {
		return fmt.Errorf("record of %d joiners, at most %d", len(r.Joiners), FoundersMax)
	}
	for i := range r.Votes {
		if n := len(r.Votes[i].Voters); n > FoundersMax {
			return fmt.Errorf("vote for instance %d of %d voters, at most %d", r.Votes[i].Instance, n, FoundersMax)
		}
	}
	return validTable(r.Virtual)
}

// validTable reports what is wrong with a table of virtual clusters that came from outside or from disk; none is fine.
func validTable(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if len(b) > VirtualMax {
		return fmt.Errorf("table of virtual clusters of %d bytes, at most %d", len(b), VirtualMax)
	}
	_, err := virtual.Parse(b)
	return err
}
