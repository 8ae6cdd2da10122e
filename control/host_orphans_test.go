package control

import "testing"

// orphanage is a root to which nodes of group 3, which has no leader, turn.
type orphanage struct {
	*Host
	root *Node
}

func newOrphanage() orphanage {
	h := host2("head")
	h.ensureNode(SeatAt(1))
	n := h.nodes[SeatAt(1)]
	roster := (&Roster{}).With(Entry{Slot: FirstSeat, Peer: peer("head", 1)})
	n.role, n.lead = roleLeader, leadFrom(proposer{ballot: NewBallot(1, 1, FirstSeat), roster: roster, decided: true, view: Proposal{New: Of(FirstSeat), Old: Of(FirstSeat)}})
	return orphanage{h, n}
}

// ask is the request of a node whose register for the slot above has that incarnation.
func (o orphanage) ask(name string, above uint64) {
	s := &Standing{}
	s.Slots[1] = above
	o.route(&Message{Kind: MessageJoin, Cluster: "story", Group: 3, From: peer(name, 7), Standing: s})
}

// appointed is who gets the slot of the group by the next roster.
func (o orphanage) appointed(t *testing.T) Peer {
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
	o := newOrphanage()
	o.ask("a", 1)
	o.ask("b", 2)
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
	o := newOrphanage()
	o.ask("a", 1)
	o.appointed(t)
	o.ask("a", 2)
	if got := o.appointed(t).Incarnation; got != 2 {
		t.Errorf("appointed in incarnation %d, want 2", got)
	}
}
