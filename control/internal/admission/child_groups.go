package admission

import (
	"slices"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// Above level 0 a group lets in two kinds. The leader of each group below has the slot of that
// group, and its successor takes the slot from it in one step: it has no vote that the next
// view could rest on.

// AdmitAbove decides on a join request above level 0, which is either for a seat or for the slot of a child group.
func (l *Admitter) AdmitAbove(n *member.State, m *protocol.Message, answer func(status protocol.AnswerStatus, why string)) {
	switch {
	case m.Instance != 0 && m.Instance < n.Reg.Instance:
		answer(protocol.AnswerRemoved, "a later instance of the cluster lives")
	case m.Instance > n.Reg.Instance:
		answer(protocol.AnswerRefused, "it belongs to a later instance of the cluster")
	case m.Seat:
		l.admitSeat(n, m, answer)
	case m.Standing == nil || m.Standing.Slot >= rules.FirstSeat || m.Standing.Ballot == 0:
		answer(protocol.AnswerRefused, "it says of no group that it leads it")
	default:
		slot, ballot := m.Standing.Slot, m.Standing.Ballot
		entry := l.proposer.Roster.At(slot) // a group that was cut off goes on unless another was proposed
		same := entry != nil && entry.Name == m.From.Name && entry.Incarnation == m.From.Incarnation
		switch {
		case same && l.proposer.InView().Has(slot):
			answer(protocol.AnswerMember, "")
		case l.Batch.admits(&m.From): // an appointed host leads under no ballot yet
			l.pushAgain(n, m.From.RPC)
			answer(protocol.AnswerWaiting, "")
		case entry != nil && ballot.Generation() < entry.Below.Generation():
			// If it were let in by that ballot, the roster would forget which generation was given (NextGeneration). A
			// host that was appointed and lost the slot before it began is appointed for the next generation, by another
			// incarnation.
			l.supersede(n, &m.From, slot, entry.Below.Generation(), "the group was formed anew without it")
		case l.proposer.MustReform(l.proposer.Roster, slot, ballot):
			l.supersede(n, &m.From, slot, ballot.Generation()+1, "others run the virtual machines of the group since it was out of the view")
		case l.Batch.joiners.Has(slot) && (m.Holds || !l.Batch.outdoneBy(slot, ballot)):
			answer(protocol.AnswerWaiting, "another is about to have the slot of that group")
		case m.Holds: // beats go to who has the slot now, and would not tell it
			l.tellRemoved(n, m)
		case entry != nil && ballot <= entry.Below && l.proposer.InView().Has(slot) && !l.reclaims(slot, ballot):
			answer(protocol.AnswerWaiting, "another leads that group")
		case !l.ownBallot(n, &m.From, slot, ballot):
			answer(protocol.AnswerWaiting, "another leads that group")
		case ballot.Generation() == 0: // whoever forms the group is appointed
			answer(protocol.AnswerWaiting, "its group is about to be formed")
		default:
			l.Enqueue(n, Applicant{Peer: m.From, Slot: slot, ChildBallot: ballot})
			if !l.proposer.Decided || l.Batch.Roster != nil || !l.proposer.InView().Has(slot) {
				// else the roster leaves now, and would queue behind
				answer(protocol.AnswerWaiting, "")
			}
		}
	}
}

// reclaims reports whether a claim may take a slot under the very ballot by which the slot was given. That is allowed
// if the holder is silent or has said goodbye. After a stall, the view may name an incarnation that the group's leader
// gave up while it waited, and the leader has no higher ballot to offer.
func (l *Admitter) reclaims(slot uint16, b rules.Ballot) bool {
	return b == l.proposer.Roster.At(slot).Below && l.failures.Headless().Has(slot)
}

// ownBallot reports whether whoever claims the slot of a group leads it by that ballot. A former leader that follows
// the next one names that one's (places.claim), and would have the slot in its place.
func (l *Admitter) ownBallot(n *member.State, p *rules.Peer, slot uint16, b rules.Ballot) bool {
	g := n.Children.At(slot)
	if g == nil || g.Generation != b.Generation() {
		return true
	}
	leader := g.Member(b.Slot())
	return leader == nil || leader.Name == p.Name
}

// supersede ends the part of a host, and of those who follow it, in a group that goes on by another generation.
func (l *Admitter) supersede(n *member.State, p *rules.Peer, slot, generation uint16, why string) {
	if l.supersededBy == nil {
		l.supersededBy = map[uint16]uint16{}
	}
	l.supersededBy[slot] = max(l.supersededBy[slot], generation)
	n.SendMessage(p.RPC, protocol.Message{
		Kind: protocol.MessageAnswer, Instance: n.Reg.Instance, Version: uint64(generation), Answer: &protocol.Answer{Status: protocol.AnswerSuperseded, Why: why},
	})
}

// HasSuccessor reports whether another node is about to take over a slot. The child group then stays in the view
// even if the current holder leaves.
func (l *Admitter) HasSuccessor(slot uint16) bool {
	a := &l.Batch
	return a.joiners.Has(slot) || slices.ContainsFunc(a.Queue, func(p Applicant) bool { return p.Slot == slot && slot < rules.Slots && !l.displaces(&p) })
}

// SuccessorIsDue reports whether a successor has asked for the slot and its admission is not overdue. An overdue
// admission may fail, and the leader then needs current probes to decide whether the group stays.
func (l *Admitter) SuccessorIsDue(n *member.State, slot uint16) bool {
	return l.HasSuccessor(slot) && n.Now.Since(max(l.Batch.since, l.Batch.StartedAt)) < protocol.JoinerTimeout/4
}

// outdoneBy reports whether whoever is about to have a group's slot was succeeded there by the leader of that ballot.
func (a *Batch) outdoneBy(slot uint16, b rules.Ballot) bool {
	was := a.Roster.At(slot).Below
	return was.Generation() == b.Generation() && was < b
}

// seatPatience is how long at least a group without a leader above waits for another who is to take a seat.
const seatPatience = 50 * time.Millisecond

// awaited are the joiners without whom no view is proposed yet. Each may be dead, and nothing is valid in a group that
// waits. So that waits for no leader whose successor has asked since, and not for long for a seat.
func (l *Admitter) awaited(n *member.State) rules.Bitmap {
	a := &l.Batch
	b := a.joiners
	if n.Cfg.Level > 0 && (a.urgent || l.awaitsLeader()) && n.Now.Since(a.StartedAt) >= max(seatPatience, n.Cfg.Interval) {
		b = b.Minus(rules.Voters(n.Cfg.Level, b))
	}
	for _, p := range a.Queue {
		if b.Has(p.Slot) && a.outdoneBy(p.Slot, p.ChildBallot) {
			b.Clear(p.Slot)
		}
	}
	return b
}

// gatherSuccessors is for a leader that does not know what the last view holds, and could not propose the next with
// those who are ready. It needs the word of every group, and successors who asked since may be the only ones to give
// theirs: so all come in by one roster.
func (l *Admitter) gatherSuccessors(n *member.State, ready rules.Bitmap) {
	r := l.Batch.Roster
	succeeds := func(p Applicant) bool {
		return p.Slot < rules.Slots && l.proposer.InView().Has(p.Slot) && !l.displaces(&p)
	}
	if r == nil || n.Children.Decided != nil || !slices.ContainsFunc(l.Batch.Queue, succeeds) {
		return
	}
	l.Abandon()
	for s := ready.First(); s < rules.FirstSeat; s = ready.Next(s + 1) {
		l.Enqueue(n, Applicant{Peer: r.At(s).Peer, Slot: s, ChildBallot: r.At(s).Below})
	}
}

// JoinWindow returns how long requests are collected for one roster. It is zero if a child group waits for its
// leader, if the cluster has no nodes yet, or if every allowed node has asked.
func (l *Admitter) JoinWindow(n *member.State) time.Duration {
	if l.awaitsLeader() || n.Children != nil && n.Children.IsEmpty() || l.allAsked(n) {
		return 0
	}
	return n.Cfg.JoinWindow
}

// awaitsLeader reports whether a group that was in a view waits for who asked for its slot, be it its
// next leader or who forms it anew: nothing is valid there until then.
func (l *Admitter) awaitsLeader() bool {
	return slices.ContainsFunc(l.Batch.Queue, func(p Applicant) bool {
		return p.Slot < rules.Slots && (l.proposer.InView().Has(p.Slot) || p.ChildBallot.Generation() > 1)
	})
}

// mayAdd reports whether a view may come now that lets somebody in. Above level 0 it is an epoch of the
// whole cluster, so those keep their pace, as those do that only tell what groups have become.
func (l *Admitter) mayAdd(n *member.State, urgent bool) bool {
	return n.Children == nil || urgent || n.Children.IsEmpty() || l.proposer.HasPaused(n, n.Children.Pace)
}
