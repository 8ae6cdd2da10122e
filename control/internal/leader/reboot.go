package leader

import (
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// A rebooted node asks to join while its previous incarnation is still a member. The leader removes that member
// immediately, without waiting for its lease, if it has proof that the member's kernel is gone. The proof has three
// parts:
//
//   - The two incarnations have different boot identities. If a running kernel merely lost its register or its BPF
//     pins, the member must miss k rounds like any other.
//   - The leader has sent a challenge (protocol.Inquiry), and the new incarnation has echoed it. A request alone proves
//     nothing, because it may be a delayed one from an incarnation before the member. The echo is newer than the
//     challenge, which cannot be guessed, and the challenge is newer than the member. A host has only one incarnation
//     at a time, so the member has ended.
//   - The challenge goes only to the member's address in the roster, so another node with the same name cannot cause
//     the removal.
//
// A frame from another incarnation is no proof. A member's slot is not reassigned before its removal, so such a frame
// comes from a node whose earlier admission to that slot was abandoned.
//
// This shortcut applies only at level 0. Above it, a rebooted voter must miss k rounds, and a group's slot passes
// directly to the group's next leader.

// rebootChallenge is the challenge that the leader has issued about the member in a slot.
type rebootChallenge struct {
	incarnation uint64 // the member's incarnation
	protocol.Inquiry
}

// challenge returns the challenge for a node that asks to join as another incarnation of a member. It returns the zero
// value if an echo would prove nothing.
func (ad *admitter) challenge(n *member.State, entry *rules.Entry, p *rules.Peer) protocol.Inquiry {
	if p.RPC != entry.RPC || !rules.OtherBoot(entry.Incarnation, p.Incarnation) {
		return protocol.Inquiry{}
	}
	q := ad.inquiries[entry.Slot]
	if q.incarnation != entry.Incarnation {
		q = rebootChallenge{entry.Incarnation, ad.newInquiry(n)}
		ad.inquiries[entry.Slot] = q
	}
	return q.Inquiry
}

// provesReboot reports whether a join request proves that the member's host has rebooted.
func (ad *admitter) provesReboot(entry *rules.Entry, m *protocol.Message) bool {
	q := ad.inquiries[entry.Slot]
	replies := m.Inquiry != (protocol.Inquiry{}) && m.Inquiry == q.Inquiry && q.incarnation == entry.Incarnation
	return replies && rules.OtherBoot(entry.Incarnation, m.From.Incarnation)
}
