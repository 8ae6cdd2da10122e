package bootstrap

import (
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// Vote votes for a proposed lifetime, unless anything that this node knows forbids it.
func (f *Founder) Vote(n Node, m *protocol.Message) {
	l := record.NewLifetime(m.Instance, uint16(m.Version))
	if !record.Current(&n.Record().InstanceRecord).Before(l) || !f.MayTakePart(n, l) {
		return
	}
	if f.oldLeaseMayRun(n, &m.State.Record) {
		f.DeferredProposal = m
		return
	}
	votesProveEnd := len(record.PossiblyRunning(&m.State.Record, 0)) > 0
	mustWait := n.Config().IsFounder() && !votesProveEnd && f.quietTime(n) < n.Config().FoundWait
	if mustWait && !f.includesAllFounders(n, m) {
		return
	}
	for i := range n.Record().Votes {
		if v := &n.Record().Votes[i]; l.Before(record.VotedFor(v)) || record.VotedFor(v) == l && v.Proposer != m.From.Name {
			return
		}
	}
	// If the vote is already stored, the proposer has asked again, because the vote was delayed or lost.
	if !record.HasVote(&n.Record().InstanceRecord, l, m.From.Name) && !f.storeVote(n, m, l) {
		return
	}
	if f.votedAt = n.Now(); f.Promise(n, l) {
		n.SendMessage(m.From.RPC, protocol.Message{Kind: protocol.MessageVote, Instance: m.Instance, Version: m.Version})
	} else {
		f.DeferredProposal = m
	}
}

// storeVote stores a vote for the proposal m of l in place of this node's own proposal, and reports whether it did.
func (f *Founder) storeVote(n Node, m *protocol.Message, l record.Lifetime) bool {
	f.WithdrawProposal(n)
	own := n.Record().InstanceRecord
	own.Closed = own.Closed && own.Instance != l.Instance
	if !n.Config().IsFounder() {
		own.Votes = nil // Only the founders' votes show what may have begun (see mergedRecord).
	}
	if !record.Covers(&m.State.Record, &own) {
		return false // The proposer is unaware of an instance that may be running, or of its current voters.
	}
	f.viableSince = 0
	n.Record().LearnFounders(&m.State.Record.Founders)
	n.Record().VoteFor(l, m.From.Name, m.Roster)
	return record.HasVote(&n.Record().InstanceRecord, l, m.From.Name) // The record may be full.
}

// ShouldForgetVotes reports whether a node that is no founder and has no register should drop its votes and take a new
// incarnation. That has the effect of a reboot, which such votes never survive. The node does so if its last vote is in
// the way, and the proposer has not shown that proposal for a whole turn, which is longer than a write to its disk.
//
// A vote for an instance is in the way of restarting the previous one. A vote for a restart is in the way only of a
// running cluster. The node otherwise keeps it, because the first view needs this incarnation.
func (f *Founder) ShouldForgetVotes(n Node) bool {
	votes := n.Record().Votes
	return slices.ContainsFunc(votes[max(len(votes)-1, 0):], func(v record.BootstrapVote) bool {
		mayForget := !n.Config().IsFounder() && n.Register().State == rules.RegisterVacant
		proposer := f.freshAnswer(n, v.Proposer, turnLength(n))
		isOpen := n.Now().Since(f.votedAt) <= turnLength(n) || record.HasVote(&proposer.state.Record, record.VotedFor(&v), v.Proposer)
		return mayForget && !isOpen && (v.Generation == 1 || f.DescribeRunningInstance(n.Now(), f.States) != "")
	})
}

// VotedInstance returns the latest instance in this node's votes and in those of recent answers, or 0 if there are
// none.
func (f *Founder) VotedInstance(n Node) (instance uint32) {
	votes := slices.Clone(n.Record().Votes)
	for i := range f.States {
		votes = append(votes, f.freshAnswer(n, f.States[i].From.Name, answerTTL(n)).state.Record.Votes...)
	}
	for i := range votes {
		instance = max(instance, votes[i].Instance)
	}
	return instance
}

// CountVote counts a vote for this founder's proposal, and reports whether the proposal now has enough votes.
func (f *Founder) CountVote(n Node, m *protocol.Message) bool {
	if record.NewLifetime(m.Instance, uint16(m.Version)) != f.Proposed || slices.Contains(f.Votes, m.From.Name) {
		return false
	}
	// The first view would name an incarnation that no longer exists. The new one must not take its place, because it
	// may have forgotten a vote for a later lifetime (G3). The founder therefore queries again for another proposal.
	if e := f.Roster.Named(m.From.Name); e != nil && e.Incarnation != m.From.Incarnation {
		f.WithdrawProposal(n)
		f.nextQueryAt, f.pausedUntil = n.Now(), n.Now().Add(PollInterval(n))
		return false
	}
	f.Votes = append(f.Votes, m.From.Name)
	return f.votesSuffice(n)
}

// votesSuffice reports whether the proposal has enough votes, and this node has learned nothing since that invalidates
// it.
func (f *Founder) votesSuffice(n Node) bool {
	known := f.asEvidence(n, n.Record().InstanceRecord)
	if !f.hasWaitedEnough(n, f.quietTime(n)) || !f.MayTakePart(n, f.Proposed) || !f.Promise(n, f.Proposed) || !record.Covers(&f.Evidence, &known) {
		return false
	}
	return f.Suffices(n, &f.Evidence, func(name string) bool { return slices.Contains(f.Votes, name) })
}

// Suffices reports whether the given votes, which include this founder's, allow a new lifetime. They must include a
// majority of the founders, or the deciding vote of two head nodes. In every view from which an earlier lifetime may
// continue, the remaining voters must be no quorum.
//
// A founder that has left still keeps its record, so it helps a running cluster to restart. It helps neither to begin
// an instance, nor to undo a shutdown. Nor does it help if absent head nodes count, because it takes no seat.
func (f *Founder) Suffices(n Node, known *record.InstanceRecord, votes func(name string) bool) bool {
	leaversCount := f.Restarts && !f.closed && !n.Config().CountsAbsentHeads()
	founders := f.holders(n, func(name string) bool { return votes(name) && (!f.hasLeft(name) || leaversCount) })
	isMajority := f.quorums(n, known).AreMetBy(founders) && f.coversLastMajority(n, known, votes)
	mayContinue := func(old record.BootstrapVote) bool {
		return record.IsQuorum(&old, func(name string) bool { return name != "" && !votes(name) })
	}
	return (isMajority || f.hasDecidingVote(n, known, founders)) && !slices.ContainsFunc(record.PossiblyRunning(known, f.Abandoned), mayContinue)
}

// hasDecidingVote reports whether this founder may act for both of two recorded head nodes. If its file has another
// list, that list needs its own majority. After a shutdown, the founder then waits, so that an operator can abandon
// the instance together with the recorded list.
func (f *Founder) hasDecidingVote(n Node, known *record.InstanceRecord, voting []record.Holder) bool {
	configured := n.Config().Founders
	fileAgrees := known.Founders.Is(configured) || (!f.closed && record.Quorums{configured}.AreMetBy(voting))
	return fileAgrees && n.Record().HasDecidingVote(*known)
}

// hasLeft reports whether the named node has answered that it left at the operator's request.
func (f *Founder) hasLeft(name string) bool {
	return f.answerOf(name).state.Left
}

// mayVote reports whether a node can be expected to vote, judging by its recent answer. The node must be available, and
// must have waited long enough.
func (f *Founder) mayVote(n Node, name string, maxAge time.Duration) bool {
	if name == n.Config().Self.Name {
		return true
	}
	return f.freshAnswer(n, name, maxAge).isAvailable() && f.hasPeerWaited(n, name)
}

// hasPeerWaited reports whether a node's last answer shows that it need not wait any longer. Only founders wait,
// and only if the votes will not prove that the last instance has ended.
func (f *Founder) hasPeerWaited(n Node, name string) bool {
	s := f.answerOf(name).state
	return f.votesProveEnd || s.Lost || !slices.Contains(n.Config().Founders, name) ||
		f.hasWaitedEnough(n, time.Duration(s.QuietMS)*time.Millisecond)
}

// isAvailable reports whether the peer can take a slot in a new lifetime. It must have an incarnation, and must either
// have no register or have lost its leader.
func (s PeerState) isAvailable() bool {
	hasLeader := s.state.Register != 0 && !s.state.Lost
	return s.From.Incarnation != 0 && !hasLeader
}
