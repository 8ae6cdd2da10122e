package protocol

import (
	"fmt"
	"strings"

	"rollcall/control/rules"
)

// MessageKind identifies the purpose of a message. The values are part of the wire format.
type MessageKind string

// The kinds of message. Message.Version means something different in each, and is unused unless mentioned here.
const (
	// MessageJoin asks for admission to a group. Keys identifies the sender's keys. If the sender speaks for a group of
	// a large cluster, Epoch, Version and Answer carry its GroupReport, and Version is the hash of the group's names.
	// Above level 0, Epoch is the latest epoch of Instance of which the sender knows, and Version is the number of VM
	// hosts in its file.
	MessageJoin MessageKind = "join"
	// MessageAnswer replies to MessageJoin with an Answer. With AnswerSuperseded, Version is the generation that
	// replaces the receiver's. With AnswerRemoved, the message also has all fields of MessageRoster. A
	// founder lists in State the voters that do not answer its queries.
	MessageAnswer MessageKind = "answer"
	// MessageRoster asks the receiver to hold a Roster. Epoch and Voters describe the last decided view, and Version is
	// the generation of the sender's group.
	MessageRoster MessageKind = "roster"
	// MessageHeld confirms that the sender holds a roster, and Version is the hash of that roster. A founder also sets
	// Epoch to the view that it has stored on disk. If it holds no roster, it sets Version to 1.
	MessageHeld MessageKind = "held"
	// MessageFetch asks for a missing roster. Version is the hash of that roster, or 0 for the newest.
	MessageFetch MessageKind = "fetch"
	// MessageLeave asks the leader to remove the sender.
	MessageLeave MessageKind = "leave"
	// MessageAsk asks for the receiver's BootstrapState, so that a founder can decide whether it may bootstrap.
	MessageAsk MessageKind = "found-ask"
	// MessageState carries a BootstrapState. It answers MessageAsk, and a leader also uses it to announce its cluster.
	MessageState MessageKind = "found-state"
	// MessagePropose asks for a vote to bootstrap Instance with the nodes in Roster. Version is the proposed generation
	// of the top level, and State is all that the proposer knows about earlier instances.
	MessagePropose MessageKind = "found-propose"
	// MessageVote grants that vote. Instance and Version are those of the proposal.
	MessageVote MessageKind = "found-vote"
	// MessageShutdown announces that an operator has ended Instance, and that the sender has left it. Version is Forced
	// if the operator has confirmed that no quorum can continue.
	MessageShutdown MessageKind = "shutdown"
	// MessageReform asks the receiver to re-form its group with the nodes in Roster. Version is the new generation, and
	// the first view must have a higher sequence number than Epoch.
	MessageReform MessageKind = "decree"
	// MessageReadmit ends the quarantine of the node called Name.
	MessageReadmit MessageKind = "readmit"
	// MessageInvite asks the receiver to become a voter at Level. Version is 1 if a group's leader has forwarded it.
	MessageInvite MessageKind = "invite"
	// MessageGroupState carries a part of the state that the group Level, Group has decided.
	MessageGroupState MessageKind = "content"
	// MessageWant asks for that state. Version is the digest of the state that the sender has, or 0 if it has none.
	MessageWant MessageKind = "want"
	// MessageVirtual forwards a request about virtual clusters to the root. Version is the ID of the request, and Epoch
	// is the epoch that the sender has installed.
	MessageVirtual MessageKind = "virtual"
	// MessageCommandResult reports the outcome of that request in Answer. Version is the ID of the request, and Epoch
	// is the view that contains it.
	MessageCommandResult MessageKind = "ordered"
	// MessageLeft names in Left the nodes that left the group Group gracefully, once the last of them has left.
	MessageLeft MessageKind = "left"
	// MessageForward carries a message whose sender cannot reach the destination directly.
	MessageForward MessageKind = "forward"
	// MessageUnheard says that the root gets no replies from the leader of the group Group, which is called Name.
	MessageUnheard MessageKind = "unheard"
	// MessageFounders offers the sender's list of founders. A receiver that has a later one answers with it. Without a
	// list, the message only shows the receiver that a cluster with another identity is running. Instance and Epoch are
	// as in MessageJoin above level 0.
	MessageFounders MessageKind = "founders"
)

// Forced is a value of Message.Version in MessageShutdown.
const Forced = 1

// KindInfo describes how messages of one kind are validated, routed and handled.
type KindInfo struct {
	// Route lets a host with several groups handle the message or choose the nodes that receive it.
	Route func(Router, *Message) PlaceSet
	// Receive passes the message to a node. It is nil if only hosts handle the kind.
	Receive func(Receiver, *Message)

	// Loopback says when a node accepts the message from its own host.
	Loopback Loopback
	// AnyLevel is set if a node accepts the message whatever Message.Level says.
	AnyLevel bool
	// NeedsHierarchy is set if a cluster of one group ignores the message.
	NeedsHierarchy bool
	// ForHost is set if the host handles the message even in a cluster of one group.
	ForHost bool
	// SeatOfReceiver is set if Message.Seat describes the receiver. Otherwise it describes the sender.
	SeatOfReceiver bool

	needs fields // the fields that Validate requires
}

// Loopback says when the nodes of one host exchange a kind of message.
type Loopback uint8

// The values of Loopback. Each allows more than the one before.
const (
	LoopbackNever    Loopback = iota
	LoopbackAbove             // only above level 0, where a host may have two nodes in one group
	LoopbackAccepted          // accepted at every level, but a node of level 0 does not send it to its own host
	LoopbackAlways            // sent and accepted at every level
)

// Describe is the table of message kinds. It returns the row of a kind, and false if the kind is unknown.
//
// To add a kind, add a row here and the methods that the row names. The previous release rejects unknown kinds and
// fields.
func Describe(k MessageKind) (row KindInfo, known bool) {
	switch k {
	case MessageJoin:
		row = KindInfo{Route: Router.RouteJoin, Receive: Receiver.HandleJoin, Loopback: LoopbackAbove}
	case MessageAnswer:
		row = KindInfo{
			Route: Router.RouteAnswer, Receive: Receiver.HandleAnswer, needs: needsAnswer,
			Loopback: LoopbackAccepted, SeatOfReceiver: true,
		}
	case MessageRoster:
		row = KindInfo{
			Route: Router.RouteRoster, Receive: Receiver.HandleRoster, needs: needsInstance | needsRoster,
			Loopback: LoopbackAbove,
		}
	case MessageHeld:
		row = KindInfo{
			Route: Router.RouteToVoter, Receive: Receiver.HandleHeld, needs: needsInstance | needsVersion,
			Loopback: LoopbackAbove,
		}
	case MessageFetch:
		row = KindInfo{
			Route: Router.RouteToVoter, Receive: Receiver.HandleFetch, needs: needsInstance,
			Loopback: LoopbackAbove,
		}
	case MessageLeave:
		row = KindInfo{Route: Router.RouteToVoter, Receive: Receiver.HandleLeave, Loopback: LoopbackAbove}
	case MessageReadmit:
		row = KindInfo{Route: Router.RouteToVoter, Receive: Receiver.HandleReadmit, needs: needsName}
	case MessageShutdown:
		row = KindInfo{Route: Router.RouteShutdown, Receive: Receiver.HandleShutdown, needs: needsInstance}
	case MessageAsk:
		row = KindInfo{Route: Router.RouteBootstrap, Receive: Receiver.HandleBootstrapQuery}
	case MessageState:
		row = KindInfo{Route: Router.RouteBootstrapState, Receive: Receiver.HandleBootstrapState, needs: needsState}
	case MessagePropose:
		row = KindInfo{
			Route: Router.RouteBootstrap, Receive: Receiver.HandleBootstrapProposal, needs: needsInstance | needsRoster | needsState,
		}
	case MessageVote:
		row = KindInfo{Route: Router.RouteBootstrap, Receive: Receiver.HandleBootstrapVote, needs: needsInstance}
	case MessageReform:
		row = KindInfo{
			Route: Router.RouteReform, Receive: Receiver.HandleReform, needs: needsInstance | needsGeneration | needsRoster,
			Loopback: LoopbackAccepted, NeedsHierarchy: true,
		}
	case MessageInvite:
		row = KindInfo{
			Route: Router.RouteInvite, Receive: Receiver.HandleInvite, needs: needsInstance,
			Loopback: LoopbackAbove, NeedsHierarchy: true,
		}
	case MessageGroupState:
		row = KindInfo{Route: Router.RouteGroupState, needs: needsInstance | needsGroupState, NeedsHierarchy: true}
	case MessageWant:
		row = KindInfo{Route: Router.RouteGroupStateRequest, needs: needsInstance, NeedsHierarchy: true}
	case MessageVirtual:
		row = KindInfo{
			Route: Router.RouteVMRequest, Receive: Receiver.HandleVMRequest, needs: needsInstance | needsCommand,
			Loopback: LoopbackAlways, AnyLevel: true,
		}
	case MessageCommandResult:
		row = KindInfo{
			Route: Router.RouteVMOutcome, Receive: Receiver.HandleVMOutcome, needs: needsInstance | needsAnswer,
			Loopback: LoopbackAccepted, AnyLevel: true,
		}
	case MessageLeft:
		row = KindInfo{Route: Router.RouteLeavers, NeedsHierarchy: true}
	case MessageForward:
		row = KindInfo{Route: Router.RouteForward, needs: needsForward, NeedsHierarchy: true}
	case MessageUnheard:
		row = KindInfo{
			Route: Router.RouteToVoter, Receive: Receiver.HandleUnheard, needs: needsName,
			NeedsHierarchy: true,
		}
	case MessageFounders:
		row = KindInfo{Route: Router.RouteFounders, ForHost: true}
	}
	return row, row.Route != nil
}

// PlaceSet is a set of a host's nodes. Bit p stands for the node at place p.
type PlaceSet uint

// Router is implemented by a host. Each method does the host's share of the work for a message, and returns the nodes
// that must also receive it.
type Router interface {
	RouteJoin(*Message) PlaceSet
	RouteAnswer(*Message) PlaceSet
	RouteRoster(*Message) PlaceSet
	RouteToVoter(*Message) PlaceSet
	RouteShutdown(*Message) PlaceSet
	RouteBootstrap(*Message) PlaceSet
	RouteBootstrapState(*Message) PlaceSet
	RouteReform(*Message) PlaceSet
	RouteInvite(*Message) PlaceSet
	RouteGroupState(*Message) PlaceSet
	RouteGroupStateRequest(*Message) PlaceSet
	RouteVMRequest(*Message) PlaceSet
	RouteVMOutcome(*Message) PlaceSet
	RouteLeavers(*Message) PlaceSet
	RouteForward(*Message) PlaceSet
	RouteFounders(*Message) PlaceSet
}

// Receiver is implemented by a node. Each method handles one kind of message.
type Receiver interface {
	HandleJoin(*Message)
	HandleAnswer(*Message)
	HandleRoster(*Message)
	HandleHeld(*Message)
	HandleFetch(*Message)
	HandleLeave(*Message)
	HandleReadmit(*Message)
	HandleShutdown(*Message)
	HandleBootstrapQuery(*Message)
	HandleBootstrapState(*Message)
	HandleBootstrapProposal(*Message)
	HandleBootstrapVote(*Message)
	HandleReform(*Message)
	HandleInvite(*Message)
	HandleVMRequest(*Message)
	HandleVMOutcome(*Message)
	HandleUnheard(*Message)
}

// fields is a set of the fields of Message that a kind requires.
type fields uint16

const (
	needsInstance fields = 1 << iota
	needsVersion
	needsGeneration // Version must be a generation
	needsRoster
	needsState
	needsGroupState
	needsCommand
	needsAnswer
	needsName
	needsForward
)

// check returns an error if m lacks a required field. The error lists all fields that the kind requires.
func (f fields) check(m *Message) error {
	if f&needsName != 0 {
		return rules.ValidName(m.Name)
	}
	all := [...]struct {
		field   fields
		name    string
		present bool
	}{
		{needsInstance, "instance", m.Instance != 0},
		{needsVersion, "version", m.Version != 0},
		{needsGeneration, "generation", m.Version != 0 && m.Version < 1<<16},
		{needsRoster, "roster", m.Roster != nil},
		{needsState, "state", m.State != nil},
		{needsGroupState, "content", m.GroupState != nil},
		{needsCommand, "order", m.Command != nil},
		{needsAnswer, "answer", m.Answer != nil},
		{needsForward, "forward", m.Forward != nil},
	}
	names, complete := make([]string, 0, len(all)), true
	for _, c := range all {
		if f&c.field != 0 {
			names, complete = append(names, c.name), complete && c.present
		}
	}
	if complete {
		return nil
	}
	list := names[len(names)-1]
	if len(names) > 1 {
		list = strings.Join(names[:len(names)-1], ", ") + " or " + list
	}
	return fmt.Errorf("message %.80q from %s: no %s", m.Kind, m.From.Name, list)
}
