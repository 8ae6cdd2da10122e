package node

import (
	"fmt"
	"time"

	"rollcall/control/internal/election"
	"rollcall/control/internal/leader"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// follow is the step of a follower. It watches the leader and starts an election when it is this node's turn. Without
// heartbeats, the node also asks whether it is still a member.
func (n *Node) follow() {
	if n.Leaving {
		n.Joiner.AskToLeave(n.State)
	}
	// Once no leader is left to admit a joining voter, it acts like a member. It may be the only node that has accepted
	// the view which adds it, or the founder that must restart the top level.
	if isOnItsOwn := n.Place.Votes() && n.HasLostLeader(); n.Reg.State == rules.RegisterJoining && !isOnItsOwn {
		n.checkMembership()
		return
	}
	if n.wake&rules.WakeRoster != 0 || len(n.Rosters) == 0 { // The register does not know that a daemon lost its rosters.
		n.Joiner.FetchRoster(n.State, 0)
	}
	if n.AwaitsNextGeneration() {
		n.tryBootstrap()
		n.checkMembership()
		return
	}
	// The successor must have heard a heartbeat of that ballot, because it inherits the hold-off (lease rule 5).
	if n.wake&rules.WakeHandOver != 0 && n.Reg.Promised == n.Reg.HeartbeatBallot && !n.Leaving && n.AcceptedRoster() != nil {
		n.startCampaign(n.Reg.Promised, "the previous leader transferred leadership")
		return
	}
	if !n.Place.Votes() { // A group's representative at level 1 takes no part in elections.
		n.checkMembership()
		return
	}
	if n.succeedResignedLeader() {
		return
	}
	if n.HasLostLeader() {
		n.NoteAway()
		n.tryBootstrap()
		if n.Role == member.Leader {
			return
		}
	}
	silent := n.Now.Since(n.Reg.HeartbeatAt)
	i := n.Reg.Interval()
	if n.Reg.HeartbeatAt == 0 || silent < n.Reg.SilentAfter() {
		if n.Follower.Active {
			n.Follower = election.Follower{}
		}
		n.checkMembership()
		return
	}
	n.Follower.WatchLeader(n.State, i)
	if n.mayCampaign(n.Reg.HeartbeatAt.Add(n.Reg.Calm() + i/8 + time.Duration(n.Rank())*i)) {
		n.startCampaign(0, fmt.Sprintf("no heartbeat from %s for %.1f intervals", n.NameOf(n.Reg.Leader()), float64(silent)/float64(i)))
		return
	}
	n.checkMembership()
}

// campaign is the step of a candidate. It counts the promises in the tally (Paxos phase 1) and repeats the prepare
// frames. The candidate wins with a quorum of both the highest accepted view and that view's anchor. The anchor is not
// needed in a group without founders if the view is known to be decided.
func (n *Node) campaign() {
	c := &n.candidate
	t := n.Tally
	if n.HasLostLeader() {
		n.NoteAway()
		if n.tryBootstrap(); n.Role != member.Candidate {
			return
		}
	}
	switch {
	case t.Ballot != c.Ballot || t.Preparing == 0:
		// The tally does not collect promises for this ballot yet. The operation that starts it was queued in this
		// step, or has failed.
		if !n.WaitsUntil(c.RetryAt) {
			n.StandDown()
		}
		return
	case n.Reg.Promised > c.Ballot, !n.mayBeCandidate():
		n.StandDown()
		return
	}
	switch c.CollectRefusals(n.State); {
	case c.Outbid > c.Ballot:
		c.Refusals++
		n.StandDown()
		return
	case n.Reg.HeartbeatAt > c.StartedAt && (c.Prior == 0 || c.Prepares > 4):
		// A leader is active after all. After a transfer, the first prepare frames may cross the old leader's last
		// heartbeats, so those are tolerated.
		n.StandDown()
		return
	}
	if n.discoversRemoval() {
		n.handleRemoval("the other members decided on a view without this node")
		return
	}
	a, decided := n.candidate.HighestAccepted(n.State)
	c.Asked = rules.Voters(n.Cfg.Level, c.Asked.Or(a.New).Or(a.Old))
	promises := n.candidate.PromisesFor(n.State, &a)
	if promises != t.Promises && a.Roster != c.Roster {
		n.startCampaignWith(a.Roster, c.Prior, c.Reason)
		return
	}
	promises = election.StillVoting(n.State, &a, decided, promises)
	anchorAgrees := decided && !n.HasFounders() || n.IsQuorum(promises, a.Old)
	if !n.AwaitsNextGeneration() && n.IsQuorum(promises, a.New) && anchorAgrees {
		leadAt := c.StartedAt
		if !n.SilentAmong(c.Accused).Empty() { // Give the accused members time to answer.
			leadAt = c.StartedAt.Add(n.Reg.Interval() / 4)
		}
		if !decided && c.RevivesRemoval(&a) {
			leadAt = c.StartedAt.Add(n.Reg.Calm())
		}
		if !n.WaitsUntil(leadAt) {
			n.becomeLeader(a, decided)
			return
		}
	}
	if n.finishRecovery() {
		return
	}
	// The number of prepares is not enough, because candidates may keep outbidding each other.
	leaderless := n.Now.Since(max(n.Reg.HeartbeatAt, n.Since))
	if !c.ReportedLoss && (c.Prepares > election.FastPrepares || leaderless > 3*n.Reg.Calm()) {
		c.ReportedLoss = true
		n.Emit(protocol.Event{Kind: protocol.EventLost, Ballot: c.Ballot, Why: "no leader, and no quorum answers"})
	}
	if !n.WaitsUntil(c.RetryAt) {
		n.UnansweredAt = n.Now
		c.Silent = c.Asked.Minus(t.Promises)
		c.SendPrepares(n.State, c.Silent)
	}
	n.checkMembership()
}

// If a leader's daemon is unresponsive, its kernel resigns with a final heartbeat (see resign.go in package rules),
// which the members note in their registers. The first successor campaigns immediately, and the others follow one
// interval apart. They send the same prepare frames as after a transfer of leadership. A register promises those if it
// still follows the old ballot, or if it has promised another ballot but has heard no other leader.
//
// The final heartbeat accuses the members that were silent. The new leader declares them failed, unless they answer
// during the election. Each accused member gets a prepare frame, or a probe if it is not a voter, and a quarter of an
// interval to answer. The tally also rejects a proposal to remove a member that has been heard since. For all other
// members, the new leader waits for the leases as after any transfer, and counts missed rounds from zero. The old
// leader answers the prepare frame like any other member.

// succeedResignedLeader starts a campaign if the leader's kernel has resigned and it is this node's turn. It reports
// whether it did.
func (n *Node) succeedResignedLeader() bool {
	r := &n.Reg
	if r.Away == 0 || n.Leaving || r.Accused.Has(r.Slot) || !n.Now.Before(r.HeartbeatAt.Add(r.Calm())) {
		return false
	}
	if !n.mayCampaign(r.HeartbeatAt.Add(time.Duration(n.Rank()) * r.Interval())) {
		return false
	}
	n.startCampaign(r.HeartbeatBallot, "the leader resigned because its daemon did not respond in time")
	return true
}

// mayCampaign reports whether a follower whose turn comes at the given time may campaign now. A follower waits longer
// after a failed campaign, if another candidate has just got its promise, or if its daemon woke late. It also needs the
// roster of the view that it has accepted. If the answer is no, mayCampaign requests a later step or fetches the
// roster.
func (n *Node) mayCampaign(turn rules.Time) bool {
	n.Follower.DeferToCandidate(n.State)
	n.Follower.DeferAfterDelay(n.State, turn)
	turn = max(turn, n.Follower.CampaignAt)
	switch {
	case n.WaitsUntil(turn):
	case n.AcceptedRoster() == nil:
		n.Joiner.FetchRoster(n.State, n.Reg.Accepted.Roster)
	default:
		return true
	}
	return false
}

// accusedBy returns the members that the leader with the given ballot accused when it resigned, except for this node.
func (n *Node) accusedBy(prior rules.Ballot) (accused rules.Bitmap) {
	if n.Reg.Away != 0 && prior == n.Reg.HeartbeatBallot {
		accused = n.Reg.Accused
		accused.Clear(n.Reg.Slot)
	}
	return accused
}

// mayBeCandidate reports whether the node may ask for promises. A node must not continue its view in a generation that
// it has only promised (G1). It then asks only for an operator's recovery, which begins yet another generation.
func (n *Node) mayBeCandidate() bool {
	return !n.AwaitsNextGeneration() || n.Now.Before(n.candidate.RecoverUntil)
}

// startCampaign makes the node a candidate. If prior is not zero, the leader with that ballot has asked for the
// election.
func (n *Node) startCampaign(prior rules.Ballot, why string) {
	n.startCampaignWith(n.Reg.Accepted.Roster, prior, why)
}

// startCampaignWith is like startCampaign, but counts promises by the given roster. That must be the roster of the
// proposal from which the candidate would continue. A later roster may have given the members' slots to other nodes,
// which never accepted that proposal.
func (n *Node) startCampaignWith(roster uint64, prior rules.Ballot, why string) {
	if !n.mayBeCandidate() {
		return
	}
	if n.Role == member.Leader {
		n.ResetLeader(leader.Term{})
	}
	term := max(n.Reg.Promised.Term(), n.candidate.Ballot.Term())
	if by := n.candidate.Outbid; by.Generation() == n.Reg.Promised.Generation() {
		term = max(term, by.Term())
	}
	refused := n.candidate.Refusals
	silent := n.candidate.Silent
	if n.Reg.HeartbeatAt > n.candidate.StartedAt { // There has been a leader since the last campaign.
		refused = 0
		silent = rules.Bitmap{}
	}
	n.candidate = election.Candidate{
		Ballot:       rules.NewBallot(n.Reg.Promised.Generation(), term+1+min(refused, election.MaxTermSkip), n.Reg.Slot),
		Prior:        prior,
		Reason:       why,
		Accused:      n.accusedBy(prior),
		StartedAt:    n.Now,
		Asked:        rules.Voters(n.Cfg.Level, n.Reg.Accepted.New.Or(n.Reg.Accepted.Old).Or(n.Reg.Committed.Members)),
		Silent:       silent,
		ReportedLoss: n.candidate.HasLostQuorum(&n.Reg),
		Outbid:       n.candidate.Outbid,
		Refusals:     refused,
		Roster:       roster,
		RecoverUntil: n.candidate.RecoverUntil,
		Observed:     n.Follower,
	}
	n.Role = member.Candidate
	n.candidate.HoldCountingRoster(n.State)
	n.Operate(rules.Operation{
		Kind: rules.OperationAsk, Ballot: n.candidate.Ballot, Preparing: 1, WindowNS: uint64(n.Reg.Rounds) * uint64(n.Reg.Interval()),
	})
	n.candidate.SendPrepares(n.State, n.candidate.Asked)
}

// discoversRemoval reports whether a reply to this candidate shows a decided view that is newer than its own and omits
// this node.
func (n *Node) discoversRemoval() bool {
	for s := range n.candidate.Asked.All() {
		m := &n.Tally.Members[s]
		if n.Tally.Heard[s].ReplyAt == 0 { // The entry is left over from an earlier ballot.
			continue
		}
		own, other := &n.Reg.Accepted, &m.Accepted
		later := other.Ballot.Generation() > own.Ballot.Generation() || other.Ballot.Generation() == own.Ballot.Generation() && other.Seq > own.Seq
		if m.Committed >= other.Seq && later && other.New.Has(s) && !other.New.Has(n.Reg.Slot) {
			return true
		}
	}
	return false
}

// becomeLeader makes the candidate the leader, continuing from a, the highest accepted proposal. The argument decided
// is set if a is known to be decided. The candidate stands down instead if it lacks the roster, or if a omits this node
// and one of its members can lead.
func (n *Node) becomeLeader(a rules.Proposal, decided bool) {
	r := n.RosterWithHash(a.Roster)
	if r == nil && decided {
		r = n.RosterFor(&rules.Commit{Ballot: a.Ballot, Seq: a.Seq, Digest: a.Digest, Roster: a.Roster, Members: a.New})
	}
	if r == nil {
		n.Joiner.FetchRoster(n.State, a.Roster)
		n.StandDown()
		return
	}
	a.Roster = r.Version()
	if !a.New.Has(n.Reg.Slot) && (decided || !election.Acceptors(n.State, &a, n.Tally.Promises).Empty()) {
		n.StandDown()
		return
	}
	c := n.candidate
	n.Role = member.Leader
	n.Follower = election.Follower{}
	n.ResetLeader(leader.Term{Ballot: c.Ballot, ElectedAt: n.Now, View: a, Decided: decided, Roster: r})
	n.Emit(protocol.Event{Kind: protocol.EventElected, To: a.Seq, Ballot: c.Ballot, Leader: n.Cfg.Self.Name, Rounds: c.Prepares, Why: c.Reason})
	n.Leader.Succeed(n.State, &c)
	n.admitStoredClaims()
	if n.Reg.Rosters[0] != r.Version() {
		n.HoldRoster(r)
	}
	n.Leader.ProposeRemovals(n.State)
}

// StandDown abandons the campaign, and leaves other nodes time for theirs.
func (n *Node) StandDown() {
	n.Role = member.Follower
	n.stopTally()
	// Candidates without a quorum outbid each other. They slow down, because they would otherwise use up the terms.
	futile := min(max(n.Now.Since(max(n.Reg.HeartbeatAt, n.Since))-n.Reg.LostAfter(), 0), protocol.PromptRetryInterval)
	n.Follower = election.Follower{CampaignAt: n.Now.Add(time.Duration(2+n.Rank())*n.Reg.Interval() + futile)}
	// The node must keep asking whether it is still a member.
	n.WakeAt(min(n.Follower.CampaignAt, n.Now.Add(protocol.PromptRetryInterval)))
}
