package control

import (
	"fmt"
	"slices"

	"rollcall/control/awaiting"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// HostStatus is what a host knows of itself and the cluster at this moment.
type HostStatus struct {
	Group  Status         // at level 0; its Awaiting tells what the host waits for, empty in a healthy cluster
	Places [Places]Status // of the places held above level 0; others have no Role

	// Waiting is how many nodes beside the founders wait for a cluster, as far as a founder told; 0 once there is one.
	Waiting int

	RPC     string   // where this host is called
	Callees []string // see Host.Callees
}

// At is the status of a place.
func (s *HostStatus) At(p Place) *Status {
	if p == 0 {
		return &s.Group
	}
	return &s.Places[p]
}

// Status reports the host's state; now and the registers are those of the moment.
func (h *Host) Status(now Time, r *[Places]Register) HostStatus {
	var s HostStatus
	for p, n := range h.nodes {
		if n != nil && p > 0 {
			s.Places[p] = n.Status(now, &r[p])
		}
	}
	s.Group = h.nodes[0].Status(now, &r[0])
	s.Waiting, s.RPC, s.Callees = h.waiting(now), h.cfg.Self.RPC, h.Callees()
	reason := h.awaiting(now, r, &s)
	switch founder := h.waitingFounder(); {
	case founder != nil && founder.found.duplicate.isDetected(now):
		reason.Code = awaiting.DuplicateCluster
	case h.nodes[0].foreign.detected && r[0].State == RegisterMember:
		reason = awaiting.DuplicateCluster.Reason("its own leader: " + whyForeign(h.nodes[0].member))
	case reason.IsZero() && (h.leaving || h.nodes[0].leaving):
		reason = awaiting.Leave.Reason("a view without this node, which was asked to leave")
	}
	s.Group.SetReason(reason)
	return s
}

// awaiting returns what the host is waiting for. It combines the reasons of the node at level 0 and of the top-level
// seat.
func (h *Host) awaiting(now Time, r *[Places]Register, s *HostStatus) awaiting.Reason {
	seat := SeatAt(h.cfg.Top)
	own, top := s.Group.Reason(), s.Places[seat].Reason()
	var inSeat awaiting.Reason
	if !top.IsZero() && r[seat].State != RegisterVacant {
		inSeat = top.Prepend("as a top-level voter: ")
	}
	said := now.Since(h.founder.at) < h.cfg.around() && h.founder.at != 0 // others are asked by turns
	switch g, n := &r[0], h.nodes[0]; {
	case h.cfg.Top == 0 && (n.role != roleAbsent || n.founder() || !said):
		return own.Append(alsoWaiting(s.Waiting))
	case n.role == roleAbsent && n.found.answeredOfLate(now, &n.join):
		return n.join.leadersReason()
	case n.role == roleAbsent && !top.IsZero() && r[seat].State == RegisterVacant:
		return top.Append(alsoWaiting(s.Waiting))
	case n.role == roleAbsent && said:
		return h.founder.why.Append(alsoWaiting(s.Waiting)).Or(awaiting.Other)
	case n.role == roleAbsent && now.Since(n.found.heardAt) >= 2*askMost:
		return awaiting.Founders.Reasonf("a founder: none of the %d founders answers: %s", len(h.cfg.Founders), hostlist.Fold(h.cfg.Founders))
	case n.role == roleAbsent:
		return awaiting.Group.Reason("its group to be formed: the cluster leader forms it when it receives this node's join request")
	case g.Leased(now) && now >= g.UpperUntil:
		isolated := awaiting.Isolated.Reason("contact with the cluster leader: this group is isolated, so its view is invalid")
		if !inSeat.IsZero() {
			return isolated.Append("; " + inSeat.Text)
		}
		return isolated
	case own.IsZero():
		return inSeat
	}
	return own
}

// leadersReason returns why the group leader has not admitted this node, according to the leader's last answer.
func (j *joining) leadersReason() awaiting.Reason {
	return j.why.Prepend("admission by the group leader: ").Or(awaiting.Leader)
}

// alsoWaiting tells how many nodes beside the founders wait for a cluster.
func alsoWaiting(waiting int) string {
	if waiting == 0 {
		return ""
	}
	return fmt.Sprintf("; nodes waiting: %d", waiting)
}

// waiting is how many nodes beside the founders wait for a cluster, as far as this host or a founder that it heard
// knows; 0 once there is one.
func (h *Host) waiting(now Time) int {
	switch f := h.nodes[SeatAt(h.cfg.Top)]; {
	case h.nodes[0].role != roleAbsent || f != nil && f.role != roleAbsent || now.Since(h.nodes[0].found.heardAt) < ofLate:
		return 0
	case f != nil && f.founder():
		return f.found.waitingAt(f.member, now)
	case h.founder.at != 0 && now.Since(h.founder.at) < h.cfg.around():
		return h.founder.waiting
	}
	return 0
}

// founderSaid is what a founder that has no cluster waits for.
type founderSaid struct {
	why     awaiting.Reason
	waiting int // nodes, as Answer has it
	at      Time
}

// heardFounder notes what a founder says it waits for: this host, which asks to be let in, waits for the same.
func (h *Host) heardFounder(m *Message) {
	relayed := m.Answer.Status == AnswerRelayed && m.Answer.Why != ""
	if relayed || m.Answer.Status == AnswerIdle && m.Instance == 0 && slices.Contains(h.cfg.Founders, m.From.Name) {
		h.founder = founderSaid{m.Answer.Reason(), m.Answer.Waiting, h.now}
	}
}

// Status is what a node knows of itself and its group at this moment.
type Status struct {
	Role      string // absent | follower | deputy | candidate | leader | left
	Instance  uint32
	Level     uint8 // of the group, as Group
	Group     uint16
	Leader    string // name; empty: none known
	LeaderRPC string
	Slot      uint16
	Ballot    Ballot
	Awaiting  string // in words: what this node waits for, empty in a healthy group
	Roster    *Roster
	Members   Bitmap            // of the current view
	States    [Slots]view.State // of the slots of the current view
	Past      []Past            // nodes that were members and are not: newest state
	LostRails [RailsMax]Bitmap  // members that lost the rail, as the leader hears; elsewhere of this node alone

	// AwaitingCode identifies the reason that Awaiting describes. It is empty if and only if Awaiting is empty.
	AwaitingCode awaiting.Code
}

// Reason returns Awaiting together with its code.
func (s *Status) Reason() awaiting.Reason { return s.AwaitingCode.Reason(s.Awaiting) }

// SetReason sets Awaiting and AwaitingCode.
func (s *Status) SetReason(r awaiting.Reason) { s.Awaiting, s.AwaitingCode = r.Text, r.Code }

// Status reports the node's state; now and the register are those of the moment.
func (n *Node) Status(now Time, r *Register) Status {
	s := Status{Role: roleNames[n.role], Instance: r.Instance, Level: n.cfg.Level, Group: n.cfg.Group, Slot: r.Slot, Ballot: r.Promised, Past: n.gone.former(n.member, now), LostRails: n.rails.last()}
	if n.role == roleFollower && n.watch.on {
		s.Role = "deputy"
	}
	if len(n.rosters) > 0 {
		s.Roster = n.rosters[0].Roster
	}
	if r.State == RegisterMember && r.BeatBallot != 0 {
		s.Leader, s.LeaderRPC = n.nameOf(r.Leader()), n.rpcOf(r.Leader())
	}
	s.SetReason(n.awaiting(now, r))
	members := r.Committed.Members
	s.Members = members
	for m := members.First(); m < Slots; m = members.Next(m + 1) {
		switch {
		case n.role == roleLeader && n.states != nil:
			s.States[m] = n.states[m]
		case m == r.Slot:
			s.States[m] = view.Alive
		case !r.Leased(now):
			s.States[m] = view.Unknown
		case r.FrozenMembers().Has(m):
			s.States[m] = view.Frozen
		case r.Stale.Has(m):
			s.States[m] = view.Stale
		case !r.Heard.Empty() && !r.Heard.Has(m):
			s.States[m] = view.Suspect
		default:
			s.States[m] = view.Alive
		}
	}
	return s
}

// awaiting returns what the node is waiting for.
func (n *Node) awaiting(now Time, r *Register) awaiting.Reason {
	switch {
	case n.role == roleAbsent && n.cfg.Level > 0 && n.place.Votes() && !n.founder():
		if n.join.invited {
			return awaiting.Seat.Reason("an answer to its request for the seat that it was offered")
		}
		return awaiting.Reason{} // seats come by invitation
	case n.role == roleAbsent:
		return n.found.awaitingGroup(n.member, &n.join)
	case n.role == roleLeft:
		return awaiting.Join.Reason("the command `rollcall join`")
	case r.State == RegisterJoining && n.cfg.Level == 0 && n.found.answeredOfLate(now, &n.join):
		return n.join.leadersReason()
	case r.State == RegisterJoining:
		return awaiting.FirstView.Reason("the first view that includes this node")
	case n.cfg.Level > 0 && n.cand.lostQuorum(r):
		return awaiting.SeatsQuorum.Reason("a quorum: there is no cluster leader, and too few voters answer; " +
			"if the missing voters are lost permanently, `rollcall recover` removes them")
	case n.role == roleCandidate, n.cand.lostQuorum(r):
		return awaiting.Quorum.Reason("a quorum: there is no leader, and too few members answer")
	case r.Committed.Roster != 0 && !r.Holds(r.Committed.Roster) && n.join.roster == nil, !r.Leased(now) && r.Heard.Has(r.Slot) && now.Since(r.BeatAt) < 2*r.Interval():
		return awaiting.Roster.Reason("the roster of its group's latest view")
	case !r.Valid(now) && !r.Heard.Empty() && !r.Heard.Has(r.Slot) && now.Since(r.BeatAt) < 2*r.Interval():
		return awaiting.HeartbeatReplies.Reason("its leader to count its heartbeat replies: they arrive too late, or the daemon was unresponsive for too long")
	case !r.Valid(now):
		return awaiting.Heartbeats.Reason("heartbeats from a leader with a quorum")
	}
	return awaiting.Reason{}
}
