package hierarchy

import (
	"reflect"
	"testing"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/node"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// topHost is the root of a cluster in which no group has a leader.
type topHost struct {
	*Host
	root *node.Node
}

func newTopHost() topHost {
	h := host2("head")
	h.ensureNode(rules.SeatAt(1))
	n := h.nodes[rules.SeatAt(1)].ForTest()
	roster := (&rules.Roster{}).With(rules.Entry{Slot: rules.FirstSeat, Peer: peer("head", 1)})
	n.Role = member.Leader
	n.ResetLeader(consensus.Proposer{
		Ballot: rules.NewBallot(1, 1, rules.FirstSeat), Roster: roster, Decided: true,
		View: rules.Proposal{New: rules.Of(rules.FirstSeat), Old: rules.Of(rules.FirstSeat)},
	})
	return topHost{h, n}
}

// ask is the request of a node of group 3 whose register for the slot above has that incarnation.
func (o topHost) ask(name string, above uint64) {
	s := &protocol.Standing{}
	s.Slots[1] = above
	o.route(&protocol.Message{Kind: protocol.MessageJoin, Cluster: "story", Group: 3, From: peer(name, 7), Standing: s})
}

// appointed is who gets the slot of the group by the next roster.
func (o topHost) appointed(t *testing.T) rules.Peer {
	t.Helper()
	o.now = o.now.Add(lostWait)
	o.orphans.tend(o.places, &o.visits)
	o.root.Leader.Admitter.AssignSlots(o.root.State)
	if o.root.Leader.Admitter.Batch.Roster == nil {
		t.Fatal("nobody is appointed")
	}
	return o.root.Leader.Admitter.Batch.Roster.At(3).Peer
}

// TestAppointedInVain: the best one to form a group may have crashed since it asked. Another is tried next, and that
// one again once it asks.
func TestAppointedInVain(t *testing.T) {
	o := newTopHost()
	o.ask("a", 1)
	o.ask("b", 2)
	o.ask("c", 3)
	for i, want := range []string{"a", "b", "a"} {
		if got := o.appointed(t).Name; got != want {
			t.Errorf("appointment %d is of %s, want %s", i+1, got, want)
		}
		o.root.Leader.Admitter.Abandon()
		if want == "b" {
			o.ask("b", 2)
			o.ask("a", 1)
		}
	}
}

// TestAppointedAsItIsNow: who was appointed by a register that it has no more is appointed by its next one.
func TestAppointedAsItIsNow(t *testing.T) {
	o := newTopHost()
	o.ask("a", 1)
	o.appointed(t)
	o.ask("a", 2)
	if got := o.appointed(t).Incarnation; got != 2 {
		t.Errorf("appointed in incarnation %d, want 2", got)
	}
}

// TestSpentGroupIsTold: who asks for a group that has no generation left is told why it waits, and whoever leads above
// has it in its events, once.
func TestSpentGroupIsTold(t *testing.T) {
	ask := func(h *Host, node string) {
		h.route(&protocol.Message{Kind: protocol.MessageJoin, Cluster: "story", Group: 3, From: peer(node, 7), Standing: &protocol.Standing{}})
	}
	branch := func(given uint16) *Host {
		h := host2("head")
		h.cfg.Top = 2
		h.ensureNode(rules.SeatAt(1))
		n := h.nodes[rules.SeatAt(1)].ForTest()
		roster := (&rules.Roster{}).With(rules.Entry{
			Slot: 3, Peer: peer("a", 5), Below: rules.NewBallot(given, 1, 0),
		}).With(rules.Entry{Slot: 248, Peer: peer("head", 1)})
		n.Role = member.Leader
		n.ResetLeader(consensus.Proposer{
			Ballot: rules.NewBallot(1, 1, 248), Roster: roster, Decided: true,
			View: rules.Proposal{New: rules.Of(248), Old: rules.Of(248)},
		})
		return h
	}
	for given, want := range map[uint16]string{
		consensus.GenerationsPerParent - 1: "its group is about to be formed",
		consensus.GenerationsPerParent:     "group 3 of level 0 can not be formed again: all generations that it can be given are used up until the group above it is itself formed anew",
	} {
		h := branch(given)
		ask(h, "b")
		ask(h, "c")
		for _, l := range h.out.Messages {
			if l.Message.Answer == nil || l.Message.Answer.Why != want {
				t.Errorf("after generation %d %s is told %+v", given, l.To, l.Message.Answer)
			}
		}
		if len(h.out.Messages) != 2 {
			t.Errorf("after generation %d there are %d answers, want 2", given, len(h.out.Messages))
		}
		var told []protocol.Event
		if given == consensus.GenerationsPerParent {
			told = []protocol.Event{{Kind: protocol.EventSpent, At: h.now, Group: 3, Ballot: rules.NewBallot(1, 1, 248), Why: want}}
		}
		if !reflect.DeepEqual(h.out.Events, told) {
			t.Errorf("after generation %d it tells %+v", given, h.out.Events)
		}
	}
}
