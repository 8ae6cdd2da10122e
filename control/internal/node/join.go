package node

import (
	"cmp"
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// keepJoining is for a node that has a register but hears no beats for long: the group may
// have gone on without it.
func (n *Node) keepJoining() {
	if n.Reg.State == rules.RegisterJoining && n.Now.Since(n.Since) > protocol.AdmissionTimeout {
		n.removed("no view with this node in it came in time")
		return
	}
	since := max(n.LastAcknowledgedAt(), n.Since)
	if n.Reg.State == rules.RegisterJoining && !n.Place.Votes() { // the leader that gave it the slot leads no more
		if n.Now.Since(since) < protocol.JoinRetryInterval {
			n.WakeAt(since.Add(protocol.JoinRetryInterval))
			return
		}
		n.Joiner.Ask(n.State, false)
		return
	}
	if silent := n.Now.Since(since); silent < n.MembershipDoubtAfter() {
		n.Joiner.Attempts = 0
		if n.Reg.State != rules.RegisterMember || silent >= n.Reg.SilentAfter() { // else the plane tells when it is
			n.WakeAt(since.Add(n.MembershipDoubtAfter()))
		}
		return
	}
	n.Joiner.Ask(n.State, true)
}

// joinAsked answers a node that asks to be let in.
func (n *Node) joinAsked(m *protocol.Message) {
	a := protocol.Answer{Status: protocol.AnswerIdle}
	switch {
	case m.Group != n.Cfg.Group:
		a = protocol.Answer{Status: protocol.AnswerRefused, Why: "this daemon belongs to another group"}
	case n.Role == member.Leader:
		n.Leader.Admitter.Admit(n.State, m)
		return
	case n.Reg.State == rules.RegisterMember && n.Reg.Leader() != n.Reg.Slot && !n.HasLostLeader():
		n.rememberClaim(m)
		a = n.whomToAsk(m)
	case n.Reg.State == rules.RegisterMember:
		a.Why = "its members have none, and elect one when a quorum of them answers"
	case n.Cfg.IsFounder() && !slices.Contains(n.Cfg.Founders, m.From.Name) && !n.Founder.WasAnswered(n.ForBootstrap(), n.Now):
		n.Founder.CountWaiting(n.ForBootstrap(), n.Now, m.From.Name)
		a.Why, a.Waiting = n.Founder.NoClusterAnswer(n.ForBootstrap(), n.Now)
		n.Founder.KeepRequest(n.ForBootstrap(), m)
	default:
		a.Why = "no group here yet"
	}
	n.AnswerJoin(m, a, protocol.Inquiry{})
}

// HandleAnswer reacts to the answer to a join request.
func (n *Node) HandleAnswer(m *protocol.Message) {
	if m.Answer.Status == protocol.AnswerSuperseded {
		if over := max(n.Reg.Promised.Generation(), n.Joiner.Generation) < uint16(m.Version) || !n.Place.Votes(); over && m.Instance >= n.Reg.Instance {
			n.removed(m.Answer.Why)
		}
		return
	}
	if n.Role == member.Leader || n.Role == member.Left {
		return
	}
	a, j := m.Answer, &n.Joiner
	kept := n.Cfg.UsesRelays && j.Relay.NoteAnswer(n.State, m)
	if a.Status == protocol.AnswerRelayed {
		if kept && n.Role == member.Absent {
			j.WaitForRelay(n.State, m.From.RPC)
		}
		return
	}
	why := a.Reason()
	news := j.LastReason != why
	// the sender has no group, or does not lead it, and knows nothing about it
	if (a.Status != protocol.AnswerIdle || m.Instance != 0) && a.Status != protocol.AnswerRedirect {
		j.LastReason = why
	}
	if a.Status != protocol.AnswerIdle && a.Status != protocol.AnswerRefused && a.Status != protocol.AnswerRedirect {
		// that one may be gone
		n.Founder.NoteMember(n.ForBootstrap(), m.Instance)
	}
	j.NoteAnswer(m.From.RPC, a.Status)
	switch a.Status {
	case protocol.AnswerRedirect:
		j.FollowRedirect(n.State, a.Leader)
	case protocol.AnswerWaiting, protocol.AnswerMember:
		j.StayWith(n.State, m.From.RPC)
		if m.Inquiry != (protocol.Inquiry{}) && n.Role == member.Absent && n.Reg.Incarnation != 0 {
			again := n.Joiner.Request(n.State)
			again.Inquiry = m.Inquiry
			n.SendMessage(m.From.RPC, again)
		}
	case protocol.AnswerTaken: // a founder asks again; others are invited
		j.Hint(n.State, m.From.RPC)
		j.Invited = false
		j.NextAt = n.Now.Add(protocol.SeatRetryInterval)
	case protocol.AnswerQuarantined:
		j.StayWith(n.State, m.From.RPC)
		if news {
			n.Emit(protocol.Event{Kind: protocol.EventRefused, Leader: m.From.Name, Why: why.Text})
		}
	case protocol.AnswerRemoved: // unless it got another slot since it asked, or hears beats
		if n.Role != member.Absent && m.Instance >= n.Reg.Instance && n.Now.Since(cmp.Or(n.LastAcknowledgedAt(), n.Since)) >= n.MembershipDoubtAfter() {
			j.Hint(n.State, m.From.RPC)
			if m.Roster != nil && m.Instance == n.Reg.Instance {
				n.Record.NoteAnnounced(m)
			}
			n.removed("the group goes on without this node")
		}
	case protocol.AnswerRefused:
		n.Emit(protocol.Event{Kind: protocol.EventRefused, Leader: m.From.Name, Why: why.Text})
		j.RefusedAt, j.NextAt = n.Now, n.Now.Add(protocol.RefusedRetryInterval)
	}
}

// HandleRoster stores a roster. If the roster gives this node a slot, the node takes it.
func (n *Node) HandleRoster(m *protocol.Message) {
	if n.Role == member.Left || m.Group != n.Cfg.Group {
		return
	}
	n.Joiner.Hint(n.State, m.From.RPC)
	self := n.Self()
	entry := m.Roster.Held(&self)
	mine := entry != nil && rules.PlaceOf(n.Cfg.Level, entry.Slot) == n.Place && n.Reg.Incarnation != 0
	if n.Reg.State == rules.RegisterVacant {
		if !mine || record.Forbids(&n.Record.InstanceRecord, record.NewLifetime(m.Instance, uint16(m.Version))) || m.Instance < n.HostInstance {
			return
		}
		n.Command(rules.Command{
			Kind: rules.CommandJoin, Cluster: n.Cfg.ClusterID, Instance: m.Instance, Level: n.Cfg.Level, Group: n.Cfg.Group,
			Slot: entry.Slot,
		})
		n.Role, n.Joiner.Generation = member.Follower, uint16(m.Version)
		n.Founder.Reset()
		n.Since = n.Now
		n.Rosters = nil
	}
	switch {
	case m.Instance > n.Reg.Instance:
		n.removed("a later instance of the cluster was heard")
		return
	case m.Instance < n.Reg.Instance || n.Role == member.Leader:
		return
	}
	n.Record.NoteAnnounced(m)
	n.Record.StoreVMTable(m.Roster)
	switch {
	case n.Reg.State == rules.RegisterJoining && n.namesPredecessor(m.Roster):
		return
	case n.Reg.State == rules.RegisterJoining && (mine && entry.Slot != n.Reg.Slot || !mine && m.Roster.At(n.Reg.Slot) != nil):
		n.removed("its seat was given to another")
		return
	case n.Reg.State == rules.RegisterJoining && !mine:
		return // it may be for another node of this host, and older than the one that gave this one its slot
	case n.Reg.State == rules.RegisterMember && n.givenAway(m.Roster):
		if n.outdatedBy(m) { // a view without this node was decided
			n.removed("its slot was given to another")
		}
		return
	case n.Record.IsUnsaved():
		n.Joiner.DeferredRoster = m
		return
	}
	n.Joiner.DeferredRoster, n.Joiner.Fetches = nil, 0
	n.HoldRoster(m.Roster)
	version := n.Rosters[0].Hash
	if n.Role == member.Candidate && !n.candidate.HoldCountingRoster(n.State) {
		n.StandDown()
	}
	if !n.RepliesReportRosterInTime() {
		n.SendMessage(m.From.RPC, protocol.Message{Kind: protocol.MessageHeld, Instance: m.Instance, Version: version})
	}
}

// namesPredecessor reports whether a roster has an earlier leader of this node's group in its slot. That is the roster
// of the last view, for another node of this host, and says nothing against the one by which this node comes in.
func (n *Node) namesPredecessor(r *rules.Roster) bool {
	if len(n.Rosters) == 0 {
		return false
	}
	other, own := r.At(n.Reg.Slot), n.Rosters[0].At(n.Reg.Slot)
	return other != nil && own != nil && other.Below < own.Below
}

// outdatedBy reports whether a message tells of a later view than this node knows. A group that was formed anew numbers
// its views from the start, and beats to the group's multicast address reach those of the generation before as well.
func (n *Node) outdatedBy(m *protocol.Message) bool {
	c, heard := &n.Reg.Committed, n.Reg.BeatBallot.Generation()
	return m.Epoch > c.Seq || heard > c.Ballot.Generation() && m.Version == uint64(heard) && m.Epoch > 0
}

// givenAway reports whether a roster gives this node's slot to another node, earlier or later. A register that held
// it would take views with the other node for views with this one.
func (n *Node) givenAway(r *rules.Roster) bool {
	entry := r.At(n.Reg.Slot)
	return entry != nil && (entry.Name != n.Cfg.Self.Name || entry.Incarnation != n.Reg.Incarnation)
}

// HandleLeave records that a member leaves gracefully. A leader also schedules its removal.
func (n *Node) HandleLeave(m *protocol.Message) {
	n.Departures.NoteLeave(n.State, m)
	if n.Role != member.Leader {
		return
	}
	l := &n.Leader
	switch s := l.Proposer.Roster.Held(&m.From); {
	case s == nil || !l.Proposer.View.New.Has(s.Slot):
	case n.Cfg.Level == 1 && s.Slot < rules.FirstSeat:
		l.NoteRetired(n.State, s.Slot)
	default:
		l.Failures.Leaving.Set(s.Slot)
	}
}

// HandleHeld records that a daemon holds a roster, and which view a founder has on disk.
func (n *Node) HandleHeld(m *protocol.Message) {
	if m.Instance != n.Reg.Instance {
		return
	}
	if m.Holds && n.Role != member.Leader && m.From.Name == n.NameOf(n.Reg.Leader()) {
		n.Record.Settle(m.Epoch)
	}
	if n.Role != member.Leader {
		return
	}
	if m.Epoch != 0 {
		if n.Leader.Proposer.NoteRecorded(n.State, m.From.Name, m.Epoch); m.Epoch >= n.Leader.Proposer.Recorded.Since &&
			n.Leader.Proposer.IsAnchorSettled(n.State) {
			n.SendMessage(m.From.RPC, protocol.Message{Kind: protocol.MessageHeld, Instance: m.Instance, Version: m.Version, Epoch: m.Epoch, Holds: true})
		}
	}
	n.Leader.Admitter.NoteHeld(n.State, m)
}

// readmit is the operator's order, for the leader to follow and for those who may lead next.
func (n *Node) readmit(name string) {
	n.Departures.Readmit(n.State, name)
	if n.Reg.State != rules.RegisterMember {
		return
	}
	members := n.Reg.Committed.Members
	for s := members.First(); s < rules.Slots; s = members.Next(s + 1) {
		n.SendMessage(n.AddressAt(s), protocol.Message{Kind: protocol.MessageReadmit, Name: name})
	}
}
