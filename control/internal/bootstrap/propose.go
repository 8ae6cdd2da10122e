package bootstrap

import (
	"slices"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// slowAnswerTime is how long an answer can take if its sender must first reconnect, because this node was down.
const slowAnswerTime = 2 * time.Second

// propose proposes the next lifetime if the rules allow it and it is this founder's turn. It reports whether it did.
func (f *Founder) propose(n Node) bool {
	known := f.mergedRecord(n, answerTTL(n))
	f.everyoneAnswered = f.allAnswered(n, &known)
	if f.closed != known.Closed {
		f.closed, f.viableSince = known.Closed, 0
	}
	f.Restarts = f.registersSurvive(n, &known)
	known.Closed = f.staysClosed(&known)
	f.votesProveEnd = len(record.PossiblyRunning(&known, 0)) > 0 && !f.lacksWitness(n)
	switch {
	case !f.isProposalViable(n, &known):
		f.viableSince = 0
		return false
	case f.viableSince == 0:
		f.viableSince = n.Now()
	}
	if f.heldBackByDuplicate(n) || f.shouldWaitForOthers(n, &known) {
		return false
	}
	if !f.Restarts && max(n.Register().Instance, n.Host().HostInstance) != 0 {
		n.YieldRegisters(&known) // MayTakePart would reject the proposal.
		return false
	}
	if n.DiscardUnlistedRegister(&known) {
		return false
	}
	f.Evidence = known
	f.pausedUntil = n.Now().Add(f.voteTimeout(n))
	if ready := f.readyFounders(n); f.Restarts {
		f.Proposed, f.Roster = f.nextGeneration(n, &known), f.rosterOfAnswers(n, ready)
	} else {
		f.Proposed, f.Roster = f.nextInstance(&known), f.rosterOfFounders(n, ready)
	}
	f.Roster = withAbsentHeads(n, f.Roster)
	f.proposeIdentity(n)
	f.Roster.Virtual = known.Virtual
	// A blank founder proposes only if no other can, and stays blank until its proposal succeeds.
	n.Record().Owner.Copied = f.isBlank(n, n.Config().Self.Name)
	n.Record().Merge(&f.Evidence)
	n.Record().VoteFor(f.Proposed, n.Config().Self.Name, f.Roster)
	f.Promise(n, f.Proposed)
	f.Votes = append(f.Votes, n.Config().Self.Name)
	f.askForVotes(n)
	return true
}

// nextInstance returns the instance after all those that are known to have been started or voted for. Frames carry no
// identity, so it also skips the instances of nodes that still run without any founder's record.
func (f *Founder) nextInstance(known *record.InstanceRecord) record.Lifetime {
	return record.Lifetime{Instance: max(lastInstance(known), known.Tried, f.joinersInstance, f.Abandoned) + 1, Generation: 1}
}

// isProposalViable reports whether the founder has waited long enough, and the votes of the nodes that answer would
// suffice. This keeps a founder from using up instance or generation numbers on proposals that must fail.
func (f *Founder) isProposalViable(n Node, known *record.InstanceRecord) bool {
	quiet := f.quietTime(n)
	if f.awaitsElection(n, known) {
		return false
	}
	if !f.hasWaitedEnough(n, quiet) {
		n.WakeAt(n.Now().Add(n.Config().FoundWait - quiet))
		return false
	}
	return len(known.Votes) <= record.MaxVotes && f.Suffices(n, known, func(name string) bool { return f.mayVote(n, name, answerTTL(n)) })
}

// shouldWaitForOthers reports whether the founder should delay its proposal: for another founder, for missing answers,
// or for the leases of an earlier lifetime. It gives one turn to each proposer before it. Those turns begin
// again whenever a record changes, so that two founders do not keep outbidding each other.
func (f *Founder) shouldWaitForOthers(n Node, known *record.InstanceRecord) bool {
	place := slices.Index(f.proposers(n, known), n.Config().Self.Name)
	// An earlier founder that misses probes is no proposer here, but counts itself as one. Once the records show a
	// failed attempt, every later founder gives it a turn, so that no two collide again.
	hasFailed := known.Tried > known.Instance || known.TriedGeneration > record.Current(known).Generation
	earlier := slices.Clone(n.Config().Founders[:slices.Index(n.Config().Founders, n.Config().Self.Name)])
	unheard := slices.DeleteFunc(earlier, func(name string) bool { return !hasFailed || !f.missesProbes(n, name) })
	wait := time.Duration(place+len(unheard)) * turnLength(n)
	// A silent voter may hold a register, and would lose its slot. A founder whose answer is the last to arrive would
	// be omitted too, and that answer could end each attempt (see shouldKeepProposal). The proposer might also be a
	// quorum by itself then, and run a cluster that no other host can join if the proposer's frames are dropped. A
	// founder that has almost waited long enough may have the first turn, and its proposal would collide with this one.
	isLate := func(name string) bool { return !f.mayVote(n, name, answerTTL(n)) }
	if slices.ContainsFunc(n.Config().Founders, isLate) || len(f.silentVoters(n, known)) > 0 {
		wait += slowAnswerTime
	}
	// Only a voter that has recorded a running instance waits for its lease itself (see oldLeaseMayRun).
	if f.closed || len(known.Votes) > 0 {
		wait = max(wait, leaseWait(n))
	}
	return place < 0 || n.WaitsUntil(f.viableSince.Add(wait))
}

// proposers returns the founders that may propose now: the one whose proposal is under way, and then the others in the
// configured order. A blank founder is among them only if all others are blank too, because it may have forgotten a
// proposal of its own. A founder drops out once it has missed a whole turn of queries. That can take two turns,
// because this node asks nothing during its own write, and the other founder may begin a write just before that ends.
func (f *Founder) proposers(n Node, known *record.InstanceRecord) []string {
	order := slices.Clone(n.Config().Founders)
	for _, v := range known.Votes {
		order = slices.Insert(slices.DeleteFunc(order, func(name string) bool { return name == v.Proposer }), 0, v.Proposer)
	}
	present := slices.DeleteFunc(order, func(name string) bool {
		return !f.mayVote(n, name, min(n.Now().Since(f.queriedAt[0]), 2*turnLength(n))) || f.hasLeft(name) || f.missesProbes(n, name)
	})
	if recorded := f.withRecords(n, present); len(recorded) > 0 {
		return recorded
	}
	return present
}

// turnLength returns how long a founder may show no progress before the next one proposes. A daemon answers nothing
// while it writes a vote, and such a write may take up to FoundWait.
func turnLength(n Node) time.Duration { return n.Config().FoundWait + 2*PollInterval(n) }

// readyFounders returns the founders that can take a slot, starting with this one. They include a founder that has not
// waited long enough to vote, because the proposer might be a quorum by itself without that founder.
func (f *Founder) readyFounders(n Node) []rules.Peer {
	ready := []rules.Peer{n.Self()}
	for _, name := range n.Config().Founders {
		if s := f.freshAnswer(n, name, answerTTL(n)); name != n.Config().Self.Name && s.isAvailable() {
			ready = append(ready, s.From)
		}
	}
	return ready
}

// rosterOfFounders returns the first roster of a new instance. It assigns slots to the ready founders in the order of
// the configured list. A head node with the deciding vote stays first, because it begins the instance without waiting
// for the other one, which may have failed since it answered.
func (f *Founder) rosterOfFounders(n Node, ready []rules.Peer) *rules.Roster {
	c := n.Config()
	if !n.Record().HasDecidingVote(f.Evidence) {
		ready = slices.SortedFunc(slices.Values(ready), func(a, b rules.Peer) int {
			return slices.Index(c.Founders, a.Name) - slices.Index(c.Founders, b.Name)
		})
	}
	r := new(rules.Roster)
	for i, p := range ready[:min(len(ready), rules.Slots-int(c.FirstVoterSlot()))] {
		r.Entries = append(r.Entries, rules.Entry{Slot: c.FirstVoterSlot() + uint16(i), Peer: p})
	}
	return r
}

// Proposer returns the address of the founder that should propose the first instance. It returns "" if that is this
// node, or if that founder is silent.
func (f *Founder) Proposer(n Node) string {
	if s := f.freshAnswer(n, n.Config().Founders[0], protocol.FreshFor); s.From.Name != n.Config().Self.Name && s.state.Register == 0 {
		return s.From.RPC
	}
	return ""
}

// askForVotes sends the proposal to every node that has not voted yet, among the proposed members, the founders, the
// nodes that the roster omits and the voters of the views that may still be running. It skips a founder that has not
// waited long enough. That founder would vote immediately if the roster names all founders (see includesAllFounders).
func (f *Founder) askForVotes(n Node) {
	m := protocol.Message{
		Kind: protocol.MessagePropose, Instance: f.Proposed.Instance, Version: uint64(f.Proposed.Generation),
		Roster: f.Roster, State: &record.BootstrapState{Record: f.Evidence},
	}
	asked := map[string]bool{}
	ask := func(name, rpc string) {
		if !asked[rpc] && !slices.Contains(f.Votes, name) && f.hasPeerWaited(n, name) {
			asked[rpc] = true
			n.SendMessage(rpc, m)
		}
	}
	for i := range f.Roster.Entries {
		ask(f.Roster.Entries[i].Name, f.Roster.Entries[i].RPC)
	}
	for i := range f.States {
		if p := &f.States[i].From; f.isOmitted(p.Name) {
			ask(p.Name, p.RPC)
		}
	}
	for _, p := range f.outgoingFounders(n, &f.Evidence) {
		ask(p.Name, p.RPC)
	}
	for _, v := range f.possibleVoters(&f.Evidence) {
		ask(v.Name, v.RPC)
	}
}

// voteTimeout returns how long a proposer waits for votes before it asks again. The timeout is short if the proposer
// has skipped FoundWait, so that one lost message does not cost the time that it has saved.
func (f *Founder) voteTimeout(n Node) time.Duration {
	if f.everyoneAnswered {
		return PollInterval(n)
	}
	return max(n.Config().FoundWait/2, 4*PollInterval(n))
}

// shouldKeepProposal reports whether a proposal that still lacks votes remains the best option. The founder must have
// learned nothing that the proposal does not account for. In addition, either enough of the nodes that were asked may
// still vote, or no other proposal could get enough votes. Each reason to withdraw is thus a new answer. Missing
// answers are none, because a slow disk keeps a daemon from asking and from answering.
func (f *Founder) shouldKeepProposal(n Node) bool {
	if !record.HasVote(&n.Record().InstanceRecord, f.Proposed, n.Config().Self.Name) || !f.hasWaitedEnough(n, f.quietTime(n)) {
		return false
	}
	known := f.asEvidence(n, f.mergedRecord(n, answerTTL(n)))
	outdated := !record.Covers(&f.Evidence, &known) || !f.Restarts && f.registersSurvive(n, &known)
	if outdated || !f.MayTakePart(n, f.Proposed) {
		return false
	}
	// A founder was asked only if the proposed roster has its current incarnation, or omits it on purpose. It
	// answers nothing while it stores its vote, so its last answer counts for a whole turn.
	asked := func(name string) bool {
		s, isFounder := f.answerOf(name), slices.Contains(n.Config().Founders, name)
		return f.mayVote(n, name, turnLength(n)) && (!isFounder || f.Roster.Held(&s.From) != nil || f.isOmitted(name))
	}
	return f.Suffices(n, &f.Evidence, func(name string) bool { return slices.Contains(f.Votes, name) || asked(name) }) ||
		!f.Suffices(n, &known, func(name string) bool { return f.mayVote(n, name, answerTTL(n)) })
}

// asEvidence returns known in the form in which it can be compared with Evidence. It omits the vote for this node's
// current proposal, and a restart ignores that the instance was closed.
func (f *Founder) asEvidence(n Node, known record.InstanceRecord) record.InstanceRecord {
	known.Closed = f.staysClosed(&known)
	known.Votes = slices.DeleteFunc(slices.Clone(known.Votes), func(v record.BootstrapVote) bool {
		return record.VotedFor(&v) == f.Proposed && v.Proposer == n.Config().Self.Name
	})
	return known
}

// WithdrawProposal cancels this node's own proposals, which no other node can complete, and reports whether there
// were any.
func (f *Founder) WithdrawProposal(n Node) bool {
	f.Proposed, f.Votes = record.Lifetime{}, nil
	return n.Record().DropVotes(func(v *record.BootstrapVote) bool { return v.Proposer == n.Config().Self.Name })
}

// staysClosed reports whether a shutdown has ended the instance. If registers survive, some members missed the
// shutdown, and the instance restarts.
func (f *Founder) staysClosed(known *record.InstanceRecord) bool { return known.Closed && !f.Restarts }
