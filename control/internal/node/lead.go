package node

import (
	"fmt"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// leadGroup is the step of a leader. It evaluates the rounds so far, and decides what the next heartbeats contain. The
// tally runs the rounds themselves (rules.Tally.Beat).
func (n *Node) leadGroup() {
	l, t := &n.Leader, n.Tally
	switch {
	case n.Reg.Promised > l.Proposer.Ballot:
		n.stepDown("this node promised a higher ballot to another candidate")
		return
	case t.Ballot == l.Proposer.Ballot && t.Away != 0:
		n.stepDown("its daemon did not respond in time, so its kernel asked other nodes to lead")
		return
	// The node became the leader in this step, so the tally is not up to date yet.
	case l.Proposer.HeartbeatChanged:
		return
	case t.Ballot != l.Proposer.Ballot || t.Preparing != 0 || t.Seq != l.Proposer.View.Seq:
		l.Proposer.WithdrawProposal(n.State)
		if t.Ballot != l.Proposer.Ballot || t.Preparing != 0 {
			l.ProposeRemovals(n.State)
			return
		}
	}
	l.Proposer.RemovedAsSilent, l.Proposer.RemovedAsStale = rules.Bitmap{}, rules.Bitmap{}
	if accepted := n.acceptors(&l.Proposer.View, t.Votes); !l.Proposer.View.New.Has(n.Reg.Slot) && !accepted.Empty() {
		n.transferLeadership(accepted, "the next view does not include this node")
		return
	}
	if t.Outbid > l.Proposer.Ballot && n.handleHigherBallot() {
		return
	}
	if !l.Proposer.Decided && t.Quorate != 0 && t.Seq == l.Proposer.View.Seq {
		l.Proposer.Decide(n.State)
		l.Admitter.Finish()
		n.scheduler.ConfirmDecided(n.State)
	}
	n.scheduler.TrackAbsences(n.State)
	if sweep := l.DetectFailures(n.State); !n.checkQuorum(&sweep) {
		return
	}
	if n.Leaving && l.Proposer.Decided && !n.Now.Before(n.transferAt) {
		n.leave()
		if n.Role != member.Leader {
			return
		}
	}
	if successors := l.Proposer.OtherVoters(n.State).Minus(t.Doubtful).Minus(l.Failures.Suspects); l.IsOwnLinkFailing(n.State) && !successors.Empty() {
		n.BlamedOwnLinkAt = n.Now
		n.transferLeadership(successors, "a majority of the members does not answer this node directly")
		return
	}
	if l.ShouldYield(n.State) {
		n.YieldedAt = n.Now
		n.transferLeadership(l.Preferred, "that node is preferred as the leader")
		return
	}
	if t.Beating == 0 {
		l.Proposer.HeartbeatChanged, l.Proposer.SendNow = true, true
	}
	l.Proposer.HeartbeatChanged = l.Proposer.HeartbeatChanged || l.Proposer.SigningKey(n.State) != t.Key || l.Proposer.DaemonTimeout(n.State) != t.Patience
	l.Proposer.ForwardEpoch(n.State)
	l.ProposeRemovals(n.State)
	l.Admitter.Advance(n.State)
	l.Proposer.ProposeChildStates(n.State)
	l.Proposer.Announce(n.State)
	if !l.IsIdle(n.State) {
		n.WakeAt(n.Leader.Proposer.NextRoundEnd(n.State))
	}
}

// handleHigherBallot reacts to a member that has promised a higher ballot, and reports whether the step must end. If a
// joint quorum still follows this leader, the member is only a straggler. The leader then gets a higher ballot by
// transferring leadership to itself. Otherwise another leader is being elected, and this one steps down.
func (n *Node) handleHigherBallot() bool {
	l, t := &n.Leader, n.Tally
	following, strayed := rules.Bitmap{}, false
	for s := l.Proposer.View.New.First(); s < rules.Slots; s = l.Proposer.View.New.Next(s + 1) {
		h := &t.Heard[s]
		if h.Aligned(h.Answered, t.Round)&1 != 0 && h.Strayed == 0 {
			following.Set(s)
		}
		strayed = strayed || h.Strayed != 0
	}
	if !strayed {
		return false
	}
	if !n.IsQuorum(following, l.Proposer.View.New) || !n.IsQuorum(following, l.Proposer.View.Old) {
		if n.Now.Since(t.SentTime(t.Round)) < rules.MissedAfter(n.Cfg.Interval) {
			return false // The replies to the last heartbeat may still be in flight.
		}
		n.stepDown(fmt.Sprintf("other members promised ballot %s", t.Outbid))
		return true
	}
	n.startCampaign(l.Proposer.Ballot, "some members promised a higher ballot, but a quorum still follows this node")
	return true
}

// checkQuorum makes the leader step down if no quorum has answered for k rounds, so that a node that can reach a quorum
// is elected. It reports whether the node still leads.
func (n *Node) checkQuorum(s *rules.Sweep) bool {
	l := &n.Leader
	// The members of a first view must still set up their registers, so they get AdmissionTimeout.
	if l.Proposer.View.Seq == l.Proposer.FirstSeq && !l.Proposer.Decided && n.Now.Since(n.Since) > protocol.AdmissionTimeout {
		n.handleRemoval("the members of its first view did not answer in time")
		return false
	}
	if !s.Lost {
		return true
	}
	if l.Proposer.Decided && !n.IsQuorum(l.Proposer.View.New, l.Proposer.View.Old) {
		// So many members have left gracefully that the rest is no quorum of the anchor. No other node can have a
		// quorum either until the founders have recorded the new view.
		return true
	}
	n.Emit(protocol.Event{
		Kind: protocol.EventLost, Ballot: l.Proposer.Ballot,
		Why: fmt.Sprintf("no quorum answered for %d rounds", n.Tally.WithoutQuorum(s)),
	})
	n.stepDown("no quorum answers")
	return false
}

// transferLeadership stops the heartbeats and asks the first responsive successor among the given members to campaign.
// If none is responsive, it asks the first of them all.
func (n *Node) transferLeadership(others rules.Bitmap, why string) {
	to := n.Leader.Proposer.Responsive(n.State, others)
	if to.Empty() {
		to = others
	}
	n.stepDown(fmt.Sprintf("transferred leadership to %s: %s", n.NameOf(n.Leader.Proposer.AskToLead(n.State, to)), why))
}

// offerLeadership asks a responsive member to take over, because this leader's daemon is about to stop. The kernel
// would keep sending heartbeats without the daemon, but joining nodes would have to wait until it resigns.
//
// Unlike in transferLeadership, the heartbeats continue until the register promises the successor's ballot. The group
// therefore keeps its leader if the successor's daemon is stopping too, as all daemons do in an upgrade. A leader that
// was just elected makes no offer, because leases would expire if the leadership moved again before they are extended.
func (n *Node) offerLeadership() {
	if n.Role != member.Leader || n.Now.Since(n.Leader.Proposer.ElectedAt) < n.Reg.Calm() {
		return
	}
	if responsive := n.Leader.Proposer.Responsive(n.State, n.Leader.Proposer.OtherVoters(n.State).Minus(n.Tally.Doubtful).Minus(n.Leader.Failures.Suspects)); !responsive.Empty() {
		n.Leader.Proposer.AskToLead(n.State, responsive)
	}
}

// stepDown turns the leader into a follower. The node keeps its register.
func (n *Node) stepDown(why string) {
	n.Emit(protocol.Event{Kind: protocol.EventDeposed, Ballot: n.Leader.Proposer.Ballot, Why: why})
	n.ResetLeader(consensus.Proposer{})
	n.Role = member.Follower
	n.stopTally()
	n.Follower = consensus.Follower{}
	if n.Reg.BeatAt != 0 {
		n.WakeAt(n.Reg.BeatAt.Add(n.Reg.Calm()))
	}
}
