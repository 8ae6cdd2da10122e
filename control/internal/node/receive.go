package node

import (
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
)

// receive passes a message to the handler that the table of kinds names, unless the message is not meant for this node.
func (n *Node) receive(m *protocol.Message) {
	kind, _ := protocol.Describe(m.Kind)
	misaddressed := m.Cluster != n.Cfg.Cluster || m.Level != n.Cfg.Level && !kind.AnyLevel
	if kind.Receive == nil || misaddressed {
		return
	}
	loopback := kind.Loopback >= protocol.LoopbackAccepted || kind.Loopback == protocol.LoopbackAbove && n.Cfg.Level > 0
	if m.From.Name != n.Cfg.Self.Name || loopback {
		n.Record.LearnFounders(protocol.FoundersIn(m))
		kind.Receive(n, m)
	}
}

// HandleJoin answers a node that asks to join.
func (n *Node) HandleJoin(m *protocol.Message) {
	n.Founder.NoteJoinRequest(m)
	n.answerJoinRequest(m)
}

// HandleBootstrapQuery reports this node's state to a founder.
func (n *Node) HandleBootstrapQuery(m *protocol.Message) { n.Founder.ReportState(n.ForBootstrap(), m) }

// HandleReadmit ends the quarantine of a node.
func (n *Node) HandleReadmit(m *protocol.Message) { n.Departures.Readmit(n.State, m.Name) }

// HandleInvite notes that the leader wants this node as a voter. The node then asks that leader for a seat.
func (n *Node) HandleInvite(m *protocol.Message) {
	n.Joiner.Invited = true
	n.Joiner.Hint(n.State, m.From.RPC)
}

// HandleUnheard passes the root's notice on to the leader that it names. That leader offers its role to the member that
// did so, unless the group has a valid lease again.
func (n *Node) HandleUnheard(m *protocol.Message) {
	switch leader := n.Reg.Leader(); {
	case n.Upper == nil || m.Instance != n.Reg.Instance || m.Name != n.NameOf(leader):
	case m.Name != n.Cfg.Self.Name:
		n.VolunteeredAt = n.Now
		n.SendMessage(n.AddressAt(leader), *m)
	case n.Role == member.Leader && !n.Reg.Valid(n.Now):
		n.Leader.OfferLeadershipTo(n.State, &m.From)
	}
}

// HandleVMRequest passes a request about virtual clusters to the scheduler, if this node leads.
func (n *Node) HandleVMRequest(m *protocol.Message) {
	if n.Role == member.Leader && m.Instance == n.Reg.Instance {
		n.Leader.Scheduler().Submit(n.State, m.From, m.Version, m.Epoch, m.Command)
	}
}

// HandleVMOutcome handles the answer to a request that this node forwarded.
func (n *Node) HandleVMOutcome(m *protocol.Message) { n.vms().HandleOutcome(m) }
