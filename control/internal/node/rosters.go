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
		// the record of who is no founder ends with its daemon, and without the table nobody knows who runs what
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
		if r == nil { // whoever lacks that of a view long gone goes on by this
			r, _ = n.Leader.Admitter.NewestRoster()
		}
		n.SendMessage(m.From.RPC, n.Leader.Admitter.RosterMessage(n.State, r))
		return
	case r == nil && m.Version == 0:
		r = n.Rosters[0].Roster
	}
	if r != nil {
		n.SendMessage(m.From.RPC, n.WithVoters(protocol.Message{Kind: protocol.MessageRoster, Roster: r}, c.Seq, c.Members, n.Reg.Accepted.New))
	}
}

// rosterFor returns a roster that names the members of c: the view's own, or else any by which it has the same content,
// since a member may vote for a view before its daemon gets the roster. A register that learnt of the decision through
// the next proposal knows neither version nor digest, but every later roster names those members as well.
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

// acceptedRoster returns a roster by which this node can go on from what it accepted, or nil.
func (n *Node) acceptedRoster() *rules.Roster {
	if c := &n.Reg.Committed; c.Seq == n.Reg.Accepted.Seq {
		return n.rosterFor(c)
	}
	return n.RosterWithHash(n.Reg.Accepted.Roster)
}
