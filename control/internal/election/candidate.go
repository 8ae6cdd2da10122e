package election

import (
	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// Candidate is the state of one election campaign, which is the prepare phase of Paxos.
type Candidate struct {
	// Ballot is the ballot of this campaign.
	Ballot rules.Ballot
	// Outbid is the highest competing ballot that voters have promised, in this campaign or an earlier one.
	Outbid rules.Ballot
	// Refusals counts the consecutive campaigns that ended because they were outbid.
	Refusals uint32
	// Prior is the ballot of the leader that transferred leadership, or 0 if the leader fell silent.
	Prior rules.Ballot
	// Reason explains why the campaign started.
	Reason string
	// Roster is the hash of the roster by which promises are counted.
	Roster uint64
	// Asked is the set of voters whose promises the candidate wants.
	Asked rules.Bitmap
	// Silent is the set of voters that had not promised when a prepare was last repeated, in this campaign or an
	// earlier one since the last leader.
	Silent rules.Bitmap
	// Accused is the set of members that the previous leader declared failed in its last heartbeat.
	Accused rules.Bitmap
	// StartedAt is when the campaign started.
	StartedAt rules.Time
	// RetryAt is when the candidate repeats its prepare to the voters that have not promised.
	RetryAt rules.Time
	// Prepares counts the rounds of prepares so far.
	Prepares int
	// ReportedLoss is set once the candidate has reported that no quorum answers.
	ReportedLoss bool
	// RecoverUntil is when the operator's command to recover from quorum loss expires.
	RecoverUntil rules.Time
	// Observed is what the node had observed as a follower when the campaign started.
	Observed Follower
}

// FastPrepares is how many prepares are sent a quarter of an interval apart. If they find no quorum, speed no longer
// helps, and later prepares are a full interval apart.
const FastPrepares = 8

// MaxTermSkip limits the terms that a candidate skips, one for each consecutive refusal. Without skipping,
// candidates that outbid each other but have no quorum could stay ahead of the only node that knows what can be
// decided.
const MaxTermSkip = 32

// SendPrepares sends a prepare to the given slots, probes accused members that have no vote, and schedules the next
// attempt.
func (c *Candidate) SendPrepares(n *member.State, to rules.Bitmap) {
	f := rules.Frame{Kind: rules.KindPrepare, To: rules.ToAll, Ballot: c.Ballot, Round: uint64(c.Prepares + 1)}
	if c.Prior != 0 {
		f.Flags, f.Ask.Prior = rules.FlagHandOver, c.Prior
	}
	n.SendFrame(to, f)
	if voteless := c.Accused.Minus(c.Asked); !voteless.Empty() {
		n.SendFrame(voteless, rules.Frame{Kind: rules.KindProbe, To: rules.ToAll, Ballot: c.Ballot, Round: uint64(n.Now)})
	}
	c.Prepares++
	wait := n.Reg.Interval() / 4
	if c.Prepares > FastPrepares {
		wait = n.Reg.Interval()
	}
	c.RetryAt = n.Now.Add(wait)
	n.WakeAt(c.RetryAt)
}

// HoldCountingRoster switches the node to the roster by which promises are counted, and reports whether the node has
// that roster. If it does not, promises are counted by its newest roster, which was also in use when the prepares were
// sent.
func (c *Candidate) HoldCountingRoster(n *member.State) bool {
	r := n.RosterWithHash(c.Roster)
	if r != nil {
		n.HoldRoster(r)
	}
	return r != nil
}

// PromisesFor returns the promises that count for a proposal. A slot's promise does not count if the proposal's
// roster gives the slot to another node than the roster by which promises were counted. If the proposal's roster is
// missing, the node fetches it before it leads.
func (c *Candidate) PromisesFor(n *member.State, a *rules.Proposal) rules.Bitmap {
	b, r := n.Tally.Promises, n.RosterWithHash(a.Roster)
	if r == nil {
		return b
	}
	for s := range b.All() {
		if proposed, promised := r.At(s), n.Rosters[0].At(s); proposed != nil && (promised == nil || promised.Incarnation != proposed.Incarnation) {
			b.Clear(s)
		}
	}
	return b
}

// NoteOutbid records a ballot that a voter has promised. It ignores the ballots of other generations, because no term
// can beat them. A register that has promised a later generation is merely absent from this one, and a quorum of the
// other voters may continue without it.
func (c *Candidate) NoteOutbid(n *member.State, b rules.Ballot) {
	if b.Generation() == n.Reg.Promised.Generation() {
		c.Outbid = max(c.Outbid, b)
	}
}

// CollectRefusals records the ballots that the asked voters have promised instead of this campaign's.
func (c *Candidate) CollectRefusals(n *member.State) {
	for s := range c.Asked.All() {
		if n.Tally.Heard[s].Strayed != 0 {
			c.NoteOutbid(n, n.Tally.Members[s].Promised)
		}
	}
}

// HasLostQuorum reports whether no quorum answered this candidate, and no leader has been heard since.
func (c *Candidate) HasLostQuorum(r *rules.Register) bool {
	return c.ReportedLoss && r.HeartbeatAt <= c.StartedAt
}

// HighestAccepted returns the highest proposal that any promising node has accepted, and whether one of those nodes
// knows that it is decided.
func (c *Candidate) HighestAccepted(n *member.State) (a rules.Proposal, known bool) {
	t := n.Tally
	for s := range t.Promises.All() {
		m := &t.Members[s].Accepted
		// The same proposal may be reported with two anchors. Prefer the copy that has become its own anchor, which is
		// newer.
		settled := a.Ballot == m.Ballot && a.Seq == m.Seq && n.SameVoters(m.New, m.Old)
		if a.Less(m.Ballot, m.Seq) || settled {
			a = *m
		}
	}
	// Ask only the proposal's members, because other nodes may have decided the same sequence number in an earlier
	// generation.
	members := a.New.Or(a.Old).And(t.Promises)
	for s := range members.All() {
		m := &t.Members[s]
		sawDecision := m.Committed >= a.Seq && m.Accepted.Ballot.Generation() == a.Ballot.Generation() && a.Seq != 0
		known = known || sawDecision
	}
	return a, known
}

// KnownCommitted returns the highest sequence number in the proposal's generation that any promising node knows to
// be decided.
func (c *Candidate) KnownCommitted(n *member.State, a *rules.Proposal) (seq uint64) {
	t := n.Tally
	for s := range t.Promises.All() {
		if m := &t.Members[s]; m.Accepted.Ballot.Generation() == a.Ballot.Generation() {
			seq = max(seq, m.Committed)
		}
	}
	return min(seq, a.Seq)
}

// RevivesRemoval reports whether, after a leadership transfer, the proposal removes members and comes from an
// earlier leader than the one that transferred. Those members may have been heard since, and the transferring leader
// still has a lease, so the candidate must wait (lease rule 5).
func (c *Candidate) RevivesRemoval(a *rules.Proposal) bool {
	return c.Prior != 0 && a.Ballot != c.Prior && !a.Old.Minus(a.New).Minus(c.Accused).Empty()
}

// Acceptors returns the slots in among that are voters in a and have accepted it, so that they could continue from it
// as the leader.
//
// A candidate that a omits leads only while there is no such voter, and transfers leadership as soon as there is one.
// It must lead until then, because the other voters may not know this node and would not ask what it has accepted.
func Acceptors(n *member.State, a *rules.Proposal, among rules.Bitmap) (b rules.Bitmap) {
	among = rules.Voters(n.Cfg.Level, a.New).And(among)
	for s := range among.All() {
		if m := &n.Tally.Members[s]; !m.Accepted.Less(a.Ballot, a.Seq) {
			b.Set(s)
		}
	}
	return b
}

// StillVoting returns the slots in among that can vote for a. That excludes a member of the anchor if it is known to be
// removed, because it then answers no heartbeats. A candidate that counted its promise could win every election, and
// lose every term for lack of a quorum. Its heartbeats would keep the founders from restarting the group.
func StillVoting(n *member.State, a *rules.Proposal, decided bool, among rules.Bitmap) rules.Bitmap {
	omitted := among.Minus(a.New)
	for s := range omitted.All() {
		if m := &n.Tally.Members[s]; decided || m.Committed >= m.Accepted.Seq && !m.Accepted.New.Has(s) {
			among.Clear(s)
		}
	}
	return among
}
