package node

import (
	"rollcall/control/internal/election"
	"rollcall/control/internal/join"
	"rollcall/control/internal/leader"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// handleRemoval reports that the node is no longer a member, and gives up its register, whose votes no longer count.
func (n *Node) handleRemoval(why string) {
	if n.IsOutside() {
		return
	}
	n.Emit(protocol.Event{Kind: protocol.EventRemoved, From: n.Reg.Committed.Seq, Why: why})
	n.vacate()
}

// vacate clears the register. The node can then rejoin only as a new incarnation.
func (n *Node) vacate() {
	n.stopTally()
	n.Out.RecordFirst = true // The node must know the last voters when it returns.
	n.Founder.NoteMember(n.ForBootstrap(), n.Reg.Instance)
	n.Operate(rules.Operation{Kind: rules.OperationVacate})
	n.becomeAbsent()
}

// becomeAbsent discards all state that belongs to the node's membership. The node then asks to join again, unless it
// was leaving.
func (n *Node) becomeAbsent() {
	n.ResetLeader(leader.Term{})
	n.candidate, n.Follower = election.Candidate{}, election.Follower{}
	n.current, n.claims = nil, nil
	n.rails.forgetRounds()
	if n.Children != nil {
		n.Children.Reset()
	}
	n.Since, n.Joiner = n.Now, join.Joiner{Hints: n.Joiner.Hints, Invited: n.Joiner.Invited}
	n.Role = member.Absent
	if n.Leaving {
		n.Leaving = false
		n.becomeLeft()
	}
	n.WakeAt(n.Now)
}

// leave makes the node leave its group gracefully. A follower announces its departure, a leader transfers leadership
// first, and the last voter closes the instance. A head node whose departure costs the quorum just gives up its seat,
// because no view without it could continue.
func (n *Node) leave() {
	if n.IsNeededForQuorum() {
		n.Leaving = true
		n.vacate()
		return
	}
	switch n.Role {
	case member.Absent:
		n.becomeLeft()
	case member.Follower, member.Candidate:
		n.Leaving = true
	case member.Leader:
		n.Leaving = true
		n.endTerm(n.Leader.LeaveNow(n.State))
	}
}

// becomeLeft completes the departure of a node that holds no register.
func (n *Node) becomeLeft() {
	n.Role = member.Left
	n.Founder.WithdrawProposal(n.ForBootstrap())
	n.Emit(protocol.Event{Kind: protocol.EventLeft})
}
