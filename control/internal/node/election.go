package node

import (
	"fmt"
	"time"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

func (n *Node) follow() {
	if n.Leaving {
		n.Joiner.AskToLeave(n.State)
	}
	if n.Reg.State == rules.RegisterJoining {
		if n.Place.Votes() && n.HasLostLeader() { // nobody is left to let it in, be it the founder that is to begin again
			n.tryFounding()
		}
		if n.Role == member.Follower {
			n.keepJoining()
		}
		return
	}
	if n.wake&rules.WakeRoster != 0 {
		n.Joiner.FetchRoster(n.State, 0)
	}
	if n.AwaitsNextGeneration() {
		n.tryFounding()
		n.keepJoining()
		return
	}
	if n.wake&rules.WakeHandOver != 0 && !n.Leaving && n.acceptedRoster() != nil {
		n.stand(n.Reg.Promised, "the leader handed over")
		return
	}
	if !n.Place.Votes() { // it has no say in who leads
		n.keepJoining()
		return
	}
	n.passClaimsOn()
	if n.succeedLeader() {
		return
	}
	if n.HasLostLeader() {
		n.tryFounding()
		if n.Role == member.Leader {
			return
		}
	}
	silent := n.Now.Since(n.Reg.BeatAt)
	i := n.Reg.Interval()
	if n.Reg.BeatAt == 0 || silent < n.Reg.SilentAfter() {
		if n.Follower.Active {
			n.Follower = consensus.Follower{}
		}
		n.keepJoining()
		return
	}
	n.Follower.WatchLeader(n.State, i)
	if n.mayStandAt(n.Reg.BeatAt.Add(n.Reg.Calm() + i/8 + time.Duration(n.Rank())*i)) {
		n.stand(0, fmt.Sprintf("no beat of %s for %.1f intervals", n.NameOf(n.Reg.Leader()), float64(silent)/float64(i)))
		return
	}
	n.keepJoining()
}

func (n *Node) campaign() {
	c := &n.candidate
	t := n.Tally
	if n.HasLostLeader() {
		if n.tryFounding(); n.Role != member.Candidate {
			return
		}
	}
	switch {
	case t == nil || t.Ballot != c.Ballot || t.Preparing == 0:
		// The command that starts the collection was given in this very step, or failed.
		if !n.Now.Before(c.RetryAt) {
			n.StandDown()
			return
		}
		n.WakeAt(c.RetryAt)
		return
	case n.Reg.Promised > c.Ballot:
		n.StandDown()
		return
	case t.Outbid > c.Ballot:
		c.Refusals++
		n.StandDown()
		return
	case n.Reg.BeatAt > c.StartedAt && (c.Prior == 0 || c.Prepares > 4):
		// somebody leads after all; the first prepares may cross beats of the leader that handed over
		n.StandDown()
		return
	}
	if n.leftBehind() {
		n.removed("the others decided on a view without this node")
		return
	}
	a, known := n.candidate.HighestAccepted(n.State)
	c.Asked = rules.Voters(n.Cfg.Level, c.Asked.Or(a.New).Or(a.Old))
	promises := n.candidate.PromisesFor(n.State, &a)
	if promises != t.Promises && a.Roster != c.Roster {
		n.standWith(a.Roster, c.Prior, c.Reason)
		return
	}
	if n.IsQuorum(promises, a.New) && (known && !n.HasFounders() || n.IsQuorum(promises, a.Old)) {
		from := c.StartedAt
		if !n.SilentAmong(c.Accused).Empty() { // time for the accused to answer
			from = c.StartedAt.Add(n.Reg.Interval() / 4)
		}
		if !known && c.RevivesRemoval(&a) {
			from = c.StartedAt.Add(n.Reg.Calm())
		}
		if !n.Now.Before(from) {
			n.elect(a, known)
			return
		}
		n.WakeAt(from)
	}
	if n.recovers() {
		return
	}
	leaderless := n.Now.Since(max(n.Reg.BeatAt, n.Since)) // candidates may outbid each other for ever
	if !c.ReportedLoss && (c.Prepares > consensus.FastPrepares || leaderless > 3*n.Reg.Calm()) {
		c.ReportedLoss = true
		n.Emit(protocol.Event{Kind: protocol.EventLost, Ballot: c.Ballot, Why: "no leader, and no quorum answers"})
	}
	if !n.Now.Before(c.RetryAt) {
		c.SendPrepares(n.State, c.Asked.Minus(t.Promises))
	}
	n.WakeAt(c.RetryAt)
	n.keepJoining()
}

// A leader whose daemon is away gives the lead up by a last beat (package rules, away.go). Its members note that beat
// in their registers. The first in rank stands for election at once, the others by turns, with the prepares of a
// hand-over: those are promised by whoever follows that ballot still, or has promised it away but heard nobody else
// lead.
//
// Whoever is elected believes the accusation, except of those who answer. Each of the accused was asked by the
// prepares, or by probes where it has no vote, and had a quarter of an interval; and the tally refuses the order to
// beat without somebody who was heard since. The leases of the others are waited for as after every hand-over, and
// their rounds are counted anew. The old leader answers the prepare like any member.

// succeedLeader stands for election when the leader gave the lead up, and reports whether it does.
func (n *Node) succeedLeader() bool {
	r := &n.Reg
	if r.Away == 0 || n.Leaving || r.Accused.Has(r.Slot) || !n.Now.Before(r.BeatAt.Add(r.Calm())) {
		return false
	}
	if !n.mayStandAt(r.BeatAt.Add(time.Duration(n.Rank()) * r.Interval())) {
		return false
	}
	n.stand(r.BeatBallot, "the leader gave the lead up: its daemon did not look in time")
	return true
}

// mayStandAt reports whether a follower may stand for election by now, whose turn comes at that time. After a campaign
// that failed it waits longer, and it needs the roster of the view from which it would go on.
func (n *Node) mayStandAt(turn rules.Time) bool {
	n.Follower.DeferToCandidate(n.State)
	turn = max(turn, n.Follower.CampaignAt)
	switch {
	case n.Now.Before(turn):
		n.WakeAt(turn)
	case n.acceptedRoster() == nil:
		n.Joiner.FetchRoster(n.State, n.Reg.Accepted.Roster)
	default:
		return true
	}
	return false
}

// accusedBy are the members that the last beat of the leader of that ballot accused.
func (n *Node) accusedBy(prior rules.Ballot) (accused rules.Bitmap) {
	if n.Reg.Away != 0 && prior == n.Reg.BeatBallot {
		accused = n.Reg.Accused
		accused.Clear(n.Reg.Slot)
	}
	return accused
}

// stand starts a campaign, and says why. With prior, the leader of that ballot asked for it.
func (n *Node) stand(prior rules.Ballot, why string) { n.standWith(n.Reg.Accepted.Roster, prior, why) }

// standWith does so, and counts promises by the roster of the proposal from which this candidate would go on. A later
// roster may have given the members' slots to others, which never accepted that proposal.
func (n *Node) standWith(roster uint64, prior rules.Ballot, why string) {
	if n.Role == member.Leader {
		n.ResetLeader(consensus.Proposer{})
	}
	term := max(n.Reg.Promised.Term(), n.candidate.Ballot.Term())
	if by := n.candidate.Outbid; by.Generation() == n.Reg.Promised.Generation() {
		term = max(term, by.Term())
	}
	refused := n.candidate.Refusals
	if n.Reg.BeatAt > n.candidate.StartedAt { // somebody led since
		refused = 0
	}
	n.candidate = consensus.Candidate{
		Ballot:       rules.NewBallot(n.Reg.Promised.Generation(), term+1+min(refused, consensus.MaxTermSkip), n.Reg.Slot),
		Prior:        prior,
		Reason:       why,
		Accused:      n.accusedBy(prior),
		StartedAt:    n.Now,
		Asked:        rules.Voters(n.Cfg.Level, n.Reg.Accepted.New.Or(n.Reg.Accepted.Old).Or(n.Reg.Committed.Members)),
		ReportedLoss: n.candidate.HasLostQuorum(&n.Reg),
		Outbid:       n.candidate.Outbid,
		Refusals:     refused,
		Roster:       roster,
		RecoverUntil: n.candidate.RecoverUntil,
		Observed:     n.Follower,
	}
	n.Role = member.Candidate
	n.candidate.HoldCountingRoster(n.State)
	n.Command(rules.Command{Kind: rules.CommandAsk, Ballot: n.candidate.Ballot, Preparing: 1, WindowNS: uint64(n.Reg.Rounds) * uint64(n.Reg.Interval())})
	n.candidate.SendPrepares(n.State, n.candidate.Asked)
}

// leftBehind reports whether a decided view later than any this register knows leaves this
// node out.
func (n *Node) leftBehind() bool {
	for s := n.candidate.Asked.First(); s < rules.Slots; s = n.candidate.Asked.Next(s + 1) {
		m := &n.Tally.Members[s]
		if n.Tally.Heard[s].EchoAt == 0 { // what it said under an earlier ballot
			continue
		}
		own, other := &n.Reg.Accepted, &m.Accepted
		later := other.Ballot.Generation() > own.Ballot.Generation() || other.Ballot.Generation() == own.Ballot.Generation() && other.Seq > own.Seq
		if m.Committed >= other.Seq && later && other.New.Has(s) && !other.New.Has(n.Reg.Slot) {
			r := n.RosterWithHash(m.Accepted.Roster)
			if r == nil && n.Cfg.IsFounder() { // it is to know who they are before it leaves
				n.Joiner.FetchRoster(n.State, m.Accepted.Roster)
				return false
			}
			n.Record.NoteDecided(m.Accepted.Seq, m.Accepted.New, r)
			return true
		}
	}
	return false
}

// elect makes the candidate leader, or stands down where it may not lead.
func (n *Node) elect(a rules.Proposal, known bool) {
	r := n.RosterWithHash(a.Roster)
	if r == nil && known {
		r = n.rosterFor(&rules.Commit{Ballot: a.Ballot, Seq: a.Seq, Digest: a.Digest, Roster: a.Roster, Members: a.New})
	}
	if r == nil {
		n.Joiner.FetchRoster(n.State, a.Roster)
		n.StandDown()
		return
	}
	a.Roster = r.Version()
	if !a.New.Has(n.Reg.Slot) && (known || !n.acceptors(&a, n.Tally.Promises).Empty()) {
		n.StandDown()
		return
	}
	c := n.candidate
	n.Role = member.Leader
	n.Follower = consensus.Follower{}
	n.handOverAt = n.Now.Add(2 * protocol.JoinRetryInterval)
	i := n.Cfg.Interval
	n.ResetLeader(consensus.Proposer{
		Ballot: c.Ballot, View: a, StartSeq: a.Seq, Decided: known, Roster: r, FormerLeader: rules.Slots,
		ElectedAt: n.Now, HeartbeatChanged: true, SendNow: true,
	})
	n.Leader.Proposer.View.Ballot = c.Ballot
	n.Leader.Proposer.PreviousMembers, n.Leader.Proposer.Committed = a.Old, n.candidate.KnownCommitted(n.State, &a)
	if known {
		n.Leader.Proposer.Committed = a.Seq
		n.Leader.Proposer.UpdateAnchor(n.State)
	}
	if n.Children != nil {
		n.Children.Adopt(&a, r, known)
	}
	if c.Prior != 0 {
		n.Leader.Proposer.NoRemovalUntil = n.Now.Add(time.Duration(n.Cfg.Rounds+1) * i)
	}
	n.Emit(protocol.Event{Kind: protocol.EventElected, To: a.Seq, Ballot: c.Ballot, Leader: n.Cfg.Self.Name, Rounds: c.Prepares, Why: c.Reason})
	n.Leader.CountEarlierProbes(n.State, &c)
	n.Leader.FailAccused(n.State, c.Accused)
	n.hearClaims()
	if n.Reg.Rosters[0] != r.Version() {
		n.HoldRoster(r)
	}
	n.Leader.ProposeRemovals(n.State)
}

// acceptors are those of a set that have accepted a proposal and are voters in it, so that they can go on from it as
// leaders. A candidate that the proposal leaves out leads while there are none, and hands over as soon as there is
// one: the others may not know of this node, and would not ask what it accepted.
func (n *Node) acceptors(a *rules.Proposal, of rules.Bitmap) (b rules.Bitmap) {
	of = rules.Voters(n.Cfg.Level, a.New).And(of)
	for s := of.First(); s < rules.Slots; s = of.Next(s + 1) {
		if m := &n.Tally.Members[s]; !m.Accepted.Less(a.Ballot, a.Seq) {
			b.Set(s)
		}
	}
	return b
}

// StandDown abandons the campaign, and leaves other nodes time for theirs.
func (n *Node) StandDown() {
	n.Role = member.Follower
	n.stopAsking()
	n.Follower = consensus.Follower{CampaignAt: n.Now.Add(time.Duration(2+n.Rank()) * n.Reg.Interval())}
	// the node must keep asking whether it is still a member
	n.WakeAt(min(n.Follower.CampaignAt, n.Now.Add(protocol.PromptRetryInterval)))
}
