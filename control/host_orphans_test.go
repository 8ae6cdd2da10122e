package control

import "testing"

// topHost is the root of a cluster in which no group has a leader.
type topHost struct {
	*Host
	root *Node
}

func newTopHost() topHost {
	h := host2("head")
	h.ensureNode(SeatAt(1))
	n := h.nodes[SeatAt(1)]
	roster := (&Roster{}).With(Entry{Slot: FirstSeat, Peer: peer("head", 1)})
	n.role, n.lead = roleLeader, leadFrom(proposer{ballot: NewBallot(1, 1, FirstSeat), roster: roster, decided: true, view: Proposal{New: Of(FirstSeat), Old: Of(FirstSeat)}})
	return topHost{h, n}
}

// ask is the request of a node of group 3 whose register for the slot above has that incarnation.
func (o topHost) ask(name string, above uint64) {
	s := &Standing{}
	s.Slots[1] = above
	o.route(&Message{Kind: MessageJoin, Cluster: "story", Group: 3, From: peer(name, 7), Standing: s})
}

// appointed is who gets the slot of the group by the next roster.
func (o topHost) appointed(t *testing.T) Peer {
	t.Helper()
	o.now = o.now.Add(lostWait)
	o.orphans.tend(o.places, &o.visits)
	o.root.lead.assignSlots(o.root.member)
	if o.root.lead.adm.roster == nil {
		t.Fatal("nobody is appointed")
	}
	return o.root.lead.adm.roster.At(3).Peer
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
		o.root.lead.giveUpAdmission()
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
