package node

import (
	"time"

	"rollcall/control/awaiting"
	"rollcall/control/internal/bootstrap"
	"rollcall/control/internal/election"
	"rollcall/control/internal/leader"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// bootstrapAdapter implements bootstrap.Node. It holds a single pointer, so converting it allocates nothing.
type bootstrapAdapter struct{ *Node }

// ForBootstrap returns the node as package bootstrap sees it.
func (n *Node) ForBootstrap() bootstrap.Node { return bootstrapAdapter{n} }

func (a bootstrapAdapter) Config() *member.Settings       { return &a.State.Cfg }
func (a bootstrapAdapter) Now() rules.Time                { return a.State.Now }
func (a bootstrapAdapter) Register() *rules.Register      { return &a.State.Reg }
func (a bootstrapAdapter) Record() *member.RecordKeeper   { return &a.State.Record }
func (a bootstrapAdapter) Role() member.Role              { return a.State.Role }
func (a bootstrapAdapter) Since() rules.Time              { return a.State.Since }
func (a bootstrapAdapter) Host() *member.Briefing         { return &a.State.Briefing }
func (a bootstrapAdapter) LeadersReason() awaiting.Reason { return a.Joiner.LeadersReason() }
func (a bootstrapAdapter) KnownDaemons() []string         { return a.Joiner.KnownDaemons(a.State) }

func (a bootstrapAdapter) LastAnswer() (why awaiting.Reason, refusedAt rules.Time) {
	return a.Joiner.LastReason, a.Joiner.RefusedAt
}

func (a bootstrapAdapter) ProbeVoters() {
	n := a.State
	if !n.Reg.Serves() {
		return
	}
	if n.Tally.WindowNS == 0 { // The tally would reject the answers.
		n.Operate(rules.Operation{Kind: rules.OperationAsk, WindowNS: uint64(n.Cfg.LeaseLength())})
	}
	probe := rules.Frame{Kind: rules.KindProbe, To: rules.ToAll, Ballot: n.Reg.Promised, Round: uint64(n.Now)}
	n.SendFrame(rules.Voters(n.Cfg.Level, slotsIn(n.NewestRoster())), probe)
}

func (a bootstrapAdapter) MissesProbes(p *rules.Peer, slot uint16, since rules.Time) bool {
	entry := a.NewestRoster().Held(p)
	return a.Reg.Serves() && entry != nil && entry.Slot == slot && a.Tally.Heard[slot].AnswerAt.Before(since)
}

// slotsIn returns the slots that a roster assigns.
func slotsIn(r *rules.Roster) (slots rules.Bitmap) {
	for i := range r.Entries {
		slots.Set(r.Entries[i].Slot)
	}
	return slots
}

// tryBootstrap queries the founders, and starts the cluster when the rules allow it.
func (n *Node) tryBootstrap() {
	if n.Founder.ShouldForgetVotes(n.ForBootstrap()) {
		n.Record.DropVotes(func(*record.BootstrapVote) bool { return true })
		n.Operate(rules.Operation{Kind: rules.OperationVacate})
	}
	if n.Founder.Poll(n.ForBootstrap()) {
		n.startLifetime()
	}
}

// HandleBootstrapState processes the state that a founder or voter reports, or that a leader announces.
func (n *Node) HandleBootstrapState(m *protocol.Message) {
	f := &n.Founder
	n.Record.DropVotes(func(v *record.BootstrapVote) bool { return v.Proposer == m.From.Name && record.Withdrew(m.State, v) })
	if !m.State.Lost && m.Answer == nil {
		f.NoteAnnouncement(n.ForBootstrap(), m)
		// A leader that waits for the founders to record its view queries no node, so it must be told of a restart.
		if own := &n.Record.InstanceRecord; m.State.Register == own.Instance && record.Current(&m.State.Record).Before(record.Current(own)) {
			f.ReportState(n.ForBootstrap(), m)
		}
	}
	if n.Role != member.Left && n.Reg.Serves() && record.LatestInstance(m.State) > n.Reg.Instance {
		n.Joiner.Hint(n.State, m.From.RPC)
		n.handleRemoval("a later instance of the cluster is running")
	}
	if n.leadsEndedGeneration(m) {
		n.handleRemoval("a later generation of the cluster has begun")
	}
	if n.Role == member.Left && len(n.Record.Votes) > 0 { // The node polls until its record shows the outcome.
		bootstrap.Learn(n.ForBootstrap(), m)
	}
	if n.Role != member.Absent && !n.HasLostLeader() && !n.isPromiseOvertaken(m) {
		n.handleInstanceReport(m)
		return
	}
	if !m.State.Lost && m.State.Register >= n.Record.Instance { // An instance that has ended delays no bootstrap.
		f.NoteMember(n.ForBootstrap(), m.State.Register)
	}
	if m.State.Register > f.Abandoned {
		n.Joiner.Hint(n.State, m.From.RPC)
	}
	bootstrap.Learn(n.ForBootstrap(), m)
	if n.isPromiseOvertaken(m) {
		n.handleRemoval("the other members continued in the previous generation")
		return
	}
	if n.recordShowsRemoval() || n.hasLostSlotTo(m) {
		n.handleRemoval("the other members decided on a view without this node")
	}
	f.NoteState(n.Now, m)
}

// hasLostSlotTo reports whether the sender of m holds the slot of this node's register in a newer view. The record
// need not show that removal, because it keeps the names of absent head nodes. A restart could seat only one of the two
// registers, and its first view may need both nodes.
func (n *Node) hasLostSlotTo(m *protocol.Message) bool {
	hasSameSlot := m.Standing != nil && m.State.Register == n.Reg.Instance && m.Standing.Slot == n.Reg.Slot
	return hasSameSlot && m.Standing.Seq > n.Reg.Accepted.Seq
}

// recordShowsRemoval reports whether the record contains a view at least as new as the register that omits this
// node. A restart would otherwise admit the removed incarnation again (G4).
func (n *Node) recordShowsRemoval() bool {
	r, a := &n.Record.InstanceRecord, &n.Reg.Accepted
	omitted := a.Seq != 0 && record.ShowsRemoval(r, n.Cfg.Self.Name, a.Seq)
	return omitted && !record.Current(r).Before(record.NewLifetime(n.Reg.Instance, a.Ballot.Generation()))
}

// DiscardUnlistedRegister gives up a register that has accepted no view and that the evidence omits, and reports
// whether it did. Such a register may have been removed, so its node must not lead a restart from it (G4). The node
// keeps the register until it is about to propose, because a pending view may need its vote.
func (n *Node) DiscardUnlistedRegister(evidence *record.InstanceRecord) bool {
	if !n.Reg.Serves() || n.Reg.Accepted.Seq != 0 || !record.ShowsRemoval(evidence, n.Cfg.Self.Name, 0) {
		return false
	}
	n.handleRemoval("the last recorded view does not include this node")
	n.WakeAt(n.Now)
	return true
}

// isPromiseOvertaken reports whether the sender of m follows a leader of an earlier generation than the one for which
// this node's register has been waiting.
func (n *Node) isPromiseOvertaken(m *protocol.Message) bool {
	stayedBehind := m.Answer != nil && m.Standing != nil && m.Standing.Ballot.Generation() < n.Reg.Promised.Generation()
	return stayedBehind && n.AwaitsNextGeneration() && n.HearsNoLeader()
}

// leadsEndedGeneration reports whether this node leads, although the sender of m knows that a later lifetime has begun.
// A leader with a lease believes only a member of that generation, because a record alone may come from an earlier
// cluster of the same name. Such a member exists only after a forced recovery. A leader's announcement has no Standing.
func (n *Node) leadsEndedGeneration(m *protocol.Message) bool {
	// Releases 0.3 and 0.4 begin a generation below its first epoch, so the recorded epoch counts too.
	began := min(record.FirstEpoch(m.State.Record.Generation), m.State.Record.Epoch)
	fromMember := m.Instance == n.Reg.Instance && (m.Standing == nil || m.Standing.Seq >= began)
	believes := n.Role == member.Leader && (!n.Reg.Leased(n.Now) || fromMember)
	return believes && record.NewLifetime(n.Reg.Instance, n.Reg.Promised.Generation()).Before(record.Current(&m.State.Record))
}

// HandleBootstrapProposal considers voting for a proposed lifetime of the cluster.
func (n *Node) HandleBootstrapProposal(m *protocol.Message) {
	if m.Version != 0 && max(n.Reg.Instance, n.HostInstance) < m.Instance && n.YieldRegisters(&m.State.Record) {
		// The node must vote before the host's group admits it again.
		n.Founder.DeferredProposal = m
		return
	}
	n.Founder.Vote(n.ForBootstrap(), m)
}

// YieldRegisters gives up all registers of this host, so that it can take part in a new instance, and reports whether
// it did. It does so only if the host has no leader, and if no restart of the top level will keep the registers. That
// is the case if their instance is abandoned, and is likely if the evidence contains a vote for another proposal.
func (n *Node) YieldRegisters(evidence *record.InstanceRecord) bool {
	if len(evidence.Votes) == 0 && max(n.Reg.Instance, n.HostInstance) > n.Founder.Abandoned || !n.HasLostLeader() {
		return false
	}
	n.handleRemoval("another instance of the cluster is about to start")
	n.yielded = true
	n.WakeAt(n.Now)
	return true
}

// dropUnsentVotes ends this node's part in a restart that an election has overtaken. A register that hears a leader
// refuses to promise the proposed generation, so the node has neither sent nor counted its vote. If the vote stayed,
// the node would confirm no roster and no anchor, and the voters for its own proposal could not rejoin.
func (n *Node) dropUnsentVotes() {
	if r := &n.Reg; len(n.Record.Votes) > 0 && r.HeartbeatAt != 0 && n.Now.Since(r.HeartbeatAt) < r.Calm() {
		n.Founder.Proposed = record.Lifetime{}
		n.Record.DropVotes(func(v *record.BootstrapVote) bool {
			return v.Instance == n.Reg.Instance && v.Generation > n.Reg.Promised.Generation()
		})
	}
}

// HandleBootstrapVote counts a vote, and starts the cluster if the proposal now has enough.
func (n *Node) HandleBootstrapVote(m *protocol.Message) {
	if n.Founder.CountVote(n.ForBootstrap(), m) {
		n.startLifetime()
	}
}

// startLifetime makes this node the first leader of the lifetime that it proposed, and proposes the first view. It
// drops the proposal instead if the node's register or vote has changed in the meantime.
func (n *Node) startLifetime() {
	l, roster, requests := n.Founder.Proposed, n.Founder.Roster, n.Founder.Requests
	entry := n.Cfg.VoterNamed(roster, n.Cfg.Self.Name)
	unlisted := entry == nil || entry.Incarnation != n.Reg.Incarnation || n.Reg.Serves() && entry.Slot != n.Reg.Slot
	if unlisted || !record.HasVote(&n.Record.InstanceRecord, l, n.Cfg.Self.Name) {
		n.Founder.Proposed = record.Lifetime{}
		return
	}
	seq, why := record.FirstEpoch(l.Generation), "founded"
	if n.Founder.Restarts {
		why = "restarted because the members could not elect a leader"
	}
	newcomers, complete := n.Founder.Newcomers(n.ForBootstrap(), roster), n.withChildGroups(roster, l)
	founders := n.Founder.FirstFounders(n.ForBootstrap())
	n.takeSlot(l, entry.Slot)
	n.Record.Begin(l, seq-1, roster, founders) // From here on, the proposal cannot be withdrawn.
	n.Record.StoreRoster(roster)
	n.Rosters = nil
	n.leadFirstView(l.Generation, seq, slotsIn(roster), newcomers, complete, why)
	n.Leader.SendFirstRoster(n.State)
	n.admitWaitingNodes(requests)
}

// withChildGroups adds the entries of the child groups that this node knows to the first roster of l. They are not
// members, but they name the groups' generations. Without them, a generation that was replaced could return (G4).
func (n *Node) withChildGroups(r *rules.Roster, l record.Lifetime) *rules.Roster {
	if last := n.AcceptedRoster(); last != nil && n.Reg.Instance == l.Instance {
		for _, e := range last.Entries {
			if e.Slot < n.Cfg.FirstVoterSlot() {
				r = r.With(e)
			}
		}
	}
	return r
}

// leadFirstView is how every generation begins: after a bootstrap, a restart, a recovery, or the root's request to form
// a group. This node leads, and proposes a view that has no predecessor, so a quorum of its own members decides it.
func (n *Node) leadFirstView(generation uint16, seq uint64, members, newcomers rules.Bitmap, r *rules.Roster, why string) {
	b := rules.NewBallot(generation, 1, n.Reg.Slot)
	n.HoldRoster(r)
	n.Role = member.Leader
	n.Follower = election.Follower{}
	n.Founder.Reset()
	n.Since = n.Now
	n.ResetLeader(leader.Term{Ballot: b, ElectedAt: n.Now, View: rules.Proposal{Ballot: b, Seq: seq, New: members, Old: members}, Roster: r})
	n.Emit(protocol.Event{Kind: protocol.EventBootstrapped, Ballot: b, To: seq, Leader: n.Cfg.Self.Name, Joined: n.NamesOf(members), Why: why})
	n.Leader.Begin(n.State, newcomers, why)
}

// admitWaitingNodes handles the join requests that this founder stored before it bootstrapped the cluster. It skips old
// requests, because a node that has stopped asking is probably down.
func (n *Node) admitWaitingNodes(l []protocol.PendingJoin) {
	// A node that still waits has asked all its contacts in this time.
	maxAge := time.Duration(1+len(n.Cfg.Contacts)) * n.Joiner.LongestPause(n.State, false)
	for _, r := range l {
		if n.Now.Since(r.ReceivedAt) < maxAge {
			n.answerJoinRequest(r.Message)
		}
	}
}

// confirmAnnouncement reports to the leader that this founder has the announced view on disk.
func (n *Node) confirmAnnouncement() {
	r, m := &n.Record, n.Founder.Announcement
	if m == nil || r.IsUnsaved() {
		return
	}
	n.Founder.Announcement = nil
	hasView := r.Instance == m.Instance && r.Epoch >= m.State.Record.Epoch
	// A copy may lack a vote that has ended the announced lifetime.
	if hasView && !r.Owner.Copied && !record.Forbids(&r.InstanceRecord, record.Current(&m.State.Record)) {
		report := n.reportOf(r.Instance, 1, r.Epoch)
		if r.Founders.Equal(&m.State.Record.Founders) {
			report.Wanted = n.Cfg.WantedFounders()
		}
		n.SendMessage(m.From.RPC, report)
	}
}

// reportOf returns a founder's report that it has a view on disk. The report contains the founder's list of founders,
// so that the leader counts no majority of an outdated list.
func (n *Node) reportOf(instance uint32, roster, epoch uint64) protocol.Message {
	founders := n.Record.Founders
	return protocol.Message{
		Kind: protocol.MessageHeld, Instance: instance, Version: roster, Epoch: epoch,
		Name: n.Record.Owner.Node, Founders: &founders,
	}
}

// reportRecordedView reports to the leader that this founder has the newest view on disk, so that the view can become
// the anchor. If it is the anchor already, the report only asks for the leader's word that no leader will continue from
// an earlier view. The founder repeats the report with backoff until it has that word. A leader reports to itself even
// if it is no founder, because it announces its record.
func (n *Node) reportRecordedView() {
	r, a := &n.Record, &n.Reg.Accepted
	mustReport := n.HasFounders() && (n.Cfg.IsFounder() || n.Role == member.Leader)
	switch {
	case !mustReport || n.Reg.State != rules.RegisterMember:
		return
	case !n.IsAcceptedDecided() || r.IsUnsaved() || r.IsSettled():
		return
	case !n.SameVoters(a.New, a.Old) && (r.Epoch != a.Seq || record.Forbids(&r.InstanceRecord, record.Current(&r.InstanceRecord))):
		return
	}
	t := &n.recordReport
	if t.epoch != a.Seq || t.leader != n.Reg.Leader() {
		*t = recordReport{epoch: a.Seq, leader: n.Reg.Leader()}
	}
	if !n.Now.Before(t.retryAt) {
		t.retryAt = n.Now.Add(protocol.Backoff(protocol.RetryInterval, protocol.MaxStepInterval, t.attempts))
		t.attempts++
		switch {
		case n.Role == member.Leader:
			if n.Leader.NoteRecorded(n.State, r.Holder(), a.Seq) {
				r.Settle(a.Seq)
			}
		case len(n.Rosters) > 0:
			n.SendMessage(n.AddressAt(n.Reg.Leader()), n.reportOf(n.Reg.Instance, n.Rosters[0].Hash, a.Seq))
		}
	}
	n.WakeAt(t.retryAt)
}

// recordReport is the retry state of a founder's report that it has a view on disk. It starts over for each epoch and
// each leader.
type recordReport struct {
	epoch    uint64
	leader   uint16
	attempts int
	retryAt  rules.Time
}

// handleInstanceReport handles another node's state if this node belongs to a working group or has left. It depends on
// the instance of the sender's register:
//   - For an earlier instance, the node replies with its own state, so that the sender gives up its register.
//   - For the same instance, a follower remembers the sender as a node to ask if heartbeats stop.
func (n *Node) handleInstanceReport(m *protocol.Message) {
	switch heard := m.State.Register; {
	case n.Role == member.Left || heard == 0:
	case heard < n.Reg.Instance:
		n.Founder.ReportState(n.ForBootstrap(), m)
	case n.Role != member.Leader:
		n.Joiner.Hint(n.State, m.From.RPC)
	}
}
