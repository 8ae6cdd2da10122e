package leader

import (
	"cmp"
	"fmt"
	"time"

	"rollcall/control/internal/election"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// Ending says whether and why a term must end. The zero value means that the node continues to lead.
type Ending struct {
	Next Next
	Why  string
}

// Next is what a node does after its term.
type Next uint8

// The values of Next.
const (
	Continue Next = iota
	StepDown      // the node becomes a follower
	Campaign      // the node transfers leadership to itself, to get a higher ballot
	Close         // the node is the last voter, and closes the instance
)

// Step evaluates the rounds so far, and decides what the next heartbeats contain. The tally runs the rounds themselves
// (rules.Tally.Heartbeat).
func (l *Leader) Step(n *member.State) Ending {
	p, t := &l.proposer, n.Tally
	switch {
	case n.Reg.Promised > p.ballot:
		return Ending{StepDown, cmp.Or(l.offered, "this node promised a higher ballot to another candidate")}
	case t.Ballot == p.ballot && t.Away != 0:
		return Ending{StepDown, "its daemon did not respond in time, so its kernel asked other nodes to lead"}
	// The node became the leader in this step, so the tally is not up to date yet.
	case p.heartbeatChanged:
		return Ending{}
	case t.Ballot != p.ballot || t.Preparing != 0:
		p.withdrawProposal(n)
		l.ProposeRemovals(n)
		return Ending{}
	case t.Seq != p.view.Seq:
		p.withdrawProposal(n)
	}
	p.removedAsSilent, p.removedAsStale = rules.Bitmap{}, rules.Bitmap{}
	for _, stage := range [...]func(*Leader, *member.State) Ending{(*Leader).checkBallot, (*Leader).countVotes, (*Leader).considerTransfer} {
		if e := stage(l, n); e.Next != Continue {
			return e
		}
	}
	l.proposeChanges(n)
	return Ending{}
}

// checkBallot ends the term if the view omits this node and one of its voters can lead, or if a member has promised a
// higher ballot. If a joint quorum still follows this leader, that member is only a straggler, and the leader gets a
// higher ballot. Otherwise another leader is being elected. A member that has promised a later generation is only
// absent from the quorum (see election.Candidate.NoteOutbid).
func (l *Leader) checkBallot(n *member.State) Ending {
	p, t := &l.proposer, n.Tally
	if accepted := election.Acceptors(n, &p.view, t.Votes); !p.view.New.Has(n.Reg.Slot) && !accepted.Empty() {
		return l.transfer(n, accepted, "the next view does not include this node")
	}
	following, strayed := rules.Bitmap{}, false
	for s := range p.view.New.All() {
		h := &t.Heard[s]
		if h.Aligned(h.Answered, t.Round)&1 != 0 && h.Strayed == 0 {
			following.Set(s)
		}
		strayed = strayed || h.Strayed != 0 && t.Members[s].Promised.Generation() == p.ballot.Generation()
	}
	switch {
	case !strayed:
		return Ending{}
	case n.IsQuorum(following, p.view.New) && n.IsQuorum(following, p.view.Old):
		return Ending{Campaign, "some members promised a higher ballot, but a quorum still follows this node"}
	case n.Now.Since(t.SentTime(t.Round)) < rules.MissedAfter(n.Cfg.Interval):
		return Ending{} // The replies to the last heartbeat may still be in flight.
	}
	return Ending{StepDown, cmp.Or(l.offered, fmt.Sprintf("other members promised ballot %s", t.Outbid))}
}

// countVotes decides the proposal if it has its quorum, and judges the members. It ends the term if no quorum has
// answered for k rounds, so that a node that can reach a quorum is elected.
func (l *Leader) countVotes(n *member.State) Ending {
	p, t := &l.proposer, n.Tally
	if !p.decided && t.Quorate != 0 && t.Seq == p.view.Seq {
		p.decide(n)
		l.admitter.finish()
		l.scheduler.ConfirmDecided(n)
	}
	l.scheduler.TrackAbsences(n)
	sweep := l.detectFailures(n)
	switch {
	// The members of a first view must still set up their registers, and founders may have to write first. Their time
	// counts in rounds, because this node's own write came before the first of them.
	case p.view.Seq == p.firstSeq && !p.decided && time.Duration(t.Round)*n.Cfg.Interval > max(protocol.AdmissionTimeout, n.Cfg.FoundWait):
		return Ending{StepDown, "the members of its first view did not answer in time"}
	// If so many members have left gracefully that the rest is no quorum of the anchor, no other node can have a quorum
	// either until the founders have recorded the new view. If they will not, only a restart helps.
	case !sweep.Lost, p.decided && !n.IsQuorum(p.view.New, p.view.Old) && !n.LacksHeads(&p.view):
		return Ending{}
	}
	n.Emit(protocol.Event{
		Kind: protocol.EventLost, Ballot: p.ballot, Why: fmt.Sprintf("no quorum answered for %d rounds", t.WithoutQuorum(&sweep)),
	})
	return Ending{StepDown, "no quorum answers"}
}

// proposeChanges proposes the next view if there is a reason for one. Removals come first.
func (l *Leader) proposeChanges(n *member.State) {
	p, t := &l.proposer, n.Tally
	if t.Heartbeating == 0 {
		p.heartbeatChanged, p.sendNow = true, true
	}
	p.heartbeatChanged = p.heartbeatChanged || p.signingKey(n) != t.Key || p.daemonTimeout(n) != t.Patience ||
		p.announcedRounds(n) != t.Rounds
	p.forwardEpoch(n)
	l.ProposeRemovals(n)
	l.admitter.advance(n)
	p.ProposeChildStates(n)
	p.announce(n)
	if !l.isIdle(n) {
		n.WakeAt(p.NextRoundEnd(n))
	}
}
