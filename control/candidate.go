package control

import "time"

// candidacy is one campaign for the lead.
type candidacy struct {
	ballot   Ballot
	outbid   Ballot // the highest that others promised rather than one of this node's, in this campaign or before
	refused  uint32 // campaigns in a row that this ended
	prior    Ballot // of the leader that handed over; 0: it fell silent
	why      string // in words
	roster   uint64 // version of the one by which promises are counted
	asked    Bitmap
	accused  Bitmap // members that this leader accused by its last beat
	began    Time
	next     Time // ask those again that did not promise
	prepares int
	lost     bool // no quorum answers; told once
	decreed  Time // the operator's order to recover holds until then
	seen     watch
}

// hurried is how many prepares leave a quarter of an interval apart. If they find no quorum, the next ones leave an
// interval apart: haste does not help then.
const hurried = 8

// leap is the most terms that a candidate adds to its ballot beyond the next one; it adds one for each time that it
// was refused in a row. Others that outbid each other without a quorum climb on before this one stands again, and it
// may be the only one that knows what can be decided.
const leap = 32

// stand starts a campaign, and says why. With prior, the leader of that ballot asked for it.
func (n *Node) stand(prior Ballot, why string) { n.standWith(n.reg.Accepted.Roster, prior, why) }

// standWith does so, and counts promises by the roster of the proposal from which this candidate would go on. A later
// roster may have given the members' slots to others, which never accepted that proposal.
func (n *Node) standWith(roster uint64, prior Ballot, why string) {
	if n.role == roleLeader {
		n.lead = leadership{}
	}
	term := max(n.reg.Promised.Term(), n.cand.ballot.Term())
	if by := n.cand.outbid; by.Generation() == n.reg.Promised.Generation() {
		term = max(term, by.Term())
	}
	refused := n.cand.refused
	if n.reg.BeatAt > n.cand.began { // somebody led since
		refused = 0
	}
	n.cand = candidacy{
		ballot:  NewBallot(n.reg.Promised.Generation(), term+1+min(refused, leap), n.reg.Slot),
		prior:   prior,
		why:     why,
		accused: n.accusedBy(prior),
		began:   n.now,
		asked:   Voters(n.cfg.Level, n.reg.Accepted.New.Or(n.reg.Accepted.Old).Or(n.reg.Committed.Members)),
		lost:    n.cand.lostQuorum(&n.reg),
		outbid:  n.cand.outbid,
		refused: refused,
		roster:  roster,
		decreed: n.cand.decreed,
		seen:    n.watch,
	}
	n.role = roleCandidate
	n.cand.holdCountingRoster(n.member)
	n.command(Command{Kind: CommandAsk, Ballot: n.cand.ballot, Preparing: 1, WindowNS: uint64(n.reg.Rounds) * uint64(n.reg.Interval())})
	n.cand.ask(n.member, n.cand.asked)
}

func (c *candidacy) ask(n *member, to Bitmap) {
	f := Frame{Kind: KindPrepare, To: ToAll, Ballot: c.ballot, Round: uint64(c.prepares + 1)}
	if c.prior != 0 {
		f.Flags, f.Ask.Prior = FlagHandOver, c.prior
	}
	n.sendFrame(to, f)
	if voteless := c.accused.Minus(c.asked); !voteless.Empty() {
		n.sendFrame(voteless, Frame{Kind: KindProbe, To: ToAll, Ballot: c.ballot, Round: uint64(n.now)})
	}
	c.prepares++
	wait := n.reg.Interval() / 4
	if c.prepares > hurried {
		wait = n.reg.Interval()
	}
	c.next = n.now.Add(wait)
	n.wakeAt(c.next)
}

// holdCountingRoster makes the roster by which promises are counted the one that names the slots, and reports whether
// this node has it. If not, promises are counted by the newest roster, as it was when they were asked for.
func (c *candidacy) holdCountingRoster(n *member) bool {
	r := n.rosterOf(c.roster)
	if r != nil {
		n.holdRoster(r)
	}
	return r != nil
}

// promisesFor are the promises that count for a proposal. Where its roster gives a slot to another node than the
// roster by which promises were counted, the slot's promise does not count. A roster that is missing is fetched
// before anything depends on it (elect).
func (c *candidacy) promisesFor(n *member, a *Proposal) Bitmap {
	b, r := n.tally.Promises, n.rosterOf(a.Roster)
	if r == nil || len(n.rosters) == 0 {
		return b
	}
	counted := n.rosters[0].Roster
	for s := b.First(); s < Slots; s = b.Next(s + 1) {
		if is, was := r.At(s), counted.At(s); is != nil && (was == nil || was.Incarnation != is.Incarnation) {
			b.Clear(s)
		}
	}
	return b
}

// lostQuorum reports whether no quorum answered this node, and nobody led since.
func (c *candidacy) lostQuorum(r *Register) bool { return c.lost && r.BeatAt <= c.began }

// highest is the highest proposal that was accepted by any node that promised, and whether one of them knows that it
// is decided.
func (c *candidacy) highest(n *member) (a Proposal, known bool) {
	t := n.tally
	for s := t.Promises.First(); s < Slots; s = t.Promises.Next(s + 1) {
		m := &t.Members[s].Accepted
		settled := a.Ballot == m.Ballot && a.Seq == m.Seq && n.sameVoters(m.New, m.Old) // it became its own anchor
		if a.Less(m.Ballot, m.Seq) || settled {
			a = *m
		}
	}
	members := a.New.Or(a.Old).And(t.Promises) // others may have decided as high a seq in an earlier generation
	for s := members.First(); s < Slots; s = members.Next(s + 1) {
		m := &t.Members[s]
		known = known || m.Committed >= a.Seq && m.Accepted.Ballot.Generation() == a.Ballot.Generation() && a.Seq != 0
	}
	return a, known
}

// knownCommitted is the last seq of a proposal's generation that anybody who promised knows to be decided.
func (c *candidacy) knownCommitted(n *member, a *Proposal) (seq uint64) {
	t := n.tally
	for s := t.Promises.First(); s < Slots; s = t.Promises.Next(s + 1) {
		if m := &t.Members[s]; m.Accepted.Ballot.Generation() == a.Ballot.Generation() {
			seq = max(seq, m.Committed)
		}
	}
	return min(seq, a.Seq)
}

// revivesRemoval reports whether a candidate to whom a leader handed over found a removal that this leader did not
// propose. The members that it takes out may have been heard since, and the leader that hands over has a lease itself
// (lease rule 5).
func (c *candidacy) revivesRemoval(a *Proposal) bool {
	return c.prior != 0 && a.Ballot != c.prior && !a.Old.Minus(a.New).Minus(c.accused).Empty()
}

// leftBehind reports whether a decided view later than any this register knows leaves this
// node out.
func (n *Node) leftBehind() bool {
	for s := n.cand.asked.First(); s < Slots; s = n.cand.asked.Next(s + 1) {
		m := &n.tally.Members[s]
		if n.tally.Heard[s].EchoAt == 0 { // what it said under an earlier ballot
			continue
		}
		own, other := &n.reg.Accepted, &m.Accepted
		later := other.Ballot.Generation() > own.Ballot.Generation() || other.Ballot.Generation() == own.Ballot.Generation() && other.Seq > own.Seq
		if m.Committed >= other.Seq && later && other.New.Has(s) && !other.New.Has(n.reg.Slot) {
			r := n.rosterOf(m.Accepted.Roster)
			if r == nil && n.founder() { // it is to know who they are before it leaves
				n.join.fetch(n.member, m.Accepted.Roster)
				return false
			}
			n.record.decided(n.member, m.Accepted.Seq, m.Accepted.New, r)
			return true
		}
	}
	return false
}

// elect makes the candidate leader, or stands down where it may not lead.
func (n *Node) elect(a Proposal, known bool) {
	r := n.rosterOf(a.Roster)
	if r == nil && known {
		r = n.rosterFor(&Commit{Ballot: a.Ballot, Seq: a.Seq, Digest: a.Digest, Roster: a.Roster, Members: a.New})
	}
	if r == nil {
		n.join.fetch(n.member, a.Roster)
		n.standDown()
		return
	}
	a.Roster = r.Version()
	if !a.New.Has(n.reg.Slot) && (known || !n.acceptors(&a, n.tally.Promises).Empty()) {
		n.standDown()
		return
	}
	c := n.cand
	n.role = roleLeader
	n.watch = watch{}
	n.handOverAt = n.now.Add(2 * askEvery)
	i := n.cfg.Interval
	n.lead = leadFrom(proposer{ballot: c.ballot, view: a, took: a.Seq, decided: known, roster: r, former: Slots, elected: n.now, order: true, atOnce: true})
	n.lead.view.Ballot = c.ballot
	n.lead.previous, n.lead.committed = a.Old, n.cand.knownCommitted(n.member, &a)
	if known {
		n.lead.committed = a.Seq
		n.lead.anchorDecided(n.member)
	}
	if n.branch != nil {
		n.branch.adopt(&a, r, known)
	}
	if c.prior != 0 {
		n.lead.calmUntil = n.now.Add(time.Duration(n.cfg.Rounds+1) * i)
	}
	n.event(Event{Kind: EventElected, To: a.Seq, Ballot: c.ballot, Leader: n.cfg.Self.Name, Rounds: c.prepares, Why: c.why})
	n.lead.judgeFormerLeader(n.member, &c)
	n.lead.failAccused(n.member, c.accused)
	n.hearClaims()
	if n.reg.Rosters[0] != r.Version() {
		n.holdRoster(r)
	}
	n.lead.proposeRemovals(n.member)
}

// acceptors are those of a set that have accepted a proposal and are voters in it, so that they can go on from it as
// leaders. A candidate that the proposal leaves out leads while there are none, and hands over as soon as there is
// one: the others may not know of this node, and would not ask what it accepted.
func (n *Node) acceptors(a *Proposal, of Bitmap) (b Bitmap) {
	of = Voters(n.cfg.Level, a.New).And(of)
	for s := of.First(); s < Slots; s = of.Next(s + 1) {
		if m := &n.tally.Members[s]; !m.Accepted.Less(a.Ballot, a.Seq) {
			b.Set(s)
		}
	}
	return b
}

// standDown gives the campaign up, and leaves others time for theirs.
func (n *Node) standDown() {
	n.role = roleFollower
	n.stopAsking()
	n.watch = watch{standAt: n.now.Add(time.Duration(2+n.rank()) * n.reg.Interval())}
	n.wakeAt(min(n.watch.standAt, n.now.Add(askPromptly))) // the node must keep asking whether it is still a member
}
