package node

import (
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// HandleFetch replies with the requested roster. Even a removed node replies, because it may have the last copy:
// members vote without the roster while their daemons are down, and the leader may be gone when the daemons return.
func (n *Node) HandleFetch(m *protocol.Message) {
	if n.Reg.State == rules.RegisterVacant {
		// A node that is not a founder loses its record when its daemon restarts, and then cannot check the instance.
		// It still supplies a roster with a VM table, because the placement of the VMs would otherwise be lost.
		if r := n.RosterWithHash(m.Version); r != nil && (m.Instance == n.Record.Instance || len(r.Virtual) > 0) {
			n.SendMessage(m.From.RPC, protocol.Message{Kind: protocol.MessageRoster, Instance: m.Instance, Roster: r})
		}
		return
	}
	if m.Instance != n.Reg.Instance || len(n.Rosters) == 0 {
		return
	}
	r, c := n.RosterWithHash(m.Version), &n.Reg.Committed
	switch {
	case n.Role == member.Leader:
		if r == nil { // The requested roster is obsolete, and the sender can continue with the newest one.
			r, _ = n.Leader.NewestRoster()
		}
		n.SendMessage(m.From.RPC, n.Leader.RosterMessage(n.State, r))
		return
	case r == nil && m.Version == 0:
		r = n.Rosters[0].Roster
	}
	if r != nil {
		n.SendMessage(m.From.RPC, n.WithVoters(protocol.Message{Kind: protocol.MessageRoster, Roster: r}, c.Seq, c.Members, n.Reg.Accepted.New))
	}
}

// rosterFor returns a roster that names the members of c, or nil. If the node lacks the view's own roster, any roster
// that yields the same digest will do. That case arises because a register can vote for a view before its daemon has
// the roster.
//
// A register that learned of the decision from the next proposal knows neither the roster's hash nor the digest. The
// roster of that proposal is used then, because it names the same members.
func (n *Node) rosterFor(c *rules.Commit) *rules.Roster {
	if c.Roster == 0 {
		return n.RosterWithHash(n.Reg.Accepted.Roster)
	}
	r := n.RosterWithHash(c.Roster)
	for i := 0; r == nil && i < len(n.Rosters) && n.Cfg.Level == 0; i++ {
		if v := n.BuildView(n.Reg.Instance, c.Ballot.Generation(), c.Seq, c.Members, n.Rosters[i].Roster); v != nil && v.Hash() == c.Digest {
			r = n.Rosters[i].Roster
		}
	}
	return r
}

// acceptedRoster returns a roster that names the members of the accepted view, or nil. The node cannot lead without
// one.
func (n *Node) acceptedRoster() *rules.Roster {
	if c := &n.Reg.Committed; c.Seq == n.Reg.Accepted.Seq {
		return n.rosterFor(c)
	}
	return n.RosterWithHash(n.Reg.Accepted.Roster)
}
