package node

import (
	"rollcall/control/internal/consensus"
	"rollcall/control/internal/join"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// removed gives the register up; what was learnt with it is worthless to the group.
func (n *Node) removed(why string) {
	if n.Role == member.Absent || n.Role == member.Left {
		return
	}
	n.Emit(protocol.Event{Kind: protocol.EventRemoved, From: n.Reg.Committed.Seq, Why: why})
	n.vacate()
}

func (n *Node) vacate() {
	n.stopAsking()
	n.Out.RecordFirst = true // it should know the last members when it comes back
	n.Command(rules.Command{Kind: rules.CommandVacate})
	n.becomeAbsent()
}

func (n *Node) becomeAbsent() {
	n.ResetLeader(consensus.Proposer{})
	n.candidate, n.Follower = consensus.Candidate{}, consensus.Follower{}
	n.current, n.claims = nil, nil
	if n.Children != nil {
		n.Children.Reset()
	}
	n.Since, n.Joiner = n.Now, join.Joiner{Hints: n.Joiner.Hints, Invited: n.Joiner.Invited}
	n.Founder.MemberHeardAt = n.Now
	n.Role = member.Absent
	if n.Leaving {
		n.Role, n.Leaving = member.Left, false
		n.Founder.WithdrawProposal(n.ForBootstrap())
		n.Emit(protocol.Event{Kind: protocol.EventLeft})
	}
	n.WakeAt(n.Now)
}

// leave is the operator's order to go: members say goodbye, a leader hands over first, and
// the last member ends the group.
func (n *Node) leave() {
	switch {
	case n.Role == member.Absent:
		n.Role = member.Left
		n.Founder.WithdrawProposal(n.ForBootstrap())
		n.Emit(protocol.Event{Kind: protocol.EventLeft})
		return
	case n.Role == member.Left:
		return
	}
	n.Leaving = true
	if n.Role != member.Leader {
		return
	}
	l := &n.Leader
	others := rules.Voters(n.Cfg.Level, l.Proposer.View.New)
	others.Clear(n.Reg.Slot)
	switch {
	case others.Empty() && n.Tally.Round < l.Proposer.NotifyUntil && !l.Proposer.RecentlyRemoved.Empty():
		// nobody else is left to tell those that they are out
		return
	case others.Empty() && n.othersBelow():
		return // until one of them has a seat
	case others.Empty():
		n.leaveClosed(n.Reg.Instance)
		return
	}
	if stay := others.Minus(l.Failures.Leaving); !stay.Empty() { // else those go first
		n.handOver(stay, "it leaves")
	}
}

// othersBelow reports whether groups below have other members than this leader.
func (n *Node) othersBelow() bool {
	if n.Children == nil {
		return false
	}
	groups := n.Leader.Proposer.View.New
	for s := groups.First(); s < rules.FirstSeat; s = groups.Next(s + 1) {
		if g := n.Children.At(s); g != nil {
			for m := range g.All() {
				if m.Name != n.Cfg.Self.Name {
					return true
				}
			}
		}
	}
	return false
}

// shutdown ends the instance on every node this one knows.
func (n *Node) shutdown() {
	if n.Reg.State == rules.RegisterVacant || len(n.Rosters) == 0 {
		return
	}
	for i := range n.Rosters[0].Seats {
		n.SendMessage(n.Rosters[0].Seats[i].RPC, protocol.Message{Kind: protocol.MessageShutdown, Instance: n.Reg.Instance})
	}
	n.leaveClosed(n.Reg.Instance)
}

// leaveClosed leaves an instance that is over.
func (n *Node) leaveClosed(instance uint32) {
	if instance != n.Reg.Instance || n.Reg.State == rules.RegisterVacant {
		return
	}
	if instance == n.stays {
		n.removed("the instance was ended, and this node was told to join again")
		return
	}
	if len(n.Cfg.Founders) > 0 {
		if n.Record.Instance != instance { // it never heard who votes there
			n.Record.Instance, n.Record.Epoch, n.Record.Voters, n.Record.Joiners = instance, 0, nil, nil
		}
		n.Record.Closed = true
		n.Record.Write()
	}
	n.Leaving = true
	n.vacate()
}
