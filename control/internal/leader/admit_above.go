package leader

import (
	"slices"
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// Above level 0, a group admits two kinds of members: voters (see seats.go) and the leaders of its child groups. Each
// child group has a fixed slot, which its leader occupies. A successor takes that slot over in a single view. That is
// safe because the slot has no vote, so no quorum depends on its holder.

// AdmitAbove decides on a join request above level 0, which is either for a seat or for the slot of a child group.
func (ad *admitter) AdmitAbove(n *member.State, m *protocol.Message, answer func(status protocol.AnswerStatus, why string)) {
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
		slot, ballot := m.Standing.Slot, m.Standing.Ballot
		// A group that was cut off keeps its generation, unless the roster names a later one.
		entry := ad.proposer.roster.At(slot)
		same := entry != nil && entry.Name == m.From.Name && entry.Incarnation == m.From.Incarnation
		switch {
		case same && ad.proposer.InView().Has(slot):
			answer(protocol.AnswerMember, "")
		// Check this before the ballot, because a host that was appointed to re-form a group has no ballot yet.
		case ad.batch.admits(&m.From):
			answer(protocol.AnswerWaiting, "")
		case n.Cfg.Unlisted.Has(slot) && !ad.proposer.InView().Has(slot):
			answer(protocol.AnswerRefused, protocol.EncodeReason(awaiting.Inventory.Reasonf(protocol.UnlistedGroup, n.Cfg.Self.Name)))
		case entry != nil && ballot.Generation() < entry.Below.Generation():
			// Admitting the node under this ballot would erase the highest assigned generation from the roster (see
			// NextGeneration). A host that was appointed, and lost the slot before it re-formed the group, is appointed
			// again as a new incarnation and for the next generation.
			ad.supersede(n, &m.From, slot, entry.Below.Generation(), "the group was re-formed without this node")
		case ad.proposer.MustReform(ad.proposer.roster, slot, ballot):
			ad.supersede(n, &m.From, slot, ballot.Generation()+1, "the group was out of the view, so other hosts may be running its VMs")
		case ad.batch.joiners.Has(slot):
			answer(protocol.AnswerWaiting, "another node is about to take that group's slot")
		case m.Holds: // Heartbeats go to the slot's current holder, so they cannot notify this node of its removal.
			ad.answerRemoved(n, m)
		case entry != nil && ballot <= entry.Below && ad.proposer.InView().Has(slot) && !ad.reclaims(slot, ballot):
			answer(protocol.AnswerWaiting, "another node leads that group")
		case ballot.Generation() == 0: // Only an appointed host may form the group.
			answer(protocol.AnswerWaiting, "its group is about to be formed")
		default:
			ad.enqueue(n, applicant{Peer: m.From, slot: slot, childBallot: ballot})
			if !ad.proposer.decided || ad.batch.roster != nil || !ad.proposer.InView().Has(slot) {
				// Otherwise the roster is sent immediately and serves as the answer. A separate answer would only delay
				// it.
				answer(protocol.AnswerWaiting, "")
			}
		}
	}
}

// reclaims reports whether a node may take a slot under the same ballot under which the slot was assigned. That is
// allowed if the holder is silent or has asked to leave. After a stall, the view may name an incarnation that the
// group's leader gave up while it waited, and the leader has no higher ballot to offer.
func (ad *admitter) reclaims(slot uint16, b rules.Ballot) bool {
	return b == ad.proposer.roster.At(slot).Below && ad.failures.headless().Has(slot)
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
	if ad.awaitsLeader() || n.Children != nil && n.Children.IsEmpty() || ad.allAsked(n) {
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
