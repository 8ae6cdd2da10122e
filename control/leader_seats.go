package control

import "slices"

// The leader gives seats to founders and to those that it invited. There are as many as SeatsWanted wherever there
// are so many nodes, spread over the groups as evenly as can be: so most are left when any three hosts die in one
// instant, or any one group of three or more. A seat never passes to another incarnation in one step. A founder that
// returns gets its seat back, since the next life of the cluster depends on its record. Whoever had it meanwhile
// keeps it until the founder votes; then the leader takes it back, as it removes any member whose kernel answers
// (withholding).

// admitSeat gives a seat where one is free.
func (l *admitter) admitSeat(n *member, m *Message, answer func(status AnswerStatus, why string)) {
	seat := n.voterNamed(l.roster, m.From.Name)
	member := seat != nil && l.inView().Has(seat.Slot)
	switch {
	case member && seat.Incarnation == m.From.Incarnation:
		answer(AnswerMember, "")
	case member:
		answer(AnswerWaiting, "the seat of the node's earlier incarnation has to be removed first")
	case l.adm.admits(&m.From):
		l.pushAgain(n, m.From.RPC)
		answer(AnswerWaiting, "")
	case m.Holds:
		l.tellRemoved(n, m)
	case !l.mayHaveSeat(n, m.From.Name):
		answer(AnswerTaken, "every seat is taken")
	default:
		l.enqueue(n, applicant{Peer: m.From, slot: Slots})
		answer(AnswerWaiting, "")
	}
}

// mayHaveSeat reports whether a node gets a seat: one that is free, or one more, since another can be taken back for
// it.
func (l *admitter) mayHaveSeat(n *member, name string) bool {
	s := l.seatsGiven(n)
	for _, p := range l.adm.asked {
		if p.slot == Slots && p.Name != name {
			s.add(n, l.groupOf(n, p.Name), p.Name, Slots)
		}
	}
	if s.all < l.seatsWanted(n) {
		return true
	}
	most, removable := s.richest()
	return s.all < SeatsMax && removable && (slices.Contains(n.cfg.Founders, name) || s.in[l.groupOf(n, name)]+2 <= most)
}

// seatsIn is how the seats are spread over the groups below.
type seatsIn struct {
	all   int
	in    [Slots + 1]int    // by the slot of the group; Slots: nobody knows which
	spare [Slots + 1]uint16 // by group, the last that can be taken back: no founder's, nor this leader's own; 0: none
}

func (s *seatsIn) add(n *member, g uint16, name string, slot uint16) {
	s.all++
	s.in[g]++
	if slot < Slots && slot != n.reg.Slot && !slices.Contains(n.cfg.Founders, name) {
		s.spare[g] = slot
	}
}

// richest is the most seats of a group from which one can be taken back, and whether there is such a group.
func (s *seatsIn) richest() (most int, removable bool) {
	for g, seat := range s.spare {
		if seat != 0 {
			most = max(most, s.in[g])
		}
	}
	return most, most > 0
}

// seatsGiven looks at the seats of the view, and those about to be in it.
func (l *admitter) seatsGiven(n *member) *seatsIn {
	r, _ := l.newest()
	s := new(seatsIn)
	voters := Voters(n.cfg.Level, l.inView().Or(l.adm.joiners))
	for v := voters.First(); v < Slots; v = voters.Next(v + 1) {
		if e := r.At(v); e != nil {
			s.add(n, l.groupOf(n, e.Name), e.Name, v)
		}
	}
	return s
}

// foundersAway is how many founders have no seat.
func (l *admitter) foundersAway(n *member) (away int) {
	for _, name := range n.cfg.Founders {
		if e := n.voterNamed(l.roster, name); e == nil || !l.inView().Has(e.Slot) {
			away++
		}
	}
	return away
}

// groupOf is the slot of the group below that a node is in, as the content of that group says, or its
// leader's name; Slots where nobody knows.
func (l *admitter) groupOf(n *member, name string) uint16 {
	for s := l.view.New.First(); s < FirstSeat; s = l.view.New.Next(s + 1) {
		leader, g := l.roster.At(s), n.branch.at(s)
		if leader != nil && leader.Name == name || g != nil && holds(g, name) {
			return s
		}
	}
	return Slots
}

// surplusSeats is a seat to be taken back since there is one too many, of the group that has the most. There is none
// while a voter is in doubt: it may be another one that dies.
func (l *admitter) surplusSeats(n *member) Bitmap {
	voters := Voters(n.cfg.Level, l.view.New)
	if n.branch == nil || voters.Len() <= l.seatsWanted(n) || !l.suspects.Or(l.failed).And(voters).Empty() {
		return Bitmap{}
	}
	if l.decided && l.surplusOf != l.view.Seq { // thousands of names are looked through once a view
		l.surplusOf, l.surplus = l.view.Seq, Bitmap{}
		s := l.seatsGiven(n)
		most, _ := s.richest()
		for g, seat := range s.spare {
			if seat != 0 && s.in[g] == most {
				l.surplus = Of(seat)
			}
		}
	}
	return l.surplus.And(voters)
}

// SeatsWanted is how many voters a leader above level 0 sees to, unless configured otherwise.
const SeatsWanted = 7

// seatsWanted is how many voters the group is to have. One below the top is formed anew by the level above when it
// loses its quorum, and has one voter a group.
func (l *admitter) seatsWanted(n *member) int {
	if n.branch != nil && !n.branch.top {
		groups := l.inView().Minus(Voters(n.cfg.Level, l.inView()))
		return min(max(groups.Len(), 1), SeatsWanted)
	}
	if n.cfg.Seats > 0 {
		return min(n.cfg.Seats, SeatsMax)
	}
	return SeatsWanted
}
