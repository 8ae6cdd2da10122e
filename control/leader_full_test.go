package control

import (
	"fmt"
	"testing"
)

// In a group of 256, a removed node's slot is the only free one, and the anchor holds it for a moment longer.
func TestNodeWaitsForItsSlotInFullGroup(t *testing.T) {
	var names []string
	var all Bitmap
	for slot := range uint16(Slots) {
		names = append(names, fmt.Sprint("n", slot))
		all.Set(slot)
	}
	for _, c := range []struct {
		applicant string
		members   Bitmap
		want      AnswerStatus
	}{{"n7", all.Minus(Of(7)), AnswerWaiting}, {"new", all, AnswerRefused}} {
		n := voter(Config{Self: Peer{Name: "n0"}})
		n.reg.State, n.reg.Instance, n.role = RegisterMember, 2, roleLeader
		n.lead = leadFrom(proposer{roster: rosterOf(names...), decided: true, view: Proposal{New: c.members, Old: all}})
		n.lead.enqueue(n.member, applicant{Peer: peer(c.applicant, 1), slot: Slots})
		n.lead.assignSlots(n.member)
		if sent := n.out.Messages; len(sent) != 1 || sent[0].Message.Answer.Status != c.want {
			t.Errorf("%s got %+v, want the answer %v", c.applicant, sent, c.want)
		}
	}
}
