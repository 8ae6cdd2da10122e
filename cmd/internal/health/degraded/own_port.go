package degraded

import (
	"slices"
	"time"

	"rollcall/view"
)

// A leader that accepts no TCP connection misses the changes of the top level, which can cost its group the valid view.
// A finding does not restore that view, so the leader then transfers its leadership. The evidence is a peer's answer
// that it cannot connect back, while no other connection arrives. Silence alone proves nothing, because a healthy peer
// need not probe. The answer alone proves nothing either, because the fault may be the peer's.

// ownPort is what a node knows about the connections to its own daemon. Each new connection resets it.
type ownPort struct {
	accepted    uint64 // accepted is the last value of Input.Accepted.
	silent      int    // silent is the number of screens since the last connection, or since another node led.
	isUnreached bool   // isUnreached is true if this node has begun to step down since the last connection.
	stepsDown   bool   // stepsDown is true from then until another node leads.
}

// StepsDown reports whether this node should rank itself last for leadership, because no connection reaches it. Other
// nodes may still prefer this node, so it steps down only once, and keeps a leadership that returns.
func (m *Machine) StepsDown() bool { return m.port.stepsDown }

// noteInbound records the evidence about incoming connections.
func (m *Machine) noteInbound(in *Input) {
	switch p := &m.port; {
	case in.Accepted != p.accepted:
		m.out.Changed = m.out.Changed || p.stepsDown
		*p = ownPort{accepted: in.Accepted}
	case in.AnotherLeads:
		m.out.Changed = m.out.Changed || p.stepsDown
		p.silent, p.stepsDown = 0, false
	case in.LeadsUnreached && !p.isUnreached && m.config.Rails > 0 && time.Duration(p.silent-connectEvery)*ScreenInterval > m.grace():
		p.isUnreached, p.stepsDown, m.out.Changed = true, true, true
	}
}

// checkOwnPort runs with each screen. An unreached node sends a hello, so that the answer reveals a repair.
func (m *Machine) checkOwnPort() {
	m.port.silent++
	if m.port.isUnreached && m.roster.own != nil {
		if to, ok := m.pick(m.roster.own.Members, func(p view.Identity) bool { return !slices.Contains(m.stale, p.Slot) }); ok {
			m.send(to, m.newMessage(Message{Kind: kindHello}))
		}
	}
}
