package hierarchy

import (
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// Heartbeats bypass a broken path between the root and a group's leader, so the group stays in the view. Messages must
// bypass it too, or the root would never learn of the group's changes or of its next leader (G11, G16).
//
// A daemon whose requests go unanswered therefore sends a copy of each message through a third daemon. The receiver
// answers along the same path, until a direct message arrives or the forwarder expires.

// forwarder is the daemon through which another daemon is reached.
type forwarder struct {
	to, via  string     // to and via are the addresses of the destination and of the forwarder.
	neededAt rules.Time // neededAt is when the forwarder was last needed.
	notified bool       // notified is set once the forwarder has been told that the destination is unheard.
}

func (f forwarder) hasExpired(now rules.Time) bool {
	return now.Since(f.neededAt) >= protocol.GroupElectionTimeout
}

// isDetour reports whether via is the address of a third daemon, besides this one and the destination.
func (h *hostState) isDetour(via, to string) bool {
	return h.cfg.IsPeer(via) && via != to
}

// forwardThrough makes the next messages to a daemon also go through another one.
func (h *hostState) forwardThrough(via, to string) {
	if !h.isDetour(via, to) {
		return
	}
	h.stopForwarding(to)
	h.forwarders = append(h.forwarders, forwarder{to: to, via: via, neededAt: h.now})
}

// stopForwarding forgets the forwarder for a daemon, and all forwarders that have expired.
func (h *hostState) stopForwarding(to string) {
	h.forwarders = slices.DeleteFunc(h.forwarders, func(f forwarder) bool { return f.to == to || f.hasExpired(h.now) })
}

// forwardCopy sends a copy of a message through the forwarder for its destination, if there is one.
func (h *hostState) forwardCopy(to string, m protocol.Message) {
	if via := h.forwarderFor(to, &m); h.isDetour(via, to) {
		m.Kind, m.Forward = protocol.MessageForward, &protocol.Forward{To: to, Kind: m.Kind, From: m.From}
		h.post(via, m)
	}
}

// forwarderFor returns the daemon through which a message must also be sent, or "". A group's leader whose requests for
// its slot get no answer tries the members of its group and the contacts in turn.
func (h *hostState) forwarderFor(to string, m *protocol.Message) string {
	if m.Forward != nil {
		return ""
	}
	if i := slices.IndexFunc(h.forwarders, func(f forwarder) bool { return f.to == to && !f.hasExpired(h.now) }); i >= 0 {
		return h.forwarders[i].via
	}
	isClaim := m.Kind == protocol.MessageJoin && m.Level == 1 && !m.Seat
	if !isClaim || h.leads(0) == nil || !h.awaitsSlot() {
		return ""
	}
	n, turn := h.leads(0), int(h.now.Since(0)/protocol.PromptRetryInterval)+int(h.cfg.Group)
	if contacts := h.cfg.Contacts; turn%2 == 1 && len(contacts) > 0 {
		return contacts[protocol.Spread(turn/2, len(contacts))]
	}
	return n.AddressAt(memberAt(n.Leader().Proposal().New, turn/2))
}

// awaitsSlot reports whether the leader above has not answered this host's requests for its group's slot. A host that
// has missed its removal still holds the slot's register, and must be told so.
func (h *hostState) awaitsSlot() bool {
	n := h.nodes[rules.LeaderAt(1)]
	return n != nil && h.now.Since(max(n.Since(), n.MemberHeardAt())) >= protocol.PromptRetryInterval
}

// passQueryOn handles a founder's answer m, which lists the voters that do not answer that founder. If this host knows
// such a voter under another address, it sends the voter a query on the founder's behalf. The voter is this host
// itself, or a node of its group that has no reason to contact the founder.
func (h *Host) passQueryOn(m *protocol.Message) {
	if m.State == nil {
		return
	}
	for _, v := range m.State.Record.Voters {
		switch to := h.nodes[0].LastAddressOf(v.Name); to {
		case "", v.RPC:
		case h.cfg.Self.RPC:
			h.inbox = append(h.inbox, &protocol.Message{Kind: protocol.MessageAsk, Cluster: m.Cluster, Level: h.cfg.Top, From: m.From})
		default:
			query := &protocol.Forward{To: to, Kind: protocol.MessageAsk, From: m.From}
			h.sendMessage(to, h.cfg.Top, 0, protocol.Message{Kind: protocol.MessageForward, Forward: query})
		}
	}
}

// RouteForward passes a message on to its destination, or queues it if that is this host. A message takes only one
// extra hop, so it cannot circle. That also covers a contact that is configured under another address than its own.
func (h *Host) RouteForward(m *protocol.Message) protocol.PlaceSet {
	f := m.Forward
	if f.From.RPC == h.cfg.Self.RPC { // The message has returned through another address of this host.
		return 0
	}
	if f.To != h.cfg.Self.RPC && f.From.RPC == m.From.RPC {
		h.sendMessage(f.To, m.Level, m.Group, *m)
		return 0
	}
	// Only messages that need an answer open the way back. Two daemons would otherwise renew each other's forwarders.
	if f.Kind == protocol.MessageWant || f.Kind == protocol.MessageJoin || f.Kind == protocol.MessageRoster {
		h.forwardThrough(m.From.RPC, f.From.RPC)
	}
	h.inbox = append(h.inbox, m.Original())
	return 0
}
