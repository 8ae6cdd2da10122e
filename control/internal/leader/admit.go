package leader

import (
	"slices"

	"rollcall/control/awaiting"
	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/internal/quarantine"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// admitter is the part of a leader that answers join requests, assigns slots and proposes views with new members.
type admitter struct {
	proposer   *proposer
	failures   *failures
	workload   placement.Workload
	departures *quarantine.Tracker

	// batch is the admission in progress, together with the queue for the next one.
	batch  batch
	delay  delay
	pushes rosterPushes
	// inquiries holds, by slot, the challenges that ask whether a member's host has rebooted.
	inquiries map[uint16]rebootChallenge

	// surplus is the set of seats to take back, as computed for the view surplusOf. This field and the following ones
	// are used only above level 0.
	surplus   rules.Bitmap
	surplusOf surplusKey
	spent     rules.Bitmap // spent is the set of child groups that have been reported as having no generation left.
	// firstRoster is the roster with which the term began.
	firstRoster *rules.Roster

	// supersededBy holds, by the slot of a group, the highest generation that this leader has named in a notice that
	// the group's earlier generations have ended. It is zero if this leader has sent no such notice.
	supersededBy [rules.FirstSeat]uint16
}

// Admit decides on a join request and answers it. An accepted node waits in a queue for the next roster.
func (ad *admitter) Admit(n *member.State, m *protocol.Message) {
	var inquiry protocol.Inquiry
	answer := func(status protocol.AnswerStatus, why string) {
		n.AnswerJoin(m, protocol.Answer{Status: status, Why: why}, inquiry)
	}
	switch {
	case !ad.IsAllowed(n, m.From.Name):
		answer(protocol.AnswerRefused, protocol.EncodeReason(awaiting.Inventory.Reason("the group leader's configuration does not list this node")))
		return
	// Standing and Claim are nil exactly if the configuration has one group. A node with such a configuration would
	// publish this group's view as the cluster's.
	case n.Cfg.Level == 0 && (m.Standing == nil) != (n.Claim == nil):
		answer(protocol.AnswerRefused, protocol.EncodeReason(awaiting.Inventory.Reason("the group leader's configuration has other groups")))
		return
	case m.Keys[n.Reg.Key%rules.KeySlots] != n.Reg.Keys[n.Reg.Key%rules.KeySlots]:
		why := awaiting.Key.Reasonf("this node's key file does not contain key %08x, which signs the group's frames",
			n.Reg.Keys[n.Reg.Key%rules.KeySlots])
		answer(protocol.AnswerRefused, protocol.EncodeReason(why))
		return
	}
	if p := ad.proposer; n.IsNamedFounder(m.From.Name) && !n.SameVoters(p.view.New, p.view.Old) {
		p.announceAt = 0 // The anchor may wait for this founder's record, and holds its previous slot.
	}
	if n.Cfg.Level > 0 {
		ad.AdmitAbove(n, m, answer)
		return
	}
	entry := ad.proposer.roster.Named(m.From.Name)
	isMember := entry != nil && ad.proposer.InView().Has(entry.Slot)
	whyQuarantined := ad.departures.WhyQuarantined(n, m.From.Name)
	switch {
	case isMember && entry.Incarnation == m.From.Incarnation:
		answer(protocol.AnswerMember, "")
		ad.pushToNewcomer(n, m, entry.Slot)
	case isMember && ad.provesReboot(entry, m):
		ad.failures.failRebooted(entry.Slot, ad.proposer.removalDeadline(n))
		answer(protocol.AnswerWaiting, "the node's previous incarnation is being removed")
	case isMember:
		if inquiry = ad.challenge(n, entry, &m.From); inquiry == (protocol.Inquiry{}) && ad.proposer.heardRecently(n, entry.Slot) {
			why := awaiting.NameTaken.Reason("a member with the same name is still answering; if it is a different node, rename one of the two")
			answer(protocol.AnswerWaiting, protocol.EncodeReason(why))
			return
		}
		answer(protocol.AnswerWaiting, "the node's previous incarnation must be removed first")
	case protocol.HasRegister(m) && ad.batch.admits(&m.From):
		answer(protocol.AnswerWaiting, ad.WhyDelayed(n))
	case protocol.HasRegister(m):
		ad.answerRemoved(n, m)
	case whyQuarantined != "":
		answer(protocol.AnswerQuarantined, protocol.EncodeReason(awaiting.Quarantine.Reason(whyQuarantined)))
	case ad.departures.WhyProbationPaused(n, m.From.Name) != "":
		answer(protocol.AnswerWaiting, protocol.EncodeReason(awaiting.Link.Reason(ad.departures.WhyProbationPaused(n, m.From.Name))))
	case !ad.batch.isPending(&m.From) && !ad.isRecent(m):
		inquiry = ad.newInquiry(n)
		answer(protocol.AnswerWaiting, ad.WhyDelayed(n))
	default:
		ad.enqueue(n, applicant{Peer: m.From, slot: rules.Slots, wasMember: m.Removed != 0})
		answer(protocol.AnswerWaiting, ad.WhyDelayed(n))
	}
}

// isRecent reports whether a join request proves that its sender has never been a member. A request may have been
// delayed since before its sender was admitted and removed, and a removed incarnation must not return (G4). Only a node
// without a register echoes an inquiry, so an echo from after the last decision is such a proof.
func (ad *admitter) isRecent(m *protocol.Message) bool {
	return m.Inquiry.Ballot == ad.proposer.ballot && m.Inquiry.At >= ad.proposer.lastChange.Commit
}

// newInquiry returns a nonce that the node must echo to prove that its request is recent.
func (ad *admitter) newInquiry(n *member.State) protocol.Inquiry {
	return protocol.Inquiry{Ballot: ad.proposer.ballot, At: n.Now}
}

// answerRemoved notifies a node that still holds a register that the group has removed it.
func (ad *admitter) answerRemoved(n *member.State, m *protocol.Message) {
	reply := m.AnswerWith(n.Reg.Instance, protocol.Answer{Status: protocol.AnswerRemoved, Why: "the group has removed this node"})
	reply.Roster, _ = ad.NewestRoster()
	n.SendMessage(m.From.RPC, ad.withDecided(n, reply))
}

// IsAllowed reports whether the configuration lets the named node join this group.
func (ad *admitter) IsAllowed(n *member.State, name string) bool {
	return len(n.Cfg.Allowed) == 0 || slices.Contains(n.Cfg.Allowed, name)
}
