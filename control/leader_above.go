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
			l.supersede(n, &m.From, entry.Below.Generation(), "the group was formed anew without it")
		case l.comesBack(l.roster, slot, ballot):
			l.supersede(n, &m.From, ballot.Generation()+1, "others run the virtual machines of the group since it was out of the view")
		case l.adm.roster != nil && l.adm.joiners.Has(slot):
			answer(AnswerWaiting, "another is about to have the slot of that group")
		case entry != nil && ballot <= entry.Below && l.inView().Has(slot):
			answer(AnswerWaiting, "another leads that group")
		case m.Holds:
			l.tellRemoved(n, m)
		case !l.ownBallot(n, &m.From, slot, ballot):
			answer(AnswerWaiting, "another leads that group")
		case ballot.Generation() == 0: // whoever forms the group is appointed
			answer(AnswerWaiting, "its group is about to be formed")
		default:
			l.enqueue(n, applicant{Peer: m.From, slot: slot, below: ballot})
			answer(AnswerWaiting, "")
		}
	}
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
func (l *admitter) supersede(n *member, p *Peer, generation uint16, why string) {
	n.sendMessage(p.RPC, Message{
		Kind: MessageAnswer, Instance: n.reg.Instance, Version: uint64(generation), Answer: &Answer{Status: AnswerSuperseded, Why: why},
	})
}

// claimed is a request for a group's slot that came while this node did not lead.
type claimed struct {
	at    Time
	m     *Message
	under Ballot // of the leader of whom whoever asked was told last
}

// claimFor is how long a claim is kept. A root may die with the leader of its group; the
// group has its next leader before the cluster has, and is not to be taken for gone then.
const claimFor = 5 * time.Second

// rememberClaim keeps a claim for the case that this node is about to lead. The echoes of its seat tell the leader that
// there is one: if that one's daemon is away, its kernel gives the lead up (rules, away.go), and the group below need
// not wait until it is back.
func (n *Node) rememberClaim(m *Message) {
	if n.cfg.Level == 0 || !n.place.Votes() || m.Seat || m.Standing == nil {
		return
	}
	claim := m.Standing
	told := Report{Seq: uint64(claim.Ballot), Digest: m.From.Incarnation, Generation: claim.Ballot.Generation(), Group: n.cfg.Group*PerBranch + claim.Slot}
	if n.reg.Below.Seq < told.Seq || n.reg.Below.Group != told.Group {
		n.command(Command{Kind: CommandReport, Below: told})
	}
	n.claims = slices.DeleteFunc(n.claims, func(c claimed) bool { return n.now.Since(c.at) >= claimFor })
	for i := range n.claims {
		if c := &n.claims[i]; c.m.Standing.Slot == m.Standing.Slot {
			if c.m.Standing.Ballot <= m.Standing.Ballot {
				*c = claimed{n.now, m, n.reg.BeatBallot}
			}
			return
		}
	}
	if len(n.claims) < FirstSeat {
		n.claims = append(n.claims, claimed{n.now, m, n.reg.BeatBallot})
	}
}

// whomToAsk is a follower's answer to a request to be let in. While the leader is silent, a claim is sent to who comes
// next: it has the claim then, and what the group decided, when it is elected.
func (n *Node) whomToAsk(m *Message) Answer {
	to := n.reg.Leader()
	if n.cfg.Level > 0 && !m.Seat && n.now.Since(n.reg.BeatAt) >= n.reg.SilentAfter() {
		switch next := n.successor(n.heirs(), to); {
		case next == n.reg.Slot:
			return Answer{Status: AnswerWaiting, Why: "the next leader of the cluster is about to be elected"}
		case next < Slots:
			to = next
		}
	}
	return Answer{Status: AnswerRedirect, Leader: n.rpcOf(to)}
}

// passClaimsOn tells those who asked under a leader before who leads now. They would find that one by asking around,
// and the next epochs lack what their groups decided until then.
func (n *Node) passClaimsOn() {
	leader := n.rpcOf(n.reg.Leader())
	for i := range n.claims {
		if c := &n.claims[i]; c.under != n.reg.BeatBallot && leader != "" && n.now.Since(c.at) < claimFor {
			if c.under = n.reg.BeatBallot; !n.granted(c.m) {
				n.answerJoin(c.m, Answer{Status: AnswerRedirect, Leader: leader}, Inquiry{})
			}
		}
	}
}

// granted reports whether the last decided view has the claimed slot as that of who claimed it.
func (n *Node) granted(claim *Message) bool {
	c := &n.reg.Committed
	r := n.rosterOf(c.Roster)
	return r != nil && c.Members.Has(claim.Standing.Slot) && r.Held(&claim.From) != nil
}

// hearClaims lets a new leader hear what it was asked before.
func (n *Node) hearClaims() {
	for _, c := range n.claims {
		if n.now.Since(c.at) < claimFor && !c.m.Holds {
			n.lead.admitAbove(n.member, c.m, func(AnswerStatus, string) {})
		}
	}
	n.claims = nil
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
		if g := n.branch.at(s); g == nil || g.Len() <= 1 || n.now.Since(l.retiredAt[s]) >= l.patienceFor(n, s) {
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
	return n.now.Since(since) < l.patienceFor(n, slot)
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

// The leader of the group above gives generations, and gives none of a group twice (G1). The roster that appoints a
// host to form the group also names the generation, and a quorum holds that roster before the host begins. So later
// leaders of the same generation above know the highest that was given.
//
// When the group above itself begins anew, its leader may not know them: all registers there may be lost, or those
// that are left never saw the last rosters. So each generation above has a range of its own to give, and the top all
// that come after its own first.
//
// Where a range is used up the group stays without a leader, and everybody who asks is told so. The group above could
// be formed anew, but until that was done all its other groups would be in no view.

// generationsEach is how many generations of one group below can be given in one generation of a group that is not
// the top.
const generationsEach = 64

// nextGeneration is the one that a group below is to be formed in; 0: there is none left to give.
func (l *admitter) nextGeneration(n *member, slot uint16) uint16 {
	first, last := l.firstGeneration(), 1<<16-1
	if !n.branch.top {
		last = min(last, first+generationsEach-1)
	}
	r, _ := l.newest()
	if entry := r.At(slot); entry != nil {
		first = max(first, int(entry.Below.Generation())+1)
	}
	if first > last {
		return 0
	}
	return uint16(first)
}

// firstGeneration is the first that this generation of a group above level 0 gives to groups below.
func (l *proposer) firstGeneration() int {
	return 1 + (max(int(l.ballot.Generation()), 1)-1)*generationsEach
}

// appoint has a host form a group of the level below that has no leader, in the next generation. The host takes the
// group's slot like a leader, and begins when the view with it is decided.
func (l *admitter) appoint(n *member, p Peer, slot uint16) {
	if g := l.nextGeneration(n, slot); g != 0 {
		l.enqueue(n, applicant{Peer: p, slot: slot, below: NewBallot(g, 0, 0)})
	}
}

// displaces reports whether an applicant leads a later generation of its group than the leader that has the slot.
// That happens where this group was formed anew and the earlier leader asked first. The lease of that one has to end
// before the applicant gets the slot.
func (l *admitter) displaces(p *applicant) bool {
	if p.slot >= Slots || !l.inView().Has(p.slot) {
		return false
	}
	entry := l.roster.At(p.slot)
	return entry != nil && entry.Below.Generation() < p.below.Generation()
}

// displaced are the slots whose leaders give way to leaders of later generations.
func (l *admitter) displaced() (b Bitmap) {
	for i := range l.adm.asked {
		if p := &l.adm.asked[i]; l.displaces(p) {
			b.Set(p.slot)
		}
	}
	return b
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

// patienceFor is how long at least a group is kept whose leader is silent.
func (l *leadership) patienceFor(n *member, slot uint16) time.Duration {
	switch k := n.knocks.at(slot); {
	case k == nil || !k.over:
		return max(leaderlessFor, l.leaderPatience(n))
	case k.gone:
		return 0
	}
	return max(electingFor, l.leaderPatience(n))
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
