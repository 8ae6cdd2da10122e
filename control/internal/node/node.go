package node

import (
	"rollcall/control/internal/bootstrap"
	"rollcall/control/internal/consensus"
	"rollcall/control/internal/join"
	"rollcall/control/internal/leader"
	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/quarantine"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
	"rollcall/view"
)

// Node is one participant in one group. It decides what to do, and its driver does it. The exported fields are for
// tests. Package hierarchy sees only a Handle. The parts of a node point to each other, so a Node must not be
// copied. The model checker copies it nonetheless, and lists these pointers in tests/explore/snapshot.go.
type Node struct {
	*member.State
	handOverAt rules.Time // a leaving leader stays until then, so that others who leave can say so
	stays      uint32     // the instance in which it was told to join: that this one is over sends it away no more
	started    bool
	wake       rules.Wake // of the step in progress
	current    *view.View // installed; nil before the first

	Joiner     join.Joiner
	Follower   consensus.Follower
	foreign    foreignHeartbeats
	candidate  consensus.Candidate
	Leader     leader.Leader
	scheduler  placement.Scheduler
	Founder    bootstrap.Founder
	Departures quarantine.Tracker
	given      placement.LocalRequests // about virtual clusters, on this host
	told       toldWritten             // what this founder last reported to the leader about its record
	rails      *railWatch              // nil: never more than one
	claims     []protocol.PendingJoin  // above level 0, of a voter: requests for groups' slots while it did not lead
}

// New returns a node that belongs to no group yet, or, when its register says otherwise at
// the first Step, goes on where an earlier daemon stopped.
func New(c protocol.Config) *Node { return newNode(member.NewSettings(c)) }

func newNode(c member.Settings) *Node {
	n := &Node{State: member.New(c)}
	n.ResetLeader(consensus.Proposer{})
	n.Departures.Restore(c.Departures)
	return n
}

// Step takes what happened and says what to do.
func (n *Node) Step(now rules.Time, in protocol.Input) protocol.Output {
	n.Now, n.Reg, n.Tally, n.Upper, n.wake = now, *in.Register, in.Tally, in.Upper, in.Wake
	n.Out, n.Record.Saving = protocol.Output{}, in.Unsaved
	n.NextStepAt = now.Add(protocol.MaxStepInterval)
	n.Follower.NoteProbesSent(in.Sent)
	n.candidate.Observed.NoteProbesSent(in.Sent)
	n.candidate.Outbid = max(n.candidate.Outbid, in.Tally.Outbid)
	if !n.started {
		n.started, n.Since = true, now
	}
	if n.Children != nil && n.Reg.Instance != 0 {
		n.Children.EnterInstance(n.Reg.Instance)
	}
	n.settleRole()
	if in.Order != protocol.OrderNone {
		n.order(in)
	}
	if in.Virtual != nil {
		n.orderVirtual(*in.Virtual)
	}
	if in.Message != nil {
		n.receive(in.Message)
	}
	if m := n.Joiner.DeferredRoster; m != nil && !n.Record.IsUnsaved() {
		n.Joiner.DeferredRoster = nil
		n.HandleRoster(m)
	}
	if m := n.Founder.DeferredProposal; m != nil {
		n.Founder.DeferredProposal = nil
		n.HandleBootstrapProposal(m)
	}
	n.pursueOrders()
	switch n.Role {
	case member.Absent:
		n.absent()
	case member.Follower:
		n.follow()
	case member.Candidate:
		n.campaign()
	case member.Leader:
		n.leadGroup()
	}
	n.Leader.UpdateHeartbeats(n.State)
	n.watchRails()
	n.install()
	n.tellWritten()
	n.tellOutcomes()
	n.Tally, n.Upper = nil, nil
	return n.Out
}

// Deadline is when to call Step next if nothing happens before.
func (n *Node) Deadline() rules.Time { return n.NextStepAt }

// Watch names the slots whose tally Step wants to see; empty while the node asks nothing.
func (n *Node) Watch() rules.Bitmap {
	switch {
	case n.Role == member.Leader:
		return n.Leader.Proposer.InView().Or(n.Leader.Admitter.Joiners())
	case n.Role == member.Candidate:
		return n.candidate.Asked
	case n.Follower.Active:
		return n.Follower.Probed
	}
	return rules.Bitmap{}
}

func (n *Node) order(in protocol.Input) {
	switch in.Order {
	case protocol.OrderLeave:
		if n.Leaving && n.Role == member.Leader { // the host says so in each step, and others who leave are to say so first
			break
		}
		n.handOverAt = n.Now
		n.leave()
	case protocol.OrderJoin:
		n.Leaving, n.stays = false, n.Reg.Instance
		if n.Role == member.Left {
			n.Role = member.Absent
			n.becomeAbsent()
		}
	case protocol.OrderShutdown:
		n.shutdown()
	case protocol.OrderReadmit:
		n.readmit(in.Name)
	case protocol.OrderRecover:
		n.recover()
	case protocol.OrderResign:
		n.resign()
	case protocol.OrderAbandon:
		n.Founder.Abandoned = max(n.Founder.Abandoned, in.Abandon)
		n.Record.DropVotes(func(v *record.FoundVote) bool { return v.Instance <= in.Abandon })
	}
}

// settleRole brings the role in line with what the register became since the last step.
func (n *Node) settleRole() {
	switch n.Reg.State {
	case rules.RegisterVacant:
		if n.Role != member.Left && n.Role != member.Absent {
			n.becomeAbsent()
		}
	case rules.RegisterOut:
		if n.Role == member.Absent {
			n.Role = member.Follower
		}
		n.Record.NoteDecided(n.Reg.Committed.Seq, n.Reg.Committed.Members, n.rosterFor(&n.Reg.Committed))
		n.removed("the group's view no longer names this node")
	default:
		if n.Role == member.Absent {
			n.adopt()
		}
		if n.wake&rules.WakeInstance != 0 {
			n.removed("a later instance of the cluster was heard")
		}
	}
}

// adopt goes on with the register that an earlier daemon of this node left behind. If that
// daemon led, nobody else has to be disturbed: it asks itself for a hand-over.
func (n *Node) adopt() {
	if n.Cfg.IsFounder() && n.Record.Closed && n.Record.Instance == n.Reg.Instance {
		n.vacate() // as the daemon before was about to, when its record was on disk
		return
	}
	n.Role = member.Follower
	n.Since = n.Now
	own := n.Reg.BeatBallot != 0 && n.Reg.Leader() == n.Reg.Slot && n.Reg.Promised == n.Reg.BeatBallot
	if own && n.Reg.State == rules.RegisterMember && n.acceptedRoster() != nil {
		n.stand(n.Reg.Promised, "its daemon was started anew")
	}
}

// absent asks to be let in. A founder founds the cluster when nobody is there.
func (n *Node) absent() {
	if n.Reg.Incarnation == 0 { // the plane has yet to draw one
		n.WakeAt(n.Now)
		return
	}
	if n.Joiner.ShouldAsk(n.State) {
		n.Joiner.Ask(n.State, false)
	}
	n.tryFounding()
}

func (n *Node) stopAsking() {
	if n.Place.Votes() {
		n.Command(rules.Command{Kind: rules.CommandAsk})
	}
}

// ResetLeader discards the state of the previous term as leader and starts a new one from p. A node that stops leading
// passes the zero proposer.
func (n *Node) ResetLeader(p consensus.Proposer) {
	n.Leader.Reset(p, &n.scheduler, &n.Departures)
	n.scheduler = placement.NewScheduler(&n.Leader.Proposer, &n.given)
}
