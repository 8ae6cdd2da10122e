package node

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// A claim is the request of a group's new leader for that group's slot at level 1. The root may fail together with a
// group's leader. The group then elects a new leader before level 1 does, and the next root must not conclude that the
// group has failed. Every voter therefore keeps the claims that it receives.

// rememberClaim stores a claim, in case this voter becomes the next root. It keeps the claim with the highest ballot
// for each slot.
//
// It also reports the claim in this voter's heartbeat replies. If the root's daemon is unresponsive, the report makes
// the root's kernel resign (see resign.go in package rules), so the group need not wait for that daemon.
func (n *Node) rememberClaim(m *protocol.Message) {
	if n.Cfg.Level == 0 || !n.Place.Votes() || m.Seat || m.Standing == nil {
		return
	}
	claim := m.Standing
	report := rules.Report{
		Seq: uint64(claim.Ballot), Digest: m.From.Incarnation, Generation: claim.Ballot.Generation(),
		Group: n.Cfg.Group*rules.PerBranch + claim.Slot,
	}
	if n.Reg.Below.Seq < report.Seq || n.Reg.Below.Group != report.Group {
		n.Command(rules.Command{Kind: rules.CommandReport, Below: report})
	}
	n.claims = slices.DeleteFunc(n.claims, func(c protocol.PendingJoin) bool { return n.Now.Since(c.ReceivedAt) >= protocol.RequestTTL })
	pending := protocol.PendingJoin{ReceivedAt: n.Now, Message: m}
	if i := slices.IndexFunc(n.claims, func(c protocol.PendingJoin) bool { return c.Message.Standing.Slot == claim.Slot }); i >= 0 {
		if n.claims[i].Message.Standing.Ballot <= claim.Ballot {
			n.claims[i] = pending
		}
	} else if len(n.claims) < rules.FirstSeat {
		n.claims = append(n.claims, pending)
	}
}

// redirectAnswer returns a follower's answer to a join request, which is normally a redirect to the leader. While the
// leader is silent, a claim is redirected to the first successor instead. That voter then already has the claim and the
// group's state when it is elected.
func (n *Node) redirectAnswer(m *protocol.Message) protocol.Answer {
	to := n.Reg.Leader()
	if n.Cfg.Level > 0 && !m.Seat && n.Now.Since(n.Reg.BeatAt) >= n.Reg.SilentAfter() {
		switch next := n.FirstSuccessor(n.Successors(), to); {
		case next == n.Reg.Slot:
			return protocol.Answer{Status: protocol.AnswerWaiting, Why: "the next cluster leader is about to be elected"}
		case next < rules.Slots:
			to = next
		}
	}
	return protocol.Answer{Status: protocol.AnswerRedirect, Leader: n.AddressAt(to)}
}

// admitStoredClaims handles the claims that a new leader stored while it was a follower.
func (n *Node) admitStoredClaims() {
	for _, c := range n.claims {
		if n.Now.Since(c.ReceivedAt) < protocol.RequestTTL && !c.Message.Holds {
			n.Leader.AdmitAbove(n.State, c.Message, func(protocol.AnswerStatus, string) {})
		}
	}
	n.claims = nil
}

// knowsGeneration reports whether a current or pending roster gives the slot to that generation of its child group.
func (n *Node) knowsGeneration(slot, generation uint16) bool {
	names := func(r *rules.Roster) bool {
		entry := r.At(slot)
		return entry != nil && entry.Below.Generation() == generation
	}
	if n.Role == member.Leader {
		next, _ := n.Leader.NewestRoster()
		return names(n.Leader.Roster()) || names(next)
	}
	return len(n.Rosters) > 0 && names(n.Rosters[0].Roster)
}

// offerGroupState accepts the state of a child group from the named node, and reports whether the next view must
// include it. A voter that does not lead stores the state for later.
func (n *Node) offerGroupState(slot uint16, g *view.Group, from string) bool {
	if n.Role == member.Leader {
		return n.Leader.OfferGroupState(n.State, slot, g, from)
	}
	n.Children.StoreEarly(slot, g, from)
	return false
}
