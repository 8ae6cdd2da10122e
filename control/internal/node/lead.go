package node

import (
	"rollcall/control/internal/election"
	"rollcall/control/internal/leader"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
)

// leadGroup is the step of a leader. If a node has seen a later epoch than the only head node has proposed, that head
// node has begun this generation from a record that went backward.
func (n *Node) leadGroup() {
	if n.Heard.In(n.Reg.Instance) > n.Leader.Proposal().Seq && n.Record.IsOnlyHead() {
		n.Record.Distrust()
		n.handleRemoval("other nodes have seen later epochs than this head node")
		return
	}
	n.endTerm(n.Leader.Step(n.State))
}

// endTerm changes the node's role as its leader part demands.
func (n *Node) endTerm(e leader.Ending) {
	switch e.Next {
	case leader.StepDown:
		n.stepDown(e.Why)
	case leader.Campaign:
		n.startCampaign(n.Leader.Ballot(), e.Why)
	case leader.Close:
		if n.Cfg.Level == 0 { // No view will ever report that the last member has left.
			n.Out.Left = append(n.Out.Left, protocol.Leaver{Group: n.Cfg.Group, Slot: n.Reg.Slot, Incarnation: n.Reg.Incarnation})
		}
		// If only founders vote, the groups still run and hold leases, for which a restart must wait (G3).
		n.leaveInstance(!leader.OnlyFoundersVote(n.State))
	}
}

// stepDown turns the leader into a follower. The node keeps its register.
func (n *Node) stepDown(why string) {
	n.Emit(protocol.Event{Kind: protocol.EventDeposed, Ballot: n.Leader.Ballot(), Why: why})
	n.ResetLeader(leader.Term{})
	n.Role = member.Follower
	n.stopTally()
	n.Follower = election.Follower{}
	if n.Reg.HeartbeatAt != 0 {
		n.WakeAt(n.Reg.HeartbeatAt.Add(n.Reg.Calm()))
	}
}
