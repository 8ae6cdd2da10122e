package node

import (
	"rollcall/control/awaiting"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// Hint gives the node the address of a daemon that probably knows its group.
func (h *Handle) Hint(rpc string) { h.node.Joiner.Hint(h.node.State, rpc) }

// Hints returns the addresses of daemons that probably know the node's group, newest first.
func (h *Handle) Hints() []string { return h.node.Joiner.Hints }

// QueuedBy returns the address of the daemon that has recently queued the node's join request, or "" if none has.
func (h *Handle) QueuedBy(now rules.Time) string { return h.node.Joiner.QueuedBy(now) }

// AskAgainNow resets the backoff of the node's join requests.
func (h *Handle) AskAgainNow() { h.node.Joiner.Attempts, h.node.Joiner.NextAt = 0, 0 }

// WasAnswered reports whether a member of a cluster has recently answered a join request.
func (h *Handle) WasAnswered(now rules.Time) bool {
	return h.node.Founder.WasAnswered(h.node.ForBootstrap(), now)
}

// LastAnswer returns the reason in the last answer to a join request.
func (h *Handle) LastAnswer() awaiting.Reason { return h.node.Joiner.LastReason }

// LeadersReason returns that reason in the form in which the node's status shows it.
func (h *Handle) LeadersReason() awaiting.Reason { return h.node.Joiner.LeadersReason() }

// MemberHeardAt returns when the node last heard from a member of any instance.
func (h *Handle) MemberHeardAt() rules.Time { return h.node.Founder.MemberHeardAt }

// LastAddressOf returns the RPC address of this node, of a node that waits with it as the relay, or of a member of the
// group that it leads. It returns "" for any other name.
func (h *Handle) LastAddressOf(name string) string {
	n := h.node
	if name == n.Cfg.Self.Name {
		return n.Cfg.Self.RPC
	}
	for _, w := range n.Joiner.Relay.Waiters {
		if w.Message.From.Name == name {
			return w.Message.From.RPC
		}
	}
	if e := n.NewestRoster().Named(name); e != nil && n.Role == member.Leader {
		return e.RPC
	}
	return ""
}

// GroupReport returns what the node knows about the waiting nodes of its group.
func (h *Handle) GroupReport() protocol.GroupReport { return h.node.Joiner.Relay.Report(h.node.State) }

// RelaysFor reports whether the node is responsible for a join request as a relay. That is the case if the node is
// waiting too, and the sender belongs to the same group and has a higher rank.
func (h *Handle) RelaysFor(m *protocol.Message) bool {
	n := h.node
	report, ok := protocol.GroupReportIn(m)
	isRelay := n.Cfg.UsesRelays && n.Role == member.Absent && m.Group == n.Cfg.Group
	return ok && isRelay &&
		n.Leader.IsAllowed(n.State, m.From.Name) && report.Rank > n.Joiner.Relay.OwnRank(n.State)
}

// KeepRequest stores a join request for which RelaysFor is true, and returns the relay's rank. If another daemon of the
// group already keeps this node's own request, KeepRequest stores nothing and returns that daemon's address instead.
func (h *Handle) KeepRequest(now rules.Time, m *protocol.Message) (rank int, keeper string, kept bool) {
	n, r := h.node, &h.node.Joiner.Relay
	n.Now = now // The node has not taken this step yet.
	if r.IsKeptInGroup(n.State) {
		return 0, r.Keeper.RPC, false
	}
	r.Keep(n.State, m)
	return r.OwnRank(n.State), "", true
}

// ReleaseRequests removes and returns the requests that the node keeps as a relay, once the node has a register or
// another daemon of the group keeps its own request. It also returns that daemon's address.
func (h *Handle) ReleaseRequests() (requests []protocol.PendingJoin, keeper string) {
	n, r := h.node, &h.node.Joiner.Relay
	if len(r.Waiters) == 0 || n.Role == member.Absent && !r.IsKeptInGroup(n.State) {
		return nil, ""
	}
	requests = r.CurrentWaiters(n.State)
	r.Waiters = nil
	return requests, r.Keeper.RPC
}
