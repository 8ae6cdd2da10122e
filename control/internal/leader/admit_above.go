package leader

import (
	"slices"
	"time"

	"rollcall/control/internal/handover"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// Above level 0, a group admits two kinds of members: voters (see seats.go) and the leaders of its child groups. Each
// child group has a fixed slot, which its leader occupies. Package handover decides whether a successor gets it.

// AdmitAbove decides on a join request above level 0, which is either for a seat or for the slot of a child group.
func (ad *admitter) AdmitAbove(n *member.State, m *protocol.Message, answer func(status protocol.AnswerStatus, why string)) {
	n.MostVMHosts = max(n.MostVMHosts, m.Version)
	switch {
	case m.Instance != 0 && m.Instance < n.Reg.Instance:
		answer(protocol.AnswerRemoved, "a later instance of the cluster is running")
	case m.Instance > n.Reg.Instance:
		answer(protocol.AnswerRefused, "the node belongs to a later instance of the cluster")
	case m.Seat:
		ad.admitSeat(n, m, answer)
	case m.Standing == nil || m.Standing.Slot >= rules.FirstSeat || m.Standing.Ballot == 0:
		answer(protocol.AnswerRefused, "the join request does not name a group that the node leads")
	default:
		ad.admitClaim(n, m, answer)
	}
}

// admitClaim carries out the decision on a request for the slot of a child group.
func (ad *admitter) admitClaim(n *member.State, m *protocol.Message, answer func(status protocol.AnswerStatus, why string)) {
	slot, ballot := m.Standing.Slot, m.Standing.Ballot
	claim := handover.Claim{Message: m, Admitting: ad.batch.admits(&m.From), MustReform: ad.workload.MustReform(n, slot, ballot)}
	switch status, why, generation := ad.Slot(slot).Judge(n, claim); status {
	case handover.Granted:
		ad.enqueue(n, applicant{Peer: m.From, slot: slot, childBallot: ballot})
		if !ad.proposer.decided || ad.batch.roster != nil || !ad.proposer.InView().Has(slot) {
			// Otherwise the roster is sent immediately and serves as the answer. A separate answer would only delay it.
			answer(protocol.AnswerWaiting, "")
		}
	case protocol.AnswerSuperseded:
		ad.supersede(n, &m.From, slot, generation, why)
	case protocol.AnswerRemoved:
		ad.answerRemoved(n, m)
	default:
		answer(status, why)
	}
}

// Slot describes the slot of a child group.
func (ad *admitter) Slot(s uint16) handover.Slot {
	return handover.Slot{
		Number: s, Holder: ad.proposer.roster.At(s), InView: ad.proposer.InView().Has(s),
		Headless: ad.failures.headless().Has(s), Joining: ad.batch.joiners.Has(s),
	}
}

// supersede notifies a host that its group continues in a later generation. That ends the membership of the host and of
// its followers.
func (ad *admitter) supersede(n *member.State, p *rules.Peer, slot, generation uint16, why string) {
	ad.supersededBy[slot] = max(ad.supersededBy[slot], generation)
	n.SendMessage(p.RPC, protocol.Message{
		Kind: protocol.MessageAnswer, Instance: n.Reg.Instance, Version: uint64(generation),
		Answer: &protocol.Answer{Status: protocol.AnswerSuperseded, Why: why},
	})
}

// hasSuccessor reports whether another node is about to take over a slot. The child group then stays in the view
// even if the current holder leaves.
func (ad *admitter) hasSuccessor(slot uint16) bool {
	b := &ad.batch
	return b.joiners.Has(slot) ||
		slices.ContainsFunc(b.queue, func(p applicant) bool { return p.slot == slot && !ad.displaces(&p) })
}

// SuccessorIsDue reports whether a successor has asked for the slot and its admission is not overdue. An overdue
// admission may fail, and the leader then needs current probes to decide whether the group stays.
func (ad *admitter) SuccessorIsDue(n *member.State, slot uint16) bool {
	return ad.hasSuccessor(slot) && n.Now.Since(max(ad.batch.since, ad.batch.startedAt)) < protocol.JoinerTimeout/4
}

// JoinWindow returns how long requests are collected for one roster. It is zero if a child group waits for its
// leader, if the cluster has no nodes yet, or if every allowed node has asked.
func (ad *admitter) JoinWindow(n *member.State) time.Duration {
	noNodes := n.Children != nil && n.Children.IsEmpty()
	if ad.awaitsLeader() || noNodes || ad.allAsked(n) {
		return 0
	}
	return n.Cfg.JoinWindow
}

// awaitsLeader reports whether the queue contains the next leader of a child group that has been in a view, or a host
// that will re-form such a group. The group's members have no valid view until that node is admitted.
func (ad *admitter) awaitsLeader() bool {
	return slices.ContainsFunc(ad.batch.queue, func(p applicant) bool {
		return p.slot < rules.Slots && (ad.proposer.InView().Has(p.slot) || p.childBallot.Generation() > 1)
	})
}

// mayAdd reports whether a view that adds nodes may be proposed now. Above level 0 every view is an epoch of the whole
// cluster, so it has the same rate limit as views that only update group states, unless it is urgent.
func (ad *admitter) mayAdd(n *member.State, urgent bool) bool {
	return n.Children == nil || urgent || n.Children.IsEmpty() || ad.proposer.hasPaused(n, n.Children.Pace)
}
