package node

import (
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// admitStoredClaims handles the claims that a new leader stored while it was a follower.
func (n *Node) admitStoredClaims() {
	n.claims.Replay(n.Now, func(m *protocol.Message) { n.Leader.AdmitAbove(n.State, m, func(protocol.AnswerStatus, string) {}) })
}

// KnowsGeneration reports whether a current or pending roster gives the slot to that generation of its child group.
func (h *Handle) KnowsGeneration(slot, generation uint16) bool {
	names := func(r *rules.Roster) bool {
		entry := r.At(slot)
		return entry != nil && entry.Below.Generation() == generation
	}
	if h.node.Role == member.Leader {
		next, _ := h.node.Leader.NewestRoster()
		return names(h.node.Leader.Roster()) || names(next)
	}
	return len(h.node.Rosters) > 0 && names(h.node.Rosters[0].Roster)
}

// OfferGroupState accepts the state of a child group from the named node, and reports whether the next view must
// include it. A voter that does not lead stores the state for later.
func (h *Handle) OfferGroupState(slot uint16, g *view.Group, from string) bool {
	if h.node.Role == member.Leader {
		return h.node.Leader.Slot(slot).OfferState(h.node.State, g, from)
	}
	h.node.Children.StoreEarly(slot, g, from)
	return false
}
