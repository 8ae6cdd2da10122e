package control

import (
	"fmt"
	"slices"

	"rollcall/view"
	"rollcall/view/hostlist"
)

// Codes that Status.AwaitingCode can have.
const (
	AwaitingDuplicate = "duplicate_cluster" // another cluster with the same name and key runs on the network
	AwaitingLeave     = "leave"             // the node was told to leave, and is still a member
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
	s.Group.Awaiting = h.awaiting(now, r, &s)
	switch founder := h.waitingFounder(); {
	case founder != nil && founder.found.duplicate.isDetected(now):
		s.Group.AwaitingCode = AwaitingDuplicate
	case h.nodes[0].foreign.detected && r[0].State == RegisterMember:
		s.Group.Awaiting, s.Group.AwaitingCode = "its own leader: "+whyForeign(h.nodes[0].member), AwaitingDuplicate
	case s.Group.Awaiting == "" && (h.leaving || h.nodes[0].leaving):
		s.Group.Awaiting, s.Group.AwaitingCode = "a view without this node, which was told to leave", AwaitingLeave
	}
	return s
}

// awaiting tells what a host waits for.
func (h *Host) awaiting(now Time, r *[Places]Register, s *HostStatus) string {
	seat := SeatAt(h.cfg.Top)
	top := s.Places[seat].Awaiting
	inSeat := ""
	if top != "" && r[seat].State != RegisterVacant {
		inSeat = "in its seat of the cluster: " + top
	}
	said := now.Since(h.founder.at) < h.cfg.around() && h.founder.at != 0 // others are asked by turns
	switch g, n := &r[0], h.nodes[0]; {
	case h.cfg.Top == 0 && (n.role != roleAbsent || n.founder() || !said):
		return s.Group.Awaiting + alsoWaiting(s.Waiting)
	case n.role == roleAbsent && n.found.answeredOfLate(now, &n.join):
		return "its group's leader: " + n.join.why
	case n.role == roleAbsent && top != "" && r[seat].State == RegisterVacant:
		return top + alsoWaiting(s.Waiting)
	case n.role == roleAbsent && said:
		return h.founder.why + alsoWaiting(s.Waiting)
	case n.role == roleAbsent && now.Since(n.found.heardAt) >= 2*askMost:
		return fmt.Sprintf("a founder: none of %d answers: %s", len(h.cfg.Founders), hostlist.Fold(h.cfg.Founders))
	case n.role == roleAbsent:
		return "somebody to form its group: the cluster's leader does when it hears of this node"
	case g.Leased(now) && now >= g.UpperUntil:
		why := "its group to be heard by the cluster's leader: it is isolated, and nothing is valid here"
		if inSeat != "" {
			why += "; " + inSeat
		}
		return why
	case s.Group.Awaiting == "" && inSeat != "":
		return inSeat
	}
	return s.Group.Awaiting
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
	why     string
	waiting int // nodes, as Answer has it
	at      Time
}

// heardFounder notes what a founder says it waits for: this host, which asks to be let in, waits for the same.
func (h *Host) heardFounder(m *Message) {
	relayed := m.Answer.Status == AnswerRelayed && m.Answer.Why != ""
	if relayed || m.Answer.Status == AnswerIdle && m.Instance == 0 && slices.Contains(h.cfg.Founders, m.From.Name) {
		h.founder = founderSaid{m.Answer.Why, m.Answer.Waiting, h.now}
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

	// AwaitingCode is the code of Awaiting for programs. If it is empty, the daemon derives the code from the text.
	AwaitingCode string
}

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
	s.Awaiting = n.awaiting(now, r)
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

// awaiting tells what a node waits for.
func (n *Node) awaiting(now Time, r *Register) string {
	switch {
	case n.role == roleAbsent && n.cfg.Level > 0 && n.place.Votes() && !n.founder():
		if n.join.invited {
			return "an answer to its request for the seat that it was invited to"
		}
		return "" // seats come by invitation
	case n.role == roleAbsent:
		return n.found.awaitingGroup(n.member, &n.join)
	case n.role == roleLeft:
		return "an order to join again"
	case r.State == RegisterJoining && n.cfg.Level == 0 && n.found.answeredOfLate(now, &n.join):
		return "the group's leader: " + n.join.why
	case r.State == RegisterJoining:
		return "the first view with this node in it"
	case n.cfg.Level > 0 && n.cand.lostQuorum(r):
		return "promises of a quorum: no leader, and not enough seats answer; where these are lost for good, rollcall recover goes on without them"
	case n.role == roleCandidate, n.cand.lostQuorum(r):
		return "promises of a quorum: no leader, and not enough members answer"
	case r.Committed.Roster != 0 && !r.Holds(r.Committed.Roster) && n.join.roster == nil, !r.Leased(now) && r.Heard.Has(r.Slot) && now.Since(r.BeatAt) < 2*r.Interval():
		return "the roster of the view that its group decided: nobody gave it yet"
	case !r.Valid(now) && !r.Heard.Empty() && !r.Heard.Has(r.Slot) && now.Since(r.BeatAt) < 2*r.Interval():
		return "its leader to count its echoes: they come too late, or its daemon was silent for too long"
	case !r.Valid(now):
		return "beats of a leader with a quorum"
	}
	return ""
}
