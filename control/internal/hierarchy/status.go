package hierarchy

import (
	"fmt"
	"slices"

	"rollcall/control/awaiting"
	"rollcall/control/internal/member"
	"rollcall/control/internal/node"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view/hostlist"
)

// Status returns the host's status. The time and the registers must be current.
func (h *Host) Status(now rules.Time, r *[rules.Places]rules.Register) protocol.HostStatus {
	var s protocol.HostStatus
	for p, n := range h.nodes {
		if n != nil && p > 0 {
			s.Places[p] = n.Status(now, &r[p])
		}
	}
	s.Group = h.nodes[0].Status(now, &r[0])
	s.Waiting, s.RPC = h.waiting(now), h.cfg.Self.RPC
	s.Callees, s.Partners, s.Recipients = h.callees()
	s.Founders, s.Copied = h.topRecord().Founders, h.topRecord().Owner.Copied
	if s.Founders.Identity() == 0 {
		s.Founders = h.identity.reported
	}
	if now.Since(h.identity.otherAt) < h.cfg.FoundWait+protocol.RefusedRetryInterval {
		s.Other = h.identity.other
	}
	reason := h.awaiting(now, r, &s)
	switch founder := h.waitingFounder(); {
	case founder != nil && founder.Founder().DetectsDuplicate(now):
		reason.Code = awaiting.DuplicateCluster
	case h.nodes[0].FollowsDuplicate() && r[0].State == rules.RegisterMember:
		reason = awaiting.DuplicateCluster.Reason("its own leader: " + node.WhyDuplicate(h.cfg.Cluster))
	case reason.IsZero() && (h.leaving || h.nodes[0].IsLeaving()):
		reason = awaiting.Leave.Reason("a view without this node, which was asked to leave")
	case h.cfg.FoundersHoldSeats && slices.Contains([]awaiting.Code{awaiting.Group, awaiting.Quorum}, reason.Code):
		reason = reason.Append("; forming a group needs " + h.describeHeads(""))
	}
	s.Group.SetReason(reason)
	return s
}

// awaiting returns what the host is waiting for. It combines the reasons of the node at level 0 and of the top-level
// seat.
func (h *Host) awaiting(now rules.Time, r *[rules.Places]rules.Register, s *protocol.HostStatus) awaiting.Reason {
	seat := rules.SeatAt(h.cfg.Top)
	own, top := s.Group.Reason(), s.Places[seat].Reason()
	var inSeat awaiting.Reason
	if !top.IsZero() && r[seat].State != rules.RegisterVacant || top.Code == awaiting.Vote {
		inSeat = top.Prepend("as a top-level voter: ")
	}
	founderAnswered := h.hasFounderAnswered(now)
	g, n := &r[0], h.nodes[0]
	knowsBest := n.Role() != member.Absent || n.Config().IsFounder() || !founderAnswered
	switch {
	case h.cfg.Top == 0 && knowsBest:
		return own.Append(alsoWaiting(s.Waiting))
	case n.Role() == member.Absent && n.WasAnswered(now):
		return n.LeadersReason()
	case n.Role() == member.Absent && !top.IsZero() && r[seat].State == rules.RegisterVacant:
		return top.Append(alsoWaiting(s.Waiting))
	case n.Role() == member.Absent && founderAnswered:
		return h.founder.why.Append(alsoWaiting(s.Waiting)).Or(awaiting.Other)
	case n.Role() == member.Absent && now.Since(n.MemberHeardAt()) >= 2*protocol.MaxRetryInterval:
		return awaiting.Founders.Reasonf("a founder: none of the %d founders answers: %s", len(h.cfg.Founders), hostlist.Fold(h.cfg.Founders))
	case n.Role() == member.Absent:
		return awaiting.Group.Reason("its group to be formed: the cluster leader forms it when it receives this node's join request")
	case g.Leased(now) && now >= g.UpperUntil:
		isolated := h.whyIsolated()
		if !inSeat.IsZero() {
			return isolated.Append("; " + inSeat.Text)
		}
		return isolated
	case own.IsZero():
		return inSeat
	}
	return own
}

// whyIsolated explains that the host's group has no lease from the cluster leader. If only head nodes can be that
// leader, they are the likelier cause.
func (h *Host) whyIsolated() awaiting.Reason {
	if !h.cfg.FoundersHoldSeats {
		return awaiting.Isolated.Reason("contact with the cluster leader: this group is isolated, so its view is invalid")
	}
	return awaiting.Isolated.Reason(h.describeHeads(": too few of them run, or this group cannot reach them"))
}

// describeHeads names the head nodes from which the host awaits a cluster leader, followed by a remark and by their
// announced outages.
func (h *Host) describeHeads(remark string) string {
	heads := h.topRecord().Founders.Quorums(h.cfg.Founders).Names()
	text := "a cluster leader among the head nodes " + hostlist.Fold(heads) + remark
	announced := slices.DeleteFunc(heads, func(name string) bool { return !h.cfg.Announced.Down[name] && !h.cfg.Announced.Maintenance[name] })
	if len(announced) > 0 {
		text += "; an outage of " + hostlist.Fold(announced) + " was announced"
	}
	return text
}

// alsoWaiting returns a suffix for the status that gives the number of waiting nodes, or "" if there are none.
func alsoWaiting(waiting int) string {
	if waiting == 0 {
		return ""
	}
	return fmt.Sprintf("; nodes waiting: %d", waiting)
}

// waiting returns how many nodes besides the founders wait for a cluster, by this host's count or a founder's recent
// answer. It returns 0 once a cluster exists.
func (h *Host) waiting(now rules.Time) int {
	clusterRuns := h.nodes[0].Role() != member.Absent || now.Since(h.nodes[0].MemberHeardAt()) < protocol.FreshFor
	switch f := h.nodes[rules.SeatAt(h.cfg.Top)]; {
	case clusterRuns || f != nil && f.Role() != member.Absent:
		return 0
	case h.waitingFounder() != nil:
		return f.Founder().Waiting(now)
	case h.hasFounderAnswered(now):
		return h.founder.waiting
	}
	return 0
}

// founderStatus is the last answer from a founder that has no cluster.
type founderStatus struct {
	why     awaiting.Reason
	waiting int // Answer.Waiting
	at      rules.Time
}

// hasFounderAnswered reports whether the last answer from a founder is still valid. The node asks the contacts in turn,
// so an answer stays valid for a whole cycle.
func (h *Host) hasFounderAnswered(now rules.Time) bool {
	return h.founder.at != 0 && now.Since(h.founder.at) < h.cfg.ContactCycle()
}

// noteFounderStatus records what a founder without a cluster is waiting for, because this host is then waiting for the
// same thing. The answer may have come through a relay.
func (h *Host) noteFounderStatus(m *protocol.Message) {
	relayed := m.Answer.Status == protocol.AnswerRelayed && m.Answer.Why != ""
	fromIdleFounder := m.Answer.Status == protocol.AnswerIdle && m.Instance == 0 && slices.Contains(h.cfg.Founders, m.From.Name)
	if relayed || fromIdleFounder {
		h.founder = founderStatus{m.Answer.Reason(), m.Answer.Waiting, h.now}
	}
}
