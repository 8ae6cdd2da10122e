package node

import (
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// A closed instance lets the founders bootstrap the next one without its voters, so it must really have ended (G3). A
// partition can hide a shutdown from a quorum, which then continues. Each node therefore passes the shutdown on to the
// founders, and a founder closes the instance only when a quorum of its voters has done so. The exceptions are a
// shutdown that an operator has forced, and the departure of the last voter.

// closing counts the acknowledgments of a shutdown. They apply only to the view that the record had when this node
// left.
type closing struct {
	lifetime record.Lifetime
	epoch    uint64
	decided  uint64 // decided is the last epoch that the register knew to be decided.
	names    []string
}

func everyone(string) bool { return true }

// shutdown passes the shutdown on to the selected nodes of the newest roster, and leaves the instance.
func (n *Node) shutdown(forced bool, notify func(name string) bool) {
	if n.Reg.State == rules.RegisterVacant {
		return
	}
	m := protocol.Message{Kind: protocol.MessageShutdown, Instance: n.Reg.Instance}
	if forced {
		m.Version = protocol.Forced
	}
	for _, e := range n.NewestRoster().Entries {
		if notify(e.Name) {
			n.SendMessage(e.RPC, m)
		}
	}
	decided := n.Reg.Committed.Seq
	n.leaveInstance(forced)
	n.closing = closing{lifetime: record.Current(&n.Record.InstanceRecord), epoch: n.Record.Epoch, decided: decided}
	n.countShutdown(m.Instance, n.Cfg.Self.Name)
}

// HandleShutdown leaves an instance that an operator has ended, and counts the sender's acknowledgment.
func (n *Node) HandleShutdown(m *protocol.Message) {
	if m.Instance == n.Reg.Instance {
		n.shutdown(m.Version == protocol.Forced, n.Cfg.IsClusterFounder)
	}
	if n.NewestRoster().Held(&m.From) != nil {
		n.countShutdown(m.Instance, m.From.Name)
	}
}

// countShutdown notes that the named node has left an instance, and closes that instance if no quorum can remain.
func (n *Node) countShutdown(instance uint32, name string) {
	c, r := &n.closing, &n.Record
	if c.lifetime != record.NewLifetime(instance, r.Generation) || c.epoch != r.Epoch || r.Closed || slices.Contains(c.names, name) {
		return
	}
	c.names = append(c.names, name)
	mayContinue := func(v record.BootstrapVote) bool {
		return !record.IsQuorum(&v, func(name string) bool { return slices.Contains(c.names, name) })
	}
	if r.Closed = !slices.ContainsFunc(record.PossiblyRunning(&r.InstanceRecord, 0), mayContinue); r.Closed {
		r.ClosedAt = c.decided
		r.Write()
	}
}

// leaveInstance leaves an instance that ends. If closed is set, the node records that it has ended.
func (n *Node) leaveInstance(closed bool) {
	if n.Reg.Instance == n.rejoinInstance {
		n.handleRemoval("the instance was shut down, and an operator has asked this node to rejoin")
		return
	}
	if closed && n.HasFounders() {
		n.Record.Learn(&record.InstanceRecord{Instance: n.Reg.Instance}) // The node may never have learned the voters.
		if n.Record.Instance == n.Reg.Instance {
			n.Record.Closed, n.Record.ClosedAt = true, n.Reg.Committed.Seq
		}
		n.Record.Write()
	}
	n.Leaving = true
	n.vacate()
}
