package admission

import (
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// A node that was rebooted asks to be let in while its earlier incarnation is a member. That one is removed at once,
// without waiting for a lease, when it is certain that its kernel is no more:
//
//   - The two incarnations name different boots. If the register was given up, or its pins were removed, under a
//     kernel that goes on, the member is missed for k rounds like any other.
//   - The leader asked back, and the answer names the other incarnation. The request alone proves nothing: it may be
//     older than the member, from an incarnation before it. The answer is younger than the question, which nobody can
//     guess, and the question is younger than the member. A host has one incarnation after the other, so the member
//     is no more.
//   - The question goes to the member's own address, as its roster has it: another node of the same name can accuse
//     nobody.
//
// A frame is no such proof. Nobody gets the slot of a member before that is removed, so whoever answers in it as
// another incarnation was about to be let in earlier, and given up. Above level 0 a rebooted voter is missed for k
// rounds like any other, and a group's slot passes to the next leader at once.

// inquired is what a leader asked about the member in a slot.
type inquired struct {
	incarnation uint64 // of the member
	protocol.Inquiry
}

// inquire is the question for one that asks to be let in as another incarnation of a member; zero: its
// answer would prove nothing.
func (l *Admitter) inquire(n *member.State, member *rules.Entry, p *rules.Peer) protocol.Inquiry {
	if p.RPC != member.RPC || !rules.OtherBoot(member.Incarnation, p.Incarnation) {
		return protocol.Inquiry{}
	}
	q := l.inquiries[member.Slot]
	if q.incarnation != member.Incarnation {
		q = inquired{member.Incarnation, protocol.Inquiry{Ballot: l.proposer.Ballot, At: n.Now}}
		if l.inquiries == nil {
			l.inquiries = map[uint16]inquired{}
		}
		l.inquiries[member.Slot] = q
	}
	return q.Inquiry
}

// provesReboot reports whether a request is the proof that the member is no more.
func (l *Admitter) provesReboot(member *rules.Entry, m *protocol.Message) bool {
	q := l.inquiries[member.Slot]
	return m.Inquiry != (protocol.Inquiry{}) && m.Inquiry == q.Inquiry && q.incarnation == member.Incarnation &&
		rules.OtherBoot(member.Incarnation, m.From.Incarnation)
}
