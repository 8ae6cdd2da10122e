package hierarchy

import (
	"slices"

	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// Heartbeats bypass a broken path between the root and a group's leader, so the group stays in the view. Messages must
// bypass it too, or the root would never learn of the group's changes or of its next leader (G11, G16).
//
// A daemon whose requests go unanswered therefore sends a copy of each message through a third daemon. The receiver
// answers along the same path. The first direct message ends that.

// forwarder is the daemon through which another daemon is reached.
type forwarder struct {
	to, via string     // to and via are the addresses of the destination and of the forwarder.
	until   rules.Time // until is when the forwarder is forgotten, unless it is needed again.
}

// forwardThrough makes the next messages to a daemon also go through another one.
func (h *hostState) forwardThrough(via, to string) {
	if via == "" || via == to || via == h.cfg.Self.RPC {
		return
	}
	h.stopForwarding(to)
	h.forwarders = append(h.forwarders, forwarder{to, via, h.now.Add(protocol.GroupElectionTimeout)})
}

// stopForwarding forgets the forwarder for a daemon, and all forwarders that have expired.
func (h *hostState) stopForwarding(to string) {
	h.forwarders = slices.DeleteFunc(h.forwarders, func(f forwarder) bool { return f.to == to || f.until.Before(h.now) })
}

// forwardCopy sends a copy of a message through the forwarder for its destination, if there is one.
func (h *hostState) forwardCopy(to string, m protocol.Message) {
	i := slices.IndexFunc(h.forwarders, func(f forwarder) bool { return f.to == to && h.now.Before(f.until) })
	if i >= 0 && m.Forward == nil {
		m.Kind, m.Forward = protocol.MessageForward, &protocol.Forward{To: to, Kind: m.Kind, From: m.From}
		h.post(h.forwarders[i].via, m)
	}
}

// RouteForward passes a message on to its destination, or queues it if that is this host. A message takes only one
// extra hop, so it cannot circle.
func (h *Host) RouteForward(m *protocol.Message) protocol.PlaceSet {
	switch f := m.Forward; {
	case f.To == h.cfg.Self.RPC:
		h.forwardThrough(m.From.RPC, f.From.RPC)
		h.inbox = append(h.inbox, m.Original())
	case f.From.RPC == m.From.RPC:
		h.sendMessage(f.To, m.Level, m.Group, *m)
	}
	return 0
}

// noteRedirect makes a group's leader ask for its slot through the daemon that has redirected it, if the leader above
// does not answer.
func (h *hostState) noteRedirect(m *protocol.Message) {
	n := h.nodes[rules.LeaderAt(m.Level)]
	if n != nil && n.Register().State != rules.RegisterMember &&
		h.now.Since(max(n.Since(), n.MemberHeardAt())) >= protocol.GroupSlotRetryInterval {
		h.forwardThrough(m.From.RPC, m.Answer.Leader)
	}
}
