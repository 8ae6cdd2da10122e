package hierarchy

import (
	"rollcall/control/internal/node"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// A leader may reach its own group but no other, for example if its host lacks a route. Its members then elect no
// successor, and the root would remove all of them (G11). The root therefore tells a member that it does not hear the
// leader. The member passes the notice on, and the leader offers its role to that member, which has just shown that it
// reaches both.

// reportUnheard sends the notice to one of the members that have answered a TCP probe. It tries another member each
// time, because a member's daemon may be down.
func (p *groupProbe) reportUnheard(h *hostState, n *node.Handle, slot uint16, addresses []probeAddress) {
	p.reports++
	for _, d := range addresses {
		if d.slot == memberAt(p.answered, p.reports) && d.rpc != n.AddressAt(slot) {
			h.sendMessage(d.rpc, 0, n.Config().Group*rules.PerBranch+slot, protocol.Message{
				Kind: protocol.MessageUnheard, Instance: n.Register().Instance, Name: n.NameOf(slot),
			})
		}
	}
}

// RouteUnheard passes the root's notice on to the leader that it names. On that host it selects the leader, unless the
// host has a lease from above again.
//
// If the root does not hear the successor either, the fault is not that of one host. The successor then keeps the role
// until the root has had time to remove the group.
func (h *Host) RouteUnheard(m *protocol.Message) protocol.PlaceSet {
	n, reg := h.nodes[0], &h.in.Registers[0]
	switch {
	case !h.isOwnGroup(m) || m.Instance != reg.Instance || m.Name != n.NameOf(reg.Leader()):
	case m.Name != h.cfg.Self.Name:
		h.keepsRoleUntil = h.now.Add(2 * protocol.GroupElectionTimeout)
		h.sendMessage(n.AddressAt(reg.Leader()), 0, m.Group, *m)
	case !h.in.Registers[rules.LeaderAt(1)].Valid(h.now) && !h.now.Before(h.keepsRoleUntil):
		return h.nodeAt(0)
	}
	return 0
}
