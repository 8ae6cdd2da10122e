package node

import (
	"fmt"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// leadGroup judges the rounds so far and orders what beats say from now on. The rounds
// themselves are the tally's (Tally.Beat).
func (n *Node) leadGroup() {
	l, t := &n.Leader, n.Tally
	switch {
	case n.Reg.Promised > l.Proposer.Ballot:
		n.depose("another candidate was promised")
		return
	case t.Ballot == l.Proposer.Ballot && t.Away != 0:
		n.depose("its daemon did not respond in time, so its kernel asked other nodes to lead")
		return
	case l.Proposer.HeartbeatChanged: // elected, or founded, by this very step
		return
	case t.Ballot != l.Proposer.Ballot || t.Preparing != 0 || t.Seq != l.Proposer.View.Seq:
		l.Proposer.WithdrawProposal(n.State)
		if t.Ballot != l.Proposer.Ballot || t.Preparing != 0 {
			l.ProposeRemovals(n.State)
			return
		}
	}
	l.Proposer.RemovedAsSilent, l.Proposer.RemovedAsStale = rules.Bitmap{}, rules.Bitmap{}
	if knowing := n.acceptors(&l.Proposer.View, t.Votes); !l.Proposer.View.New.Has(n.Reg.Slot) && !knowing.Empty() {
		n.handOver(knowing, "the next view is without it")
		return
	}
	if t.Outbid > l.Proposer.Ballot && n.answerOutbid() {
		return
	}
	if !l.Proposer.Decided && t.Quorate != 0 && t.Seq == l.Proposer.View.Seq {
		l.Proposer.Decide(n.State)
		l.Admitter.Finish()
		n.scheduler.ConfirmDecided(n.State)
	}
	n.scheduler.TrackAbsences(n.State)
	if sweep := l.DetectFailures(n.State); !n.keepsQuorum(&sweep) {
		return
	}
	if n.Leaving && l.Proposer.Decided && !n.Now.Before(n.handOverAt) {
		n.leave()
		if n.Role != member.Leader {
			return
		}
	}
	if heirs := l.Proposer.OtherVoters(n.State).Minus(t.Doubtful).Minus(l.Failures.Suspects); l.IsOwnLinkFailing(n.State) && !heirs.Empty() {
		n.BlamedOwnLinkAt = n.Now
		n.handOver(heirs, "most do not answer it directly")
		return
	}
	if l.ShouldYield(n.State) {
		n.YieldedAt = n.Now
		n.handOver(l.Preferred, "it should lead rather")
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

// answerOutbid reacts to somebody who promised a higher ballot. While a quorum is loyal that was
// a straggler, and the leader overtakes it by handing over to itself; otherwise another
// leader is on the way. It reports whether the step ends here.
func (n *Node) answerOutbid() bool {
	l, t := &n.Leader, n.Tally
	loyal, strayed := rules.Bitmap{}, false
	for s := l.Proposer.View.New.First(); s < rules.Slots; s = l.Proposer.View.New.Next(s + 1) {
		h := &t.Heard[s]
		if h.Aligned(h.Answered, t.Round)&1 != 0 && h.Strayed == 0 {
			loyal.Set(s)
		}
		strayed = strayed || h.Strayed != 0
	}
	if !strayed {
		return false
	}
	if !n.IsQuorum(loyal, l.Proposer.View.New) || !n.IsQuorum(loyal, l.Proposer.View.Old) {
		if n.Now.Since(t.SentTime(t.Round)) < rules.MissedAfter(n.Cfg.Interval) {
			return false // its echoes are still on the way
		}
		n.depose(fmt.Sprintf("ballot %s was promised by others", t.Outbid))
		return true
	}
	n.stand(l.Proposer.Ballot, "others promised a higher ballot, and a quorum follows this one")
	return true
}

// keepsQuorum gives the lead up when no quorum answered for k rounds: whoever can be reached by
// one will be elected. It reports whether the node still leads.
func (n *Node) keepsQuorum(s *rules.Sweep) bool {
	l := &n.Leader
	// the first members are still setting up
	if l.Proposer.View.Seq == l.Proposer.FirstSeq && !l.Proposer.Decided && n.Now.Since(n.Since) > protocol.AdmissionTimeout {
		n.removed("the members of its first view did not answer in time")
		return false
	}
	if !s.Lost {
		return true
	}
	if l.Proposer.Decided && !n.IsQuorum(l.Proposer.View.New, l.Proposer.View.Old) {
		// others left: nobody has a quorum until founders wrote that down
		return true
	}
	n.Emit(protocol.Event{
		Kind: protocol.EventLost, Ballot: l.Proposer.Ballot,
		Why: fmt.Sprintf("no quorum answered for %d rounds", n.Tally.WithoutQuorum(s)),
	})
	n.depose("no quorum answers")
	return false
}

// handOver stops beating and asks the first successor that is well to stand for election.
func (n *Node) handOver(others rules.Bitmap, why string) {
	to := n.Leader.Proposer.Responsive(n.State, others)
	if to.Empty() {
		to = others
	}
	n.depose(fmt.Sprintf("handed over to %s: %s", n.NameOf(n.Leader.Proposer.AskToLead(n.State, to)), why))
}

// resign is for a leader whose daemon is about to stop: it asks another member to lead, if one is well. Its kernel
// would beat on, but whoever asks to be let in would wait until that gives the lead up. It does beat on until it
// promises the successor. So the group keeps its leader where the successor's daemon stops as well, as all do in an
// upgrade. And the lead moves only once then: leases would end if it moved on before they are extended.
func (n *Node) resign() {
	if n.Role != member.Leader || n.Now.Since(n.Leader.Proposer.ElectedAt) < n.Reg.Calm() {
		return
	}
	if well := n.Leader.Proposer.Responsive(n.State, n.Leader.Proposer.OtherVoters(n.State).Minus(n.Tally.Doubtful).Minus(n.Leader.Failures.Suspects)); !well.Empty() {
		n.Leader.Proposer.AskToLead(n.State, well)
	}
}

// depose stops leading; the register goes on as a member's.
func (n *Node) depose(why string) {
	n.Emit(protocol.Event{Kind: protocol.EventDeposed, Ballot: n.Leader.Proposer.Ballot, Why: why})
	n.ResetLeader(consensus.Proposer{})
	n.Role = member.Follower
	n.stopAsking()
	n.Follower = consensus.Follower{}
	if n.Reg.BeatAt != 0 {
		n.WakeAt(n.Reg.BeatAt.Add(n.Reg.Calm()))
	}
}
