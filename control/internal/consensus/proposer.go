package consensus

import (
	"slices"
	"strings"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
	"rollcall/view"
)

// Proposer is the part of a leader that runs the accept phase of Paxos. It knows which view is decided and which is
// under vote.
type Proposer struct {
	// Ballot is the ballot under which this node leads.
	Ballot rules.Ballot
	// ElectedAt is when this node became the leader.
	ElectedAt rules.Time
	// NoRemovalUntil delays removals after a leadership transfer, because a transfer does not wait for leases to end.
	NoRemovalUntil rules.Time
	// FormerLeader is the slot of the previous leader if it fell silent, and otherwise rules.Slots.
	FormerLeader uint16
	// FirstSeq is the sequence number of the first view of the instance or generation if this node began it, and
	// otherwise 0.
	FirstSeq uint64
	// StartSeq is the sequence number of the view with which this term began.
	StartSeq uint64
	// Newcomers is the set of members of a bootstrapped view that had no register when it was proposed.
	Newcomers rules.Bitmap

	// View is the newest view, either proposed or decided. Its field Old is the anchor.
	View rules.Proposal
	// Decided is set if View is decided.
	Decided bool
	// Committed is the sequence number of the last view that is known to be decided.
	Committed uint64
	// Roster names the nodes in the slots of View.
	Roster *rules.Roster
	// Before is the view that was decided before View. It is zero after an election.
	Before rules.Proposal
	// PreviousMembers is the set of members of the view before View, or of the anchor if that view is unknown.
	PreviousMembers rules.Bitmap
	// Recorded tracks which founders have recorded the voters of View.
	Recorded recordProgress
	change   protocol.Event // change describes what the current proposal changes, and why.
	// LastChange describes the last decided view. It is kept separately because the next view may be proposed in the
	// same step.
	LastChange protocol.Event
	// RemovedAsSilent is the set of members that the proposal removes for missed heartbeats. It is cleared once the
	// tally has accepted the proposal.
	RemovedAsSilent rules.Bitmap
	// RemovedAsStale is like RemovedAsSilent, for members whose daemons are unresponsive.
	RemovedAsStale rules.Bitmap

	// Failures holds the leader's verdicts on its members.
	Failures *Failures
	// Tenures holds, by slot, the assignments that this leader has made.
	Tenures map[uint16]Tenure

	// HeartbeatChanged is set if this step must update the contents of the heartbeats.
	HeartbeatChanged bool
	// SendNow is set if a heartbeat must also leave immediately.
	SendNow bool
	// RecentlyRemoved is the set of removed members that still receive heartbeats, so that they learn of their removal.
	RecentlyRemoved rules.Bitmap
	// NotifyUntil is the last round in which RecentlyRemoved receive heartbeats.
	NotifyUntil    uint64
	forwardedEpoch uint64     // forwardedEpoch is the epoch of the level above that the heartbeats carry.
	announceAt     rules.Time // announceAt is when Announce next notifies the contacts that are not voters.
}

// Tenure records when a slot was assigned to its current holder.
type Tenure struct {
	// Round is the last round before the assignment.
	Round uint64
	// At is the time of the assignment.
	At rules.Time
	// Seq is the view since which the slot has been occupied, by this holder or its predecessors.
	Seq uint64
}

// InView returns the slots of all views that may still be decided.
func (p *Proposer) InView() rules.Bitmap {
	if p.Decided {
		return p.View.New
	}
	return p.View.New.Or(p.View.Old).Or(p.PreviousMembers)
}

// WithdrawProposal returns to the previous view after the tally has rejected a proposal, because a member that it
// removes for silence was heard in the meantime. The proposal was never sent.
func (p *Proposer) WithdrawProposal(n *member.State) {
	p.HeartbeatChanged, p.SendNow = true, true
	if p.RemovedAsSilent.Or(p.RemovedAsStale).Empty() {
		return
	}
	for s := p.RemovedAsSilent.First(); s < rules.Slots; s = p.RemovedAsSilent.Next(s + 1) {
		if p.HasHeardFrom(n, s) && !p.Failures.Rebooted.Has(s) {
			p.Failures.clear(s)
		}
	}
	p.View, p.Decided, p.RemovedAsSilent, p.RemovedAsStale = p.Before, true, rules.Bitmap{}, rules.Bitmap{}
	p.PreviousMembers = p.View.New
	if n.Children != nil {
		n.Children.Proposed = nil
	}
}

// ProposeChildStates proposes the next view if the state of a child group has changed.
func (p *Proposer) ProposeChildStates(n *member.State) {
	if n.Children == nil || !p.Decided {
		return
	}
	changed, shrinks := n.Children.Changed(p.View.New)
	if !changed {
		return
	}
	pace := n.Children.Pace
	switch {
	case shrinks && n.Children.Shrank:
		pace = n.Cfg.Interval
	case shrinks:
		pace = 0
	case n.Children.IsEmpty():
		pace = min(pace, 2*n.Cfg.JoinWindow)
	}
	if p.HasPaused(n, pace) {
		p.Propose(n, p.View.New, p.Roster, protocol.Event{})
	}
}

// HasPaused reports whether the given time has passed since the last view was decided. If not, it requests a step
// for that moment.
func (p *Proposer) HasPaused(n *member.State, pace time.Duration) bool {
	due := n.Children.DecidedAt.Add(pace)
	if n.Children.DecidedAt == 0 || !n.Now.Before(due) {
		return true
	}
	n.WakeAt(due)
	return false
}

// HasCaughtUp reports whether nothing is left to learn about the child groups: their leaders have answered under
// this ballot with the expected generations, and the last view contains their newest states.
func (p *Proposer) HasCaughtUp(n *member.State) bool {
	if n.Children == nil {
		return true
	}
	t := n.Tally
	for s := p.View.New.First(); s < rules.FirstSeat; s = p.View.New.Next(s + 1) {
		entry := p.Roster.At(s)
		if entry == nil || t.Heard[s].Answered == 0 || t.Members[s].Below.Generation < entry.Below.Generation() {
			return false
		}
	}
	changed, _ := n.Children.Changed(p.View.New)
	return !changed
}

// Propose puts a view to the vote with the next heartbeat. It does nothing if the founders must first record the
// last view, or if the view's digest cannot be computed yet.
func (p *Proposer) Propose(n *member.State, members rules.Bitmap, r *rules.Roster, why protocol.Event) {
	if p.AwaitsFounders(n, members) {
		return
	}
	seq, anchor := p.nextAnchor(n)
	digest, ok := p.digest(n, seq, members, r)
	if !ok {
		return
	}
	for s := members.First(); s < rules.Slots; s = members.Next(s + 1) {
		if !p.View.New.Has(s) {
			p.Failures.MissedBefore[s] = 0
		}
	}
	p.Before, p.PreviousMembers = p.View, p.View.New
	p.View = rules.Proposal{Ballot: p.Ballot, Seq: seq, Digest: digest, Roster: r.Version(), New: members, Old: anchor}
	p.Decided, p.Roster = false, r
	p.HeartbeatChanged, p.SendNow = true, true
	p.change = why
	p.change.From, p.change.To, p.change.Ballot, p.change.Verdict = p.Committed, seq, p.Ballot, n.Now
	n.LastProposal = member.OwnProposal{Digest: digest, Change: p.change}
}

// digest returns the digest of a view that is about to be proposed, or false if it cannot be computed yet. At level 0
// the digest is the hash of the view (see package view), and every member compares it with the view that it installs.
func (p *Proposer) digest(n *member.State, seq uint64, members rules.Bitmap, r *rules.Roster) (uint64, bool) {
	generation := p.Ballot.Generation()
	if n.Children != nil {
		_, table := n.VMTable(r)
		return n.Children.Compose(n.Reg.Instance, generation, seq, members, table, n.ChildReport)
	}
	v := n.BuildView(n.Reg.Instance, generation, seq, members, r)
	if v == nil { // The roster lacks a member. That violates an invariant, so the view must not be proposed.
		return 0, false
	}
	return v.Hash(), true
}

// Decide records that the proposal has a quorum, and announces that in an immediate heartbeat. Removed members keep
// receiving heartbeats for k more rounds, so that they learn of their removal.
func (p *Proposer) Decide(n *member.State) {
	t := n.Tally
	before := p.Committed
	p.Decided, p.Committed = true, p.View.Seq
	p.HeartbeatChanged, p.SendNow = true, true
	p.UpdateAnchor(n)
	if n.Children != nil {
		n.Children.Decide(n.Now, p.View.New)
	}
	p.change.Commit = n.Now
	p.change.Rounds = int(t.Quorate-t.Proposed) + 1
	if p.PreviousMembers.Has(p.FormerLeader) && !p.View.New.Has(p.FormerLeader) {
		// A later reply means that the former leader returned and then failed again, which needed no election.
		if t.Heard[p.FormerLeader].EchoAt < p.ElectedAt {
			// The first view without the former leader also needed the round trip of the election.
			p.change.Rounds++
		}
		p.FormerLeader = rules.Slots
	}
	if p.change.To != p.View.Seq { // The view was under vote when this node was elected.
		e := n.LastProposal.ChangeOf(p.View.Digest)
		e.From, e.To, e.Ballot, e.Commit, e.Rounds = before, p.View.Seq, p.Ballot, n.Now, p.change.Rounds
		p.change = e
	}
	p.LastChange = p.change
	if t.Round > p.NotifyUntil {
		p.RecentlyRemoved = rules.Bitmap{}
	}
	p.NotifyUntil, p.RecentlyRemoved = t.Round+uint64(n.Cfg.Rounds), p.RecentlyRemoved.Or(p.PreviousMembers).Minus(p.View.New)
	p.Failures.keepMembers(p.View.New)
}

// A decision needs a joint quorum: a quorum of the proposed view and a quorum of its anchor. The anchor is the newest
// view that the leader knows a majority of the founders to have on disk. The leader needs the same joint quorum to keep
// its leadership and to extend leases. This makes a restart safe (see package bootstrap). If a majority of the founders
// finds that the views on their disks can no longer reach a quorum, then no part of the old cluster can still be
// running, not even behind a partition.
//
// The founders record each decided view, but decisions do not wait for these writes. Once a majority has recorded a
// view, that view becomes its own anchor. Heartbeats announce this under the same sequence number, and the registers
// store it. A view that is proposed earlier inherits the previous view's anchor. It also skips a sequence number,
// because a register would otherwise mistake the anchor (Proposal.Old) for the members of the preceding view.
//
// While a majority of the founders is down, the group keeps running but can shrink only to half of the anchor. A group
// without founders is re-formed by the level above if it loses its quorum, so each of its decided views is its own
// anchor immediately.

// recordProgress tracks which founders have stored the voters of the leader's view on disk.
type recordProgress struct {
	// Since is the sequence number of the first view with the current voters.
	Since    uint64
	founders []string
}

// nextAnchor returns the sequence number of the next view, and the members of that view's anchor.
func (p *Proposer) nextAnchor(n *member.State) (seq uint64, members rules.Bitmap) {
	v := &p.View
	if n.SameVoters(v.New, v.Old) {
		return v.Seq + 1, v.New
	}
	return v.Seq + 2, v.Old
}

// AwaitsFounders reports whether the founders must record the last view before a view of the given members may
// follow it. That is the case if those members are no quorum of the anchor.
func (p *Proposer) AwaitsFounders(n *member.State, members rules.Bitmap) bool {
	_, anchor := p.nextAnchor(n)
	return p.Decided && !n.SameVoters(anchor, p.View.New) && !n.IsQuorum(members, anchor)
}

// UpdateAnchor updates the anchor, and what the founders must record, after the leader's view has been decided.
func (p *Proposer) UpdateAnchor(n *member.State) {
	if !n.HasFounders() || n.SameVoters(p.View.New, p.View.Old) {
		p.View.Old = p.View.New
	}
	if !n.SameVoters(p.View.New, p.PreviousMembers) || p.Recorded.Since == 0 {
		p.Recorded = recordProgress{Since: p.View.Seq}
		p.announceAt = 0 // Announce the view now, because founders that have left must record it too.
	}
}

// NoteRecorded notes that a founder has the voters of the given epoch on disk. Once a majority of the founders does,
// the view becomes its own anchor.
func (p *Proposer) NoteRecorded(n *member.State, name string, epoch uint64) {
	w := &p.Recorded
	if !p.Decided || w.Since == 0 || epoch < w.Since || epoch > p.View.Seq || !slices.Contains(n.Cfg.Founders, name) {
		return
	}
	if !slices.Contains(w.founders, name) {
		w.founders = append(w.founders, name)
	}
	if 2*len(w.founders) > len(n.Cfg.Founders) && !n.SameVoters(p.View.New, p.View.Old) {
		p.View.Old, p.HeartbeatChanged = p.View.New, true
	}
}

// IsAnchorSettled reports whether a quorum of the voters knows that the leader's view is its own anchor. No later
// leader will then continue from an earlier view.
func (p *Proposer) IsAnchorSettled(n *member.State) bool {
	informed := rules.Bitmap{}
	for s := p.View.New.First(); s < rules.Slots; s = p.View.New.Next(s + 1) {
		if a := &n.Tally.Members[s].Accepted; a.Ballot == p.Ballot && a.Seq == p.View.Seq && n.SameVoters(a.New, a.Old) {
			informed.Set(s)
		}
	}
	return p.Decided && n.SameVoters(p.View.New, p.View.Old) && n.IsQuorum(informed, p.View.New)
}

// DecidedDigest returns the digest of the last view that is known to be decided, or 0 if an earlier leader proposed
// it.
func (p *Proposer) DecidedDigest() uint64 {
	switch {
	case p.Decided:
		return p.View.Digest
	case p.Before.Seq == p.Committed:
		return p.Before.Digest
	}
	return 0
}

// SigningKey returns the number of the key that signs heartbeats. The leader switches to its newest key once every
// member has confirmed that it has the same key.
func (p *Proposer) SigningKey(n *member.State) uint8 {
	r := &n.Reg
	id := r.Keys[r.Newest%rules.KeySlots]
	if r.Newest == r.Key || id == 0 {
		return r.Key
	}
	all := p.View.New
	if !p.Decided { // The members of the anchor still vote, so they need the key too.
		all = all.Or(p.View.Old)
	}
	all.Clear(r.Slot)
	for s := all.First(); s < rules.Slots; s = all.Next(s + 1) {
		if n.Tally.Heard[s].Answered == 0 || n.Tally.Members[s].Keys[r.Newest%rules.KeySlots] != id {
			return r.Key
		}
	}
	return r.Newest
}

const (
	// minDaemonTimeout is the shortest time that the kernel waits for the leader's daemon. With very short intervals,
	// it lets a leader survive a few milliseconds without CPU time.
	minDaemonTimeout = 10 * time.Millisecond

	// initialDaemonTimeout replaces minDaemonTimeout for the first newLeaderPeriod of a term. A new leader's daemon has
	// just proved that it runs, and it has many RPCs to send and answer. Any successor would be equally busy, so with a
	// shorter timeout leadership would keep moving between hosts that are short of CPU time.
	initialDaemonTimeout = 3 * minDaemonTimeout
	newLeaderPeriod      = 250 * time.Millisecond
)

// DaemonTimeout returns how many rounds the kernel may wait for this leader's daemon before it gives up leadership.
// The limit is at its maximum while members of a bootstrapped view are starting.
func (p *Proposer) DaemonTimeout(n *member.State) uint32 {
	for s := p.View.New.First(); s < rules.Slots; s = p.View.New.Next(s + 1) {
		if s != n.Reg.Slot && p.IsStarting(n, s) {
			return rules.RoundsMax
		}
	}
	timeout, i := minDaemonTimeout, n.Cfg.Interval
	if settled := p.ElectedAt.Add(newLeaderPeriod); n.Now.Before(settled) && i < initialDaemonTimeout {
		timeout = initialDaemonTimeout
		n.WakeAt(settled)
	}
	return uint32(min((timeout+i-1)/i, rules.RoundsMax))
}

// ForwardEpoch sends a heartbeat immediately if the level above has announced a new epoch, so that members need not
// wait for the next round.
func (p *Proposer) ForwardEpoch(n *member.State) {
	if n.Upper != nil && n.Upper.Epoch != p.forwardedEpoch {
		p.forwardedEpoch = n.Upper.Epoch
		p.HeartbeatChanged, p.SendNow = true, true
	}
}

// NextRoundEnd returns when the next heartbeat round can be evaluated.
func (p *Proposer) NextRoundEnd(n *member.State) rules.Time {
	t, replyTimeout := n.Tally, rules.MissedAfter(n.Cfg.Interval)
	at := max(t.DueAt, n.Now).Add(replyTimeout)
	for b := range uint64(64) {
		if end := t.SentTime(t.Round - b).Add(replyTimeout); t.Counted>>b&1 == 1 && n.Now.Before(end) {
			at = min(at, end)
		}
	}
	return at
}

// Announce tells the contacts that are not voters that this cluster is running, and who its voters are. Joining
// nodes ask the contacts first, and a founder among them must not bootstrap another instance.
func (p *Proposer) Announce(n *member.State) {
	if n.Upper != nil || !p.Decided { // Only the root announces the cluster.
		return
	}
	if n.Now.Before(p.announceAt) {
		n.WakeAt(p.announceAt)
		return
	}
	p.announceAt = 0
	voters := rules.Voters(n.Cfg.Level, p.View.New)
	for _, to := range n.Cfg.Contacts[:min(len(n.Cfg.Contacts), rules.Slots)] {
		if slices.ContainsFunc(p.Roster.Seats, func(s rules.Entry) bool { return isContact(&s.Peer, to) && voters.Has(s.Slot) }) {
			continue
		}
		n.SendMessage(to, protocol.Message{
			Kind: protocol.MessageState, Instance: n.Reg.Instance,
			State: &record.FoundState{Register: n.Reg.Instance, Record: n.Record.InstanceRecord},
		})
		p.announceAt = n.Now.Add(n.Cfg.FoundWait / 4)
		n.WakeAt(p.announceAt)
	}
}

// isContact reports whether a contact refers to p, by address or by name.
func isContact(p *rules.Peer, contact string) bool {
	name, _, _ := strings.Cut(contact, ":")
	return p.RPC == contact || p.Name == name
}

// Responsive returns the members of a set whose kernels answered recently and whose daemons are running.
func (p *Proposer) Responsive(n *member.State, of rules.Bitmap) (awake rules.Bitmap) {
	for s := of.First(); s < rules.Slots; s = of.Next(s + 1) {
		if n.MemberStates != nil && n.MemberStates[s] == view.Alive && p.HeardRecently(n, s) {
			awake.Set(s)
		}
	}
	return awake
}

// AskToLead asks the first successor in a set to start an election, and returns its slot.
func (p *Proposer) AskToLead(n *member.State, of rules.Bitmap) (successor uint16) {
	successor = n.FirstSuccessor(of, n.Reg.Slot)
	n.SendFrame(rules.Of(successor), rules.Frame{Kind: rules.KindHandOver, To: successor, Ballot: p.Ballot})
	return successor
}

// HeardRecently reports whether a member has answered a heartbeat within the last two intervals.
func (p *Proposer) HeardRecently(n *member.State, slot uint16) bool {
	at := n.Tally.Heard[slot].EchoAt
	return at != 0 && n.Now.Since(at) < 2*n.Cfg.Interval
}

// IsStarting reports whether a member of a bootstrapped view may still be setting up its register. Such a member has
// voted by message, and its kernel has not been heard yet.
func (p *Proposer) IsStarting(n *member.State, slot uint16) bool {
	return p.Newcomers.Has(slot) && p.FirstSeq == p.View.Seq && !p.HasHeardFrom(n, slot) && n.Now.Since(p.ElectedAt) < protocol.AdmissionTimeout
}

// OwnSlots returns this host's slots in the group. Above level 0 the host may also have the slot of a child group.
// Replies from these slots prove nothing about the network.
func (p *Proposer) OwnSlots(n *member.State) rules.Bitmap {
	b := rules.Of(n.Reg.Slot)
	if n.Cfg.Level > 0 {
		for i := range p.Roster.Seats {
			if s := &p.Roster.Seats[i]; s.Name == n.Cfg.Self.Name {
				b.Set(s.Slot)
			}
		}
	}
	return b
}

// OtherVoters returns the voters of the view that run on other hosts.
func (p *Proposer) OtherVoters(n *member.State) rules.Bitmap {
	return rules.Voters(n.Cfg.Level, p.View.New).Minus(p.OwnSlots(n))
}

// HasHeardFrom reports whether a member has answered the prepare, a heartbeat or, after the election, a probe.
func (p *Proposer) HasHeardFrom(n *member.State, slot uint16) bool {
	h := &n.Tally.Heard[slot]
	return h.EchoAt != 0 || h.AnswerAt > p.ElectedAt
}

// RemovalDeadline returns the last round for which a removal waits, so that other suspects can answer or fail too.
func (p *Proposer) RemovalDeadline(n *member.State) uint64 {
	return n.Tally.Round + 1 + uint64(rules.SuspectAfter(n.Cfg.Rounds))
}

// HasLeaseEnded reports whether a lease that was last extended by a reply at the given time has certainly ended.
func (p *Proposer) HasLeaseEnded(n *member.State, at rules.Time) bool {
	return rules.LeaseEnded(n.Now, p.NoRemovalUntil, at, n.Cfg.LeaseLength())
}

// MembersLacking returns the names of the members whose daemons have answered without the given health bit.
func (p *Proposer) MembersLacking(n *member.State, t *rules.Tally, bit uint16) (old []string) {
	members := p.View.New
	for s := members.First(); s < rules.Slots; s = members.Next(s + 1) {
		if s != n.Reg.Slot && t.Heard[s].Answered != 0 && t.Members[s].Health&bit == 0 {
			old = append(old, n.NameOf(s))
		}
	}
	return old
}
