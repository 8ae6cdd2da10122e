package node

import (
	"cmp"
	"time"

	"rollcall/control/internal/groupstate"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
	"rollcall/view"
)

// Handle is all that a host may see of one of its nodes. Leader and Founder return narrower handles for those roles.
// The caller must not modify anything that a method returns, unless the method says so.
type Handle struct{ node *Node }

// NewHandle creates a node as New does. A voter above level 0 also gets the states of its child groups, which it shares
// with its host. For all other nodes, children is nil.
func NewHandle(c member.Settings, children *groupstate.Children) *Handle {
	n := newNode(c)
	n.Children = children
	return n.Handle()
}

// Handle returns a new handle for the node.
func (n *Node) Handle() *Handle { return &Handle{n} }

// Step lets the node react to its input, and returns what the driver must do.
func (h *Handle) Step(now rules.Time, in protocol.Input) protocol.Output { return h.node.Step(now, in) }

// Deadline returns when the node needs its next step.
func (h *Handle) Deadline() rules.Time { return h.node.Deadline() }

// Watch returns the slots whose tally the next step needs.
func (h *Handle) Watch() rules.Bitmap { return h.node.Watch() }

// Status reports the node's state.
func (h *Handle) Status(now rules.Time, r *rules.Register) protocol.Status {
	return h.node.Status(now, r)
}

// Config returns the node's settings.
func (h *Handle) Config() *member.Settings { return &h.node.Cfg }

// Register returns the node's register as it was at the end of the last step.
func (h *Handle) Register() *rules.Register { return &h.node.Reg }

// Role returns the node's role in its group.
func (h *Handle) Role() member.Role { return h.node.Role }

// IsOutside reports whether the node has yet to join a group, or has left it.
func (h *Handle) IsOutside() bool { return h.node.IsOutside() }

// Since returns when the node last gained or lost its register.
func (h *Handle) Since() rules.Time { return h.node.Since }

// IsLeaving reports whether the node is leaving its group gracefully.
func (h *Handle) IsLeaving() bool { return h.node.Leaving }

// IsLeaderless reports whether the node has no group, or has not heard its leader for a long time.
func (h *Handle) IsLeaderless(r *rules.Register) bool { return h.node.isLeaderless(r) }

// FollowsDuplicate reports whether the node follows the leader of another cluster with the same name and key.
func (h *Handle) FollowsDuplicate() bool { return h.node.foreign.detected }

// Rank returns the node's position in the line of succession. The leader's successor has rank 0.
func (h *Handle) Rank() int { return h.node.Rank() }

// Installed returns the view that the node installed last, or nil.
func (h *Handle) Installed() *view.View { return h.node.current }

// Children returns the states of the child groups, or nil if the node is not a voter above level 0. The host may
// update them.
func (h *Handle) Children() *groupstate.Children { return h.node.Children }

// Rosters returns the rosters that the node holds, newest first.
func (h *Handle) Rosters() []member.HeldRoster { return h.node.Rosters }

// NewestRoster returns the newest roster that the node holds. The result is empty if the node holds none.
func (h *Handle) NewestRoster() *rules.Roster { return h.node.NewestRoster() }

// RosterFor returns a roster that names the members of a decided view, or nil.
func (h *Handle) RosterFor(c *rules.Commit) *rules.Roster { return h.node.RosterFor(c) }

// NameOf returns the name of the node in a slot, or "" if no roster names it.
func (h *Handle) NameOf(slot uint16) string { return h.node.NameOf(slot) }

// SenderOf returns the name of the node whose reply the tally holds for a slot, or "" if that is unknown. While a
// group's slot changes hands, the sender need not be the node that gets the heartbeats now. A register holds only
// rosters that name it, so the reply's own roster identifies the sender.
func (h *Handle) SenderOf(slot uint16, reply *rules.Member) string {
	if r := h.node.RosterWithHash(cmp.Or(reply.Accepted.Roster, reply.Roster)); r != nil && r.At(slot) != nil {
		return r.At(slot).Name
	}
	return ""
}

// AddressAt returns the RPC address of the node in a slot, or "" if no roster names it.
func (h *Handle) AddressAt(slot uint16) string { return h.node.AddressAt(slot) }

// Record returns the node's record.
func (h *Handle) Record() *record.InstanceRecord { return &h.node.Record.InstanceRecord }

// HasVMRequests reports whether a request about virtual clusters awaits its outcome.
func (h *Handle) HasVMRequests() bool { return len(h.node.vmRequests) > 0 }

// IsCrowded reports whether the cluster is so large that retries must back off.
func (h *Handle) IsCrowded() bool { return h.node.IsCrowded() }

// RetryPause returns how long to wait after an attempt, which is counted from 0.
func (h *Handle) RetryPause(first, limit time.Duration, attempt int) time.Duration {
	return h.node.RetryPause(first, limit, attempt)
}

// Announce replaces the leader preferences and the operator's announcements.
func (h *Handle) Announce(p member.Preferences, a member.Announcements) {
	h.node.Cfg.Preferences, h.node.Cfg.Announced = p, a
}

// Move changes the node's addresses. The node must hold no register.
func (h *Handle) Move(self rules.Peer) { h.node.Cfg.Self = self }

// Retire makes the node leave its group gracefully, starting with its next step.
func (h *Handle) Retire() { h.node.Leaving = true }

// Brief updates what the node knows about the other nodes of its host. The host calls it before every step.
func (h *Handle) Brief(b member.Briefing) {
	if b.LeaderIsLocal && !h.node.LeaderIsLocal {
		// Other daemons would redirect the node to this host, so it asks immediately.
		h.node.Joiner.NextAt = 0
	}
	h.node.Briefing = b
}

// TakeDepartures returns the node's list of former members if that has changed since the last call, and otherwise nil.
func (h *Handle) TakeDepartures() []protocol.Departure {
	gone := &h.node.Departures
	if !gone.Changed {
		return nil
	}
	gone.Changed = false
	return gone.Departures()
}

// ForHandover returns the node's state for package handover, or nil if h is nil.
func (h *Handle) ForHandover() *member.State {
	if h == nil {
		return nil
	}
	return h.node.State
}

// ForTest exposes the node, so that a test can put it into a particular state. Only tests may call it.
func (h *Handle) ForTest() *Node { return h.node }

// MayRunVMs reports whether a host may run VMs in the cluster whose root has the given roster.
func (h *Handle) MayRunVMs(r *rules.Roster) bool { return h.node.MayRunVMs(r) }
