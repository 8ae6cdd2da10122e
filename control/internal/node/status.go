package node

import (
	"fmt"
	"slices"

	"rollcall/control/awaiting"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// Status reports the node's state. The caller passes the current time and register, because both may have changed since
// the last step.
func (n *Node) Status(now rules.Time, r *rules.Register) protocol.Status {
	s := protocol.Status{
		Role: n.Role.Public(), Instance: r.Instance, Level: n.Cfg.Level, Group: n.Cfg.Group, Slot: r.Slot,
		Ballot: r.Promised, Past: n.Departures.FormerMembers(n.State, now),
	}
	if n.Role == member.Follower && n.Follower.Active {
		s.Role = protocol.RoleDeputy
	}
	if len(n.Rosters) > 0 {
		s.Roster = n.Rosters[0].Roster
	}
	if r.State == rules.RegisterMember && r.HeartbeatBallot != 0 {
		s.Leader, s.LeaderRPC = n.NameOf(r.Leader()), n.AddressAt(r.Leader())
		s.LostRails = n.rails.last()
	}
	s.SetReason(n.awaiting(now, r))
	s.Members = r.Committed.Members
	for m := range s.Members.All() {
		switch {
		case n.Leader.StateOf(m) != view.Unknown:
			s.States[m] = n.Leader.StateOf(m)
		case m == r.Slot:
			s.States[m] = view.Alive
		case !r.Leased(now):
			s.States[m] = view.Unknown
		default:
			paused := r.FrozenMembers().Has(m) // The leader does not list a paused VM as heard.
			s.States[m] = member.Condition{Silent: !paused && !r.Heard.Empty() && !r.Heard.Has(m), Paused: paused, Stale: r.Stale.Has(m)}.State()
		}
	}
	return s
}

// awaiting returns what the node is waiting for.
func (n *Node) awaiting(now rules.Time, r *rules.Register) awaiting.Reason {
	lacksRoster := r.Committed.Roster != 0 && !r.Holds(r.Committed.Roster) && n.Joiner.DeferredRoster == nil
	switch bound := n.Founder.WhyBound(n.ForBootstrap(), now); {
	case n.Role == member.Absent && !bound.IsZero():
		return bound
	case n.Role == member.Absent && n.Cfg.Level > 0 && n.Place.Votes() && !n.Cfg.IsFounder():
		if n.Joiner.Invited {
			return awaiting.Seat.Reason("an answer to its request for the seat that it was offered")
		}
		return awaiting.Reason{} // The node waits for nothing, because it takes a seat only when it is invited.
	case n.Role == member.Absent:
		return n.Founder.Awaiting(n.ForBootstrap())
	case n.Role == member.Left:
		return awaiting.Join.Reason("the command `rollcall join`")
	case r.State == rules.RegisterJoining && n.Cfg.Level == 0 && n.Founder.WasAnswered(n.ForBootstrap(), now):
		return n.Joiner.LeadersReason()
	case r.State == rules.RegisterJoining:
		return awaiting.FirstView.Reason("the first view that includes this node")
	case n.Cfg.Level > 0 && n.candidate.HasLostQuorum(r):
		return awaiting.SeatsQuorum.Reason("a quorum: there is no cluster leader, and too few voters answer" + n.silentVoters() +
			"; if the missing voters are lost permanently, " + n.remedyForLostVoters())
	case n.Role == member.Candidate, n.candidate.HasLostQuorum(r):
		return awaiting.Quorum.Reason("a quorum: there is no leader, and too few members answer" + n.silentVoters())
	case lacksRoster, !r.Leased(now) && r.Heard.Has(r.Slot) && now.Since(r.HeartbeatAt) < 2*r.Interval():
		return awaiting.Roster.Reason("the roster of its group's latest view")
	case !r.Valid(now) && !r.Heard.Empty() && !r.Heard.Has(r.Slot) && now.Since(r.HeartbeatAt) < 2*r.Interval():
		return awaiting.HeartbeatReplies.Reason(
			"its leader to count its heartbeat replies: they arrive too late, or the daemon was unresponsive for too long")
	case !r.Valid(now):
		return awaiting.Heartbeats.Reason("heartbeats from a leader with a quorum")
	}
	return awaiting.Reason{}
}

// remedyForLostVoters says how an operator continues without the missing voters. Removing the seats of head nodes would
// leave them in the list of founders, which could then never change.
func (n *Node) remedyForLostVoters() string {
	if n.Cfg.FoundersHoldSeats {
		return fmt.Sprintf("follow \"Continue without lost head nodes\" in the manual, and abandon instance %d", n.Reg.Instance)
	}
	return "`rollcall recover` removes them"
}

// silentVoters returns a clause for the status that names the voters that this candidate lacks, or "" if it has not
// waited for any yet.
func (n *Node) silentVoters() string {
	names := slices.DeleteFunc(n.NamesOf(n.candidate.Silent), func(name string) bool { return name == "" })
	if len(names) == 0 {
		return ""
	}
	return "; no vote from " + hostlist.Fold(names)
}

// isLeaderless reports whether the node has no group, or has not heard its leader for a long time.
func (n *Node) isLeaderless(r *rules.Register) bool {
	if r.State == rules.RegisterVacant {
		return n.Role == member.Absent
	}
	return r.Serves() && n.Now.Since(max(r.HeartbeatAt, n.Since)) > r.LostAfter()
}
