package control

import (
	"slices"
	"time"

	"rollcall/view"
)

// Above level 0 a group lets in two kinds. The leader of each group below has the slot of that
// group, and its successor takes the slot from it in one step: it has no vote that the next
// view could rest on.

// admitAbove answers one that asks to be let in, where this node leads.
func (l *admitter) admitAbove(n *member, m *Message, answer func(status AnswerStatus, why string)) {
	switch {
	case m.Instance != 0 && m.Instance < n.reg.Instance:
		answer(AnswerRemoved, "a later instance of the cluster lives")
	case m.Instance > n.reg.Instance:
		answer(AnswerRefused, "it belongs to a later instance of the cluster")
	case m.Seat:
		l.admitSeat(n, m, answer)
	case m.Standing == nil || m.Standing.Slot >= FirstSeat || m.Standing.Ballot == 0:
		answer(AnswerRefused, "it says of no group that it leads it")
	default:
		slot, ballot := m.Standing.Slot, m.Standing.Ballot
		entry := l.roster.At(slot) // a group that was cut off goes on unless another was proposed
		same := entry != nil && entry.Name == m.From.Name && entry.Incarnation == m.From.Incarnation
		switch {
		case same && l.inView().Has(slot):
			answer(AnswerMember, "")
		case l.adm.admits(&m.From): // an appointed host leads under no ballot yet
			l.pushAgain(n, m.From.RPC)
			answer(AnswerWaiting, "")
		case entry != nil && ballot.Generation() < entry.Below.Generation():
			// If it were let in by that ballot, the roster would forget which generation was given (nextGeneration). A
			// host that was appointed and lost the slot before it began is appointed for the next generation, by another
			// incarnation.
			l.supersede(n, &m.From, slot, entry.Below.Generation(), "the group was formed anew without it")
		case l.comesBack(l.roster, slot, ballot):
			l.supersede(n, &m.From, slot, ballot.Generation()+1, "others run the virtual machines of the group since it was out of the view")
		case l.adm.joiners.Has(slot) && (m.Holds || !l.adm.outdoneBy(slot, ballot)):
			answer(AnswerWaiting, "another is about to have the slot of that group")
		case m.Holds: // beats go to who has the slot now, and would not tell it
			l.tellRemoved(n, m)
		case entry != nil && ballot <= entry.Below && l.inView().Has(slot) && !l.reclaims(slot, ballot):
			answer(AnswerWaiting, "another leads that group")
		case !l.ownBallot(n, &m.From, slot, ballot):
			answer(AnswerWaiting, "another leads that group")
		case ballot.Generation() == 0: // whoever forms the group is appointed
			answer(AnswerWaiting, "its group is about to be formed")
		default:
			l.enqueue(n, applicant{Peer: m.From, slot: slot, below: ballot})
			if !l.decided || l.adm.roster != nil || !l.inView().Has(slot) { // else the roster leaves now, and would queue behind
				answer(AnswerWaiting, "")
			}
		}
	}
}

// reclaims reports whether a claim may take a slot under the very ballot by which the slot was given. That is allowed
// if the holder is silent or has said goodbye. After a stall, the view may name an incarnation that the group's leader
// gave up while it waited, and the leader has no higher ballot to offer.
func (l *admitter) reclaims(slot uint16, b Ballot) bool {
	return b == l.roster.At(slot).Below && l.headless().Has(slot)
}

// ownBallot reports whether whoever claims the slot of a group leads it by that ballot. A former leader that follows
// the next one names that one's (places.claim), and would have the slot in its place.
func (l *admitter) ownBallot(n *member, p *Peer, slot uint16, b Ballot) bool {
	g := n.branch.at(slot)
	if g == nil || g.Generation != b.Generation() {
		return true
	}
	leader := g.Member(b.Slot())
	return leader == nil || leader.Name == p.Name
}

// supersede ends the part of a host, and of those who follow it, in a group that goes on by another generation.
func (l *admitter) supersede(n *member, p *Peer, slot, generation uint16, why string) {
	if l.supersededBy == nil {
		l.supersededBy = map[uint16]uint16{}
	}
	l.supersededBy[slot] = max(l.supersededBy[slot], generation)
	n.sendMessage(p.RPC, Message{
		Kind: MessageAnswer, Instance: n.reg.Instance, Version: uint64(generation), Answer: &Answer{Status: AnswerSuperseded, Why: why},
	})
}

// leaderPatience is how long it takes a group to have its next leader. One that hears nobody any more beats for k
// rounds, and its members stand k+1 intervals later, the second of them another one after the first.
func (l *leadership) leaderPatience(n *member) time.Duration {
	below := n.cfg.Rounds / 2
	return time.Duration(2*below+4) * n.cfg.Interval
}

// keepsSlot reports whether the slot of a silent leader is to be kept: a successor asked for it, or still may. The
// seats in its group that are silent are kept as long, so that all are removed in one view.
func (l *leadership) keepsSlot(n *member, slot uint16) bool {
	if n.cfg.Level == 0 {
		return false
	}
	if slot >= FirstSeat {
		entry := l.roster.At(slot)
		if entry == nil {
			return false
		}
		group := l.groupOf(n, entry.Name)
		return group < FirstSeat && l.suspects.Has(group) && (!l.failed.Has(group) || l.silentBriefly(n, group))
	}
	return l.hasSuccessor(slot) || l.silentBriefly(n, slot)
}

// awaitsElection reports whether a group is still kept that has had no known leader since the given time. The time for
// an election runs only while probes reach a quorum of the group.
func (l *leadership) awaitsElection(n *member, slot uint16, since Time) bool {
	patience := leaderlessFor
	switch k := n.knocks.at(slot); {
	case k != nil && k.gone():
		return false
	case k != nil && (k.electableSince != 0 || k.blind):
		since, patience = max(since, k.electableSince), electingFor
	}
	return n.now.Since(since) < max(patience, l.leaderPatience(n))
}

// Who gives the slot of a group up speaks for itself alone. It may leave by order, or have lost the lead for a bad link
// and know nothing of its successor, whose request may be late. So the group is kept as if its leader were silent: for
// as long as knocks find that it can have another.

// noteRetired notes that the holder of a group's slot said goodbye.
func (l *leadership) noteRetired(n *member, slot uint16) {
	if l.retired.Or(l.goodbyes).Has(slot) {
		return
	}
	if l.retiredAt == nil {
		l.retiredAt = map[uint16]Time{}
	}
	l.retired.Set(slot)
	l.retiredAt[slot] = n.now
}

// releaseRetired has those slots go for which no successor is to be waited for.
func (l *leadership) releaseRetired(n *member) {
	for s := l.retired.First(); s < Slots; s = l.retired.Next(s + 1) {
		if g := n.branch.at(s); g == nil || g.Len() <= 1 || !l.awaitsElection(n, s, l.retiredAt[s]) {
			l.retired.Clear(s)
			l.goodbyes.Set(s)
		}
	}
}

// hasSuccessor reports whether another is about to have the slot. A goodbye of the one that had it changes nothing
// then: its group stays.
func (l *admitter) hasSuccessor(slot uint16) bool {
	a := &l.adm
	return a.joiners.Has(slot) || slices.ContainsFunc(a.asked, func(p applicant) bool { return p.slot == slot && slot < Slots && !l.displaces(&p) })
}

// successorIsDue reports whether a successor has asked for the slot and its admission is not overdue. An overdue
// admission may fail, and the leader then needs current probes to decide whether the group stays.
func (l *admitter) successorIsDue(n *member, slot uint16) bool {
	return l.hasSuccessor(slot) && n.now.Since(max(l.adm.since, l.adm.started)) < admitPatience/4
}

// outdoneBy reports whether whoever is about to have a group's slot was succeeded there by the leader of that ballot.
func (a *admission) outdoneBy(slot uint16, b Ballot) bool {
	was := a.roster.At(slot).Below
	return was.Generation() == b.Generation() && was < b
}

// seatPatience is how long at least a group without a leader above waits for another who is to take a seat.
const seatPatience = 50 * time.Millisecond

// awaited are the joiners without whom no view is proposed yet. Each may be dead, and nothing is valid in a group that
// waits. So that waits for no leader whose successor has asked since, and not for long for a seat.
func (l *admitter) awaited(n *member) Bitmap {
	a := &l.adm
	b := a.joiners
	if n.cfg.Level > 0 && (a.urgent || l.awaitsLeader()) && n.now.Since(a.started) >= max(seatPatience, n.cfg.Interval) {
		b = b.Minus(Voters(n.cfg.Level, b))
	}
	for _, p := range a.asked {
		if b.Has(p.slot) && a.outdoneBy(p.slot, p.below) {
			b.Clear(p.slot)
		}
	}
	return b
}

// gatherSuccessors is for a leader that does not know what the last view holds, and could not propose the next with
// those who are ready. It needs the word of every group, and successors who asked since may be the only ones to give
// theirs: so all come in by one roster.
func (l *admitter) gatherSuccessors(n *member, ready Bitmap) {
	r := l.adm.roster
	succeeds := func(p applicant) bool { return p.slot < Slots && l.inView().Has(p.slot) && !l.displaces(&p) }
	if r == nil || n.branch.base != nil || !slices.ContainsFunc(l.adm.asked, succeeds) {
		return
	}
	l.giveUpAdmission()
	for s := ready.First(); s < FirstSeat; s = ready.Next(s + 1) {
		l.enqueue(n, applicant{Peer: r.At(s).Peer, slot: s, below: r.At(s).Below})
	}
}

// silentBriefly reports whether the leader in a slot is silent for too short a time for others of its group to lead.
// If this node was elected since, it has waited for k+1 intervals, and probed meanwhile. An answer from before
// that is one to a probe of an earlier silence: followers ask nobody in between.
func (l *leadership) silentBriefly(n *member, slot uint16) bool {
	h := &n.tally.Heard[slot]
	since := max(h.EchoAt, h.AnswerAt, l.tenures[slot].at)
	if earliest := l.elected.Add(-time.Duration(n.cfg.Rounds+1) * n.cfg.Interval); since == 0 || since.Before(earliest) {
		since = earliest
	}
	return l.awaitsElection(n, slot, since)
}

// joinWindow is how long requests are gathered. Those of the first groups were, before they were to be formed, and
// where everybody has asked who may there is nobody to wait for.
func (l *admitter) joinWindow(n *member) time.Duration {
	if l.awaitsLeader() || n.branch != nil && n.branch.empty() || l.allAsked(n) {
		return 0
	}
	return n.cfg.JoinWindow
}

// awaitsLeader reports whether a group that was in a view waits for who asked for its slot, be it its
// next leader or who forms it anew: nothing is valid there until then.
func (l *admitter) awaitsLeader() bool {
	return slices.ContainsFunc(l.adm.asked, func(p applicant) bool {
		return p.slot < Slots && (l.inView().Has(p.slot) || p.below.Generation() > 1)
	})
}

// mayAdd reports whether a view may come now that lets somebody in. Above level 0 it is an epoch of the
// whole cluster, so those keep their pace, as those do that only tell what groups have become.
func (l *admitter) mayAdd(n *member, urgent bool) bool {
	return n.branch == nil || urgent || n.branch.empty() || l.keepsPace(n, n.branch.pace)
}

// A lease from above vouches for the epoch that is told with it. That is not enough where a group below the top
// removes a leader from a slot and gives the slot again: the current epoch may still hold the group of the removed
// leader, while the next epoch, without it, is about to be decided and waits for nobody. So a leader below the top
// extends no lease in a slot before the epoch that it tells of holds the last view in which the slot was free, or a
// later one. That costs nothing: until then the new holder is not in the epoch anyway.

// unvouched are the slots that were given again since the view of this group that the epoch holds.
func (l *proposer) unvouched(n *member) (b Bitmap) {
	v := n.branch
	if v == nil || v.top {
		return b
	}
	known := uint64(0)
	if g := v.vouched; g != nil && g.Generation == l.ballot.Generation() {
		known = g.Seq
	}
	for s := l.view.New.First(); s < FirstSeat; s = l.view.New.Next(s + 1) {
		if l.slotHeldSince(s) > known+1 {
			b.Set(s)
		}
	}
	return b
}

// slotHeldSince is the seq of the view since which a slot is somebody's, as far as this lead knows.
func (l *proposer) slotHeldSince(slot uint16) uint64 {
	if s, ok := l.tenures[slot]; ok {
		return s.view
	}
	return l.took
}

// knowsGeneration reports whether the group below has its slot by that generation, or is about to.
func (n *Node) knowsGeneration(slot, generation uint16) bool {
	var known []*Roster
	if n.role == roleLeader {
		next, _ := n.lead.newest()
		known = []*Roster{n.lead.roster, next}
	} else if len(n.rosters) > 0 {
		known = []*Roster{n.rosters[0].Roster}
	}
	for _, r := range known {
		if entry := r.At(slot); entry != nil && entry.Below.Generation() == generation {
			return true
		}
	}
	return false
}

// hearContent takes what somebody tells that a group below decided, and reports whether the next view is to hold it.
func (n *Node) hearContent(slot uint16, g *view.Group, by string) bool {
	if n.role == roleLeader {
		if holder := n.lead.roster.At(slot); !n.lead.inView().Has(slot) || holder != nil && holder.Name == by {
			return n.branch.offer(g)
		}
	}
	n.branch.foretell(slot, g, by)
	return false
}
