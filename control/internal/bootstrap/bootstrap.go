package bootstrap

import (
	"slices"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// Founder is a node's part in starting a lifetime of the cluster. A lifetime is either a new instance or, if registers
// of the last instance survive, its next generation (see next_generation.go).
//
// The procedure resembles one round of Paxos, with votes that are stored on disk:
//   - Query. A founder that has no register, or has long lost its leader, asks for the state of the other founders and
//     of the voters that the newest record lists.
//   - Wait. The founder continues once a majority of the founders has heard from no member for FoundWait. It may
//     continue sooner if every node that could know of a running instance has answered, or if the votes will prove that
//     the last instance has ended (see hasWaitedEnough).
//   - Propose. The first eligible founder in the configured list proposes the next lifetime.
//   - Vote. A voter stores its vote before it sends it, and from then on takes part in no earlier lifetime.
//   - Start. The proposer needs the votes of a majority of the founders. In addition, in every view from which an
//     earlier lifetime may continue (record.PossiblyRunning), the voters that have not voted must be no quorum.
//
// The answers to the query cannot replace the votes. A node that reports that it has no register could still receive a
// delayed roster of the old lifetime and join it. A vote rules that out.
//
// The first view contains all nodes in the proposed roster, even those whose votes have not arrived. Its quorums
// therefore intersect every majority of those nodes.
//
// Votes can take long, because the proposal and each vote wait for a disk. The proposer therefore keeps its proposal
// and repeats its request until another proposal would have a better chance (see shouldKeepProposal).
type Founder struct {
	// MemberHeardAt is when this node last heard from a member of any instance.
	MemberHeardAt rules.Time
	// nextQueryAt is when the next round of queries is due.
	nextQueryAt rules.Time
	// viableSince is the time since which the nodes that answer would have enough votes, or zero if they would not.
	viableSince      rules.Time
	everyoneAnswered bool // everyoneAnswered caches the result of allAnswered.
	// votesProveEnd is set if the last instance may still be running. The votes then prove that it has ended, so there
	// is no need to wait for FoundWait.
	votesProveEnd     bool
	joinerHasRegister bool // joinerHasRegister is set if a node that asked to join holds a register.
	// States holds the newest answer of each founder or voter.
	States   []PeerState
	election struct{ since, checkedAt rules.Time } // the period in which an election has been possible
	// Abandoned is the highest instance that the operator has declared dead in the present outage.
	Abandoned uint32
	// Waiting counts the nodes that wait for a cluster.
	Waiting waitingNodes
	// Duplicate watches for another cluster with the same name and key.
	Duplicate        duplicateWatch
	ignoresDuplicate bool // ignoresDuplicate is set if the operator has abandoned any instance.
	// Requests holds the join requests that KeepRequest has stored.
	Requests []protocol.PendingJoin

	// Proposed is the lifetime for which this founder awaits votes, or zero if there is none.
	Proposed record.Lifetime
	// Restarts is set if registers of the last instance survive, so that the proposal is for its next generation.
	Restarts bool
	// pausedUntil is the time before which this founder neither makes nor repeats a proposal.
	pausedUntil rules.Time
	// Roster names the members of the proposed first view.
	Roster *rules.Roster
	// Evidence is all that the founders and voters knew when the proposal was made.
	Evidence record.InstanceRecord
	// Votes lists the nodes that have voted for the proposal.
	Votes []string
	// DeferredProposal is a proposal that this node votes for once its register has promised the generation, its
	// host has given up its registers, or any old lease has ended.
	DeferredProposal *protocol.Message

	// Announcement is a leader's announcement that this founder must confirm once it is on disk.
	Announcement *protocol.Message
}

// PeerState is the answer of a founder or voter to a query.
type PeerState struct {
	From  rules.Peer
	at    rules.Time
	state record.FoundState
	// leader is the name of the leader that the sender follows, which shows that its instance is running. It is empty
	// if the sender follows none.
	leader string
	// Holds describes the sender's register at the top level, or is nil if it has none.
	Holds *protocol.Standing
}

// Reset discards the proposal, the answers and the waiting nodes, once this node belongs to a group.
func (f *Founder) Reset() { *f = Founder{MemberHeardAt: f.MemberHeardAt, Abandoned: f.Abandoned} }

// Poll queries the other founders and, when the rules allow it, proposes the next lifetime and asks for votes. It
// reports whether the proposal has enough votes.
func (f *Founder) Poll(n Node) bool {
	if len(n.Config().Founders) == 0 || !n.Config().IsFounder() && len(n.Record().Votes) == 0 {
		// Other nodes query only if they have voted, to learn the outcome.
		return false
	}
	if n.Host().HostLeader != "" {
		f.NoteMember(n, n.Host().HostInstance)
	}
	pollInterval := f.PollInterval(n)
	if f.nextQueryAt == 0 || !n.Now().Before(f.nextQueryAt) {
		f.nextQueryAt = n.Now().Add(pollInterval)
		for _, to := range f.queryTargets(n, 4*pollInterval, n.KnownDaemons()) {
			n.SendMessage(to, protocol.Message{Kind: protocol.MessageAsk})
		}
	}
	n.WakeAt(f.nextQueryAt)
	if !n.Config().IsFounder() || n.Role() == member.Left {
		return false
	}
	if n.Now().Before(f.pausedUntil) {
		n.WakeAt(f.pausedUntil)
		return false
	}
	if f.shouldKeepProposal(n, 4*pollInterval) {
		f.pausedUntil = n.Now().Add(f.voteTimeout(n, pollInterval))
		n.WakeAt(f.pausedUntil)
		f.askForVotes(n)
		return f.votesSuffice(n)
	}
	if f.WithdrawProposal(n) {
		f.pausedUntil = n.Now().Add(f.turnDelay(n, pollInterval)) // Give another founder a chance.
		n.WakeAt(f.pausedUntil)
		return false
	}
	return f.propose(n, pollInterval) && f.votesSuffice(n)
}

// PollInterval returns the time between two rounds of queries.
func (f *Founder) PollInterval(n Node) time.Duration {
	return min(max(n.Config().FoundWait/8, 50*time.Millisecond), time.Second)
}

// slowAnswerTime is how long an answer can take if its sender must first reconnect, because this node was down.
const slowAnswerTime = 2 * time.Second

// propose proposes the next lifetime if the rules allow it and it is this founder's turn. It reports whether it did.
func (f *Founder) propose(n Node, pollInterval time.Duration) bool {
	known := f.mergedRecord(n, 4*pollInterval)
	f.everyoneAnswered = f.allAnswered(n, &known, 4*pollInterval)
	// If the instance was closed, some members missed the shutdown.
	if f.Restarts = f.registersSurvive(n, &known, 4*pollInterval); f.Restarts {
		known.Closed = false
	}
	f.votesProveEnd = record.MayBeRunning(&known)
	switch {
	case !f.isProposalViable(n, &known, 4*pollInterval):
		f.viableSince = 0
		return false
	case f.viableSince == 0:
		f.viableSince = n.Now()
	}
	ready, first := f.readyFounders(n, 4*pollInterval)
	if f.heldBackByDuplicate(n) || f.shouldWaitForOthers(n, &known, first, pollInterval) {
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
	f.pausedUntil = n.Now().Add(f.voteTimeout(n, pollInterval))
	if f.Restarts {
		f.Proposed, f.Roster = f.nextGeneration(n, &known, 4*pollInterval), f.rosterOfAnswers(n, ready, 4*pollInterval)
	} else {
		f.Proposed, f.Roster = record.Lifetime{Instance: max(known.Instance, known.Tried) + 1, Generation: 1}, f.rosterOfFounders(n, ready)
	}
	f.Roster.Virtual = known.Virtual
	n.Record().VoteFor(f.Proposed, n.Config().Self.Name, f.Roster)
	f.Promise(n, f.Proposed)
	f.Votes = append(f.Votes, n.Config().Self.Name)
	f.askForVotes(n)
	return true
}

// isProposalViable reports whether the founder has waited long enough, and the votes of the nodes that answer would
// suffice. This keeps a founder from using up instance or generation numbers on proposals that must fail.
func (f *Founder) isProposalViable(n Node, known *record.InstanceRecord, maxAge time.Duration) bool {
	quiet := f.quietTime(n)
	if f.awaitsElection(n, known, maxAge) {
		return false
	}
	if !f.hasWaitedEnough(n, quiet) {
		n.WakeAt(n.Now().Add(n.Config().FoundWait - quiet))
		return false
	}
	return len(known.Votes) <= record.MaxVotes && f.Suffices(n, known, func(name string) bool { return f.mayVote(n, name, maxAge) })
}

// shouldWaitForOthers reports whether the founder should delay its proposal, either for missing answers or for another
// founder. The first eligible founder in the list proposes first, and the others only after it has had its chance.
func (f *Founder) shouldWaitForOthers(n Node, known *record.InstanceRecord, first bool, pollInterval time.Duration) bool {
	turn := time.Duration(0)
	if !first {
		turn = f.turnDelay(n, pollInterval)
	}
	// A voter that has not answered yet may hold a register, and would lose its slot if the proposal omitted it.
	if until := f.viableSince.Add(slowAnswerTime + turn); !f.allVotersAnswered(n, known, 4*pollInterval) && n.Now().Before(until) {
		n.WakeAt(until)
		return true
	}
	return !first && f.quietTime(n) < n.Config().FoundWait+turn
}

// readyFounders returns the founders that may vote, starting with this one. It also reports whether this founder comes
// before all of them in the configured list.
func (f *Founder) readyFounders(n Node, maxAge time.Duration) (ready []rules.Peer, first bool) {
	ready, first = []rules.Peer{n.Self()}, true
	for i, name := range n.Config().Founders {
		if name == n.Config().Self.Name || !f.mayVote(n, name, maxAge) {
			continue
		}
		first = first && i > slices.Index(n.Config().Founders, n.Config().Self.Name)
		ready = append(ready, f.freshState(n, name, maxAge).From)
	}
	return ready, first
}

// allVotersAnswered reports whether every voter of every view that may still be running has answered recently.
func (f *Founder) allVotersAnswered(n Node, known *record.InstanceRecord, maxAge time.Duration) bool {
	return !slices.ContainsFunc(record.PossiblyRunning(known, f.Abandoned), func(old record.FoundVote) bool {
		return slices.ContainsFunc(old.Voters, func(v record.Voter) bool {
			return v.Name != n.Config().Self.Name && f.freshState(n, v.Name, maxAge) == nil
		})
	})
}

// rosterOfFounders returns the first roster of a new instance. It assigns slots to the ready founders in the order of
// the configured list.
func (f *Founder) rosterOfFounders(n Node, ready []rules.Peer) *rules.Roster {
	r := new(rules.Roster)
	for _, name := range n.Config().Founders {
		for _, p := range ready {
			if p.Name == name && len(r.Seats) < rules.Slots-int(n.Config().FirstVoterSlot()) {
				r.Seats = append(r.Seats, rules.Entry{Slot: n.Config().FirstVoterSlot() + uint16(len(r.Seats)), Peer: p})
			}
		}
	}
	return r
}

// queryTargets returns the addresses to query: those in targets, and those of the voters of every view that may still
// be running.
func (f *Founder) queryTargets(n Node, maxAge time.Duration, targets []string) []string {
	known := f.mergedRecord(n, maxAge)
	for _, old := range record.PossiblyRunning(&known, f.Abandoned) {
		for _, v := range old.Voters {
			if v.RPC != n.Config().Self.RPC && !slices.Contains(targets, v.RPC) {
				targets = append(targets, v.RPC)
			}
		}
	}
	return targets
}

// mergedRecord merges this node's record with the records in all answers that are at most maxAge old. It omits the
// votes for withdrawn proposals.
func (f *Founder) mergedRecord(n Node, maxAge time.Duration) record.InstanceRecord {
	known := n.Record().InstanceRecord
	for i := range f.States {
		if s := &f.States[i]; n.Now().Since(s.at) <= maxAge {
			known.Learn(&s.state.Record)
		}
	}
	known.Votes = f.validVotes(n, known.Votes, maxAge)
	return known
}

// mayVote reports whether a node can be expected to vote, judging by its recent answer. The node must have an
// incarnation, and must either have no register or have lost its leader. A founder without a register must also have
// waited long enough.
func (f *Founder) mayVote(n Node, name string, maxAge time.Duration) bool {
	if name == n.Config().Self.Name {
		return true
	}
	s := f.freshState(n, name, maxAge)
	if s == nil || s.From.Incarnation == 0 || s.state.Register != 0 && !s.state.Lost {
		return false
	}
	return f.votesProveEnd || s.state.Lost || !slices.Contains(n.Config().Founders, name) ||
		f.hasWaitedEnough(n, time.Duration(s.state.QuietMS)*time.Millisecond)
}

// Suffices reports whether the given votes allow a new lifetime. They must include a majority of the founders. In
// every view from which an earlier lifetime may continue, the remaining voters must be no quorum.
//
// A founder that has left still keeps its record, so it helps a running cluster to restart. It helps neither to begin
// an instance, nor to undo a shutdown.
func (f *Founder) Suffices(n Node, known *record.InstanceRecord, votes func(name string) bool) bool {
	closed := f.wasShutDown(n, known.Instance)
	founders := 0
	for _, name := range n.Config().Founders {
		if s := f.stateOf(name); votes(name) && (s == nil || !s.state.Left || f.Restarts && !closed) {
			founders++
		}
	}
	return 2*founders > len(n.Config().Founders) && !slices.ContainsFunc(record.PossiblyRunning(known, f.Abandoned), func(old record.FoundVote) bool {
		return record.IsQuorum(&old, func(name string) bool { return name != "" && !votes(name) })
	})
}

// wasShutDown reports whether a node has closed the instance, and the other members have not continued without that
// node. A node that is no founder may have closed it with an empty or outdated record, so the merged record alone can
// miss a shutdown.
func (f *Founder) wasShutDown(n Node, instance uint32) bool {
	newest := n.Record().InstanceRecord
	for i := range f.States {
		newest.Learn(&f.States[i].state.Record)
	}
	return newest.Instance == instance && (newest.Closed || slices.ContainsFunc(newest.Voters, func(v record.Voter) bool {
		s := f.stateOf(v.Name)
		return s != nil && s.state.Record.Closed && s.state.Record.Instance == instance
	}))
}

// validVotes returns the votes whose proposals are not known to be withdrawn. The proposer may be this node.
func (f *Founder) validVotes(n Node, votes []record.FoundVote, maxAge time.Duration) (l []record.FoundVote) {
	own := record.FoundState{Register: n.Register().Instance, Record: n.Record().InstanceRecord}
	for i := range votes {
		v := &votes[i]
		state := &own
		if v.Proposer != n.Config().Self.Name {
			s := f.freshState(n, v.Proposer, maxAge)
			if s == nil {
				l = append(l, *v)
				continue
			}
			state = &s.state
		}
		if !record.Withdrew(state, v) {
			l = append(l, *v)
		}
	}
	return l
}

// turnDelay returns how long this founder lets other founders propose. The delay grows with the position in the list,
// so that two founders do not keep outbidding each other.
func (f *Founder) turnDelay(n Node, pollInterval time.Duration) time.Duration {
	return time.Duration(1+slices.Index(n.Config().Founders, n.Config().Self.Name)) * max(n.Config().FoundWait/2, 8*pollInterval)
}

// freshState returns the last answer of the named node, or nil if there is none that is at most age old.
func (f *Founder) freshState(n Node, name string, age time.Duration) *PeerState {
	if s := f.stateOf(name); s != nil && n.Now().Since(s.at) <= age {
		return s
	}
	return nil
}

// stateOf returns the last answer of the named node, or nil.
func (f *Founder) stateOf(name string) *PeerState {
	for i := range f.States {
		if s := &f.States[i]; s.From.Name == name {
			return s
		}
	}
	return nil
}

// ReportState sends this node's FoundState to the sender of m.
func (f *Founder) ReportState(n Node, m *protocol.Message) {
	s := record.FoundState{
		Record: n.Record().InstanceRecord, QuietMS: uint64(max(f.quietTime(n), 0) / time.Millisecond), Left: n.Role() == member.Left,
	}
	if held := max(n.Register().Instance, n.Host().HostInstance); held != 0 {
		s.Register, s.QuietMS = held, 0
	}
	reply := protocol.Message{Kind: protocol.MessageState, Instance: n.Register().Instance, State: &s}
	if leader := n.FollowedLeader(); leader != "" {
		reply.Answer = &protocol.Answer{Status: protocol.AnswerMember, Why: leader}
	}
	s.Lost = s.Register != 0 && reply.Answer == nil && n.HasLostLeader()
	if n.Register().Serves() {
		reply.Standing = &protocol.Standing{
			Slot: n.Register().Slot, Ballot: n.Register().Promised,
			Seq: max(n.Register().Accepted.Seq, n.Register().Committed.Seq),
		}
	}
	n.SendMessage(m.From.RPC, reply)
	if n.Role() == member.Absent && n.Config().IsFounder() && slices.Contains(n.Config().Founders, m.From.Name) &&
		f.freshState(n, m.From.Name, protocol.FreshFor) == nil {
		// The sender has probably just started, so query it without waiting for the next round.
		n.SendMessage(m.From.RPC, protocol.Message{Kind: protocol.MessageAsk})
	}
}

// NoteState stores the state that a founder or voter has reported.
func (f *Founder) NoteState(now rules.Time, m *protocol.Message) {
	heard := PeerState{From: m.From, at: now, state: *m.State, Holds: m.Standing}
	if m.Answer != nil && m.Answer.Status == protocol.AnswerMember {
		heard.leader = m.Answer.Why
	}
	for i := range f.States {
		if f.States[i].From.Name == m.From.Name {
			f.States[i] = heard
			return
		}
	}
	if len(f.States) < 2*rules.Slots {
		f.States = append(f.States, heard)
	}
}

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
	if n.Config().IsFounder() && !record.MayBeRunning(&m.State.Record) && f.quietTime(n) < n.Config().FoundWait && !f.includesAllFounders(n, m) {
		return
	}
	for i := range n.Record().Votes {
		if v := &n.Record().Votes[i]; l.Before(record.VotedFor(v)) || record.VotedFor(v) == l && v.Proposer != m.From.Name {
			return
		}
	}
	vote := protocol.Message{Kind: protocol.MessageVote, Instance: m.Instance, Version: m.Version, Vacant: !n.Register().Serves()}
	// The proposer has asked again, so the vote was delayed or lost.
	if record.HasVote(&n.Record().InstanceRecord, l, m.From.Name) {
		if f.Promise(n, l) {
			n.SendMessage(m.From.RPC, vote)
		} else {
			f.DeferredProposal = m
		}
		return
	}
	if f.WithdrawProposal(n) {
		f.pausedUntil = n.Now().Add(f.turnDelay(n, f.PollInterval(n)))
	}
	own := n.Record().InstanceRecord
	own.Closed = own.Closed && own.Instance != l.Instance
	if !record.Covers(&m.State.Record, &own) {
		return // The proposer is unaware of an instance that may be running, or of its current voters.
	}
	f.pausedUntil = n.Now().Add(f.turnDelay(n, f.PollInterval(n)))
	n.Record().VoteFor(l, m.From.Name, m.Roster)
	if f.Promise(n, l) {
		n.SendMessage(m.From.RPC, vote)
	} else {
		f.DeferredProposal = m
	}
}

// CountVote counts a vote for this founder's proposal, and reports whether the proposal now has enough votes.
func (f *Founder) CountVote(n Node, m *protocol.Message) bool {
	if f.Proposed == (record.Lifetime{}) || record.NewLifetime(m.Instance, uint16(m.Version)) != f.Proposed || slices.Contains(f.Votes, m.From.Name) {
		return false
	}
	f.Votes = append(f.Votes, m.From.Name)
	// The voter may have rebooted since it answered. Its previous incarnation could never accept the first view. An
	// incarnation that may have a register takes no slot this way, because it may have been removed (G4).
	if e := f.Roster.Named(m.From.Name); e != nil && m.Vacant && m.From.Incarnation != 0 && m.From.Incarnation != e.Incarnation {
		f.Roster = f.Roster.With(rules.Entry{Slot: e.Slot, Peer: m.From})
	}
	return f.votesSuffice(n)
}

// votesSuffice reports whether the proposal has enough votes, and this node has learned nothing since that invalidates
// it.
func (f *Founder) votesSuffice(n Node) bool {
	known := f.withoutOwnProposal(n, n.Record().InstanceRecord)
	known.Closed = known.Closed && !f.Restarts
	if !f.hasWaitedEnough(n, f.quietTime(n)) || !f.MayTakePart(n, f.Proposed) || !f.Promise(n, f.Proposed) || !record.Covers(&f.Evidence, &known) {
		return false
	}
	return f.Suffices(n, &f.Evidence, func(name string) bool { return slices.Contains(f.Votes, name) })
}

// voteTimeout returns how long a proposer waits for votes before it asks again. The timeout is short if the proposer
// has skipped FoundWait. Founders of older releases ignore proposals until their own FoundWait has passed, and must be
// asked again soon after that.
func (f *Founder) voteTimeout(n Node, pollInterval time.Duration) time.Duration {
	if f.everyoneAnswered {
		return pollInterval
	}
	return max(n.Config().FoundWait/2, 4*pollInterval)
}

// askForVotes sends the proposal to every node that has not voted yet, among the proposed members, the nodes that
// the roster omits and the voters of the views that may still be running.
func (f *Founder) askForVotes(n Node) {
	m := protocol.Message{
		Kind: protocol.MessagePropose, Instance: f.Proposed.Instance, Version: uint64(f.Proposed.Generation),
		Roster: f.Roster, State: &record.FoundState{Record: f.Evidence},
	}
	asked := map[string]bool{}
	ask := func(name, rpc string) {
		if !asked[rpc] && !slices.Contains(f.Votes, name) {
			asked[rpc] = true
			n.SendMessage(rpc, m)
		}
	}
	for i := range f.Roster.Seats {
		ask(f.Roster.Seats[i].Name, f.Roster.Seats[i].RPC)
	}
	for i := range f.States {
		if p := &f.States[i].From; f.isOmitted(p.Name) {
			ask(p.Name, p.RPC)
		}
	}
	for _, old := range record.PossiblyRunning(&f.Evidence, f.Abandoned) {
		for _, v := range old.Voters {
			ask(v.Name, v.RPC)
		}
	}
}

// shouldKeepProposal reports whether a proposal that still lacks votes remains the best option. The founder must have
// learned nothing that the proposal does not account for. In addition, either enough of the nodes that were asked may
// still vote, or no other proposal could get enough votes.
func (f *Founder) shouldKeepProposal(n Node, maxAge time.Duration) bool {
	if f.Proposed == (record.Lifetime{}) || !record.HasVote(&n.Record().InstanceRecord, f.Proposed, n.Config().Self.Name) ||
		!f.hasWaitedEnough(n, f.quietTime(n)) {
		return false
	}
	known := f.withoutOwnProposal(n, f.mergedRecord(n, maxAge))
	known.Closed = known.Closed && !f.Restarts
	if !record.Covers(&f.Evidence, &known) || f.registersSurvive(n, &known, maxAge) != f.Restarts || !f.MayTakePart(n, f.Proposed) {
		return false
	}
	mayVote := func(name string) bool { return f.mayVote(n, name, maxAge) }
	// A founder was asked only if the proposed roster has its current incarnation, or omits it on purpose.
	asked := func(name string) bool {
		s := f.freshState(n, name, maxAge)
		return s != nil && mayVote(name) && (!slices.Contains(n.Config().Founders, name) || f.Roster.Held(&s.From) != nil || f.isOmitted(name))
	}
	return f.Suffices(n, &f.Evidence, func(name string) bool { return slices.Contains(f.Votes, name) || asked(name) }) ||
		!f.Suffices(n, &known, mayVote)
}

// withoutOwnProposal returns known without the vote for this node's current proposal.
func (f *Founder) withoutOwnProposal(n Node, known record.InstanceRecord) record.InstanceRecord {
	known.Votes = slices.DeleteFunc(slices.Clone(known.Votes), func(v record.FoundVote) bool {
		return record.VotedFor(&v) == f.Proposed && v.Proposer == n.Config().Self.Name
	})
	return known
}

// quietTime returns how long this node has heard from no member of any instance. For a restart of the top level it
// ignores the members of the groups below, because those groups keep running without a top level.
func (f *Founder) quietTime(n Node) time.Duration {
	heard := max(f.MemberHeardAt, n.Since())
	if !f.Restarts {
		heard = max(heard, n.Host().HeardBelowAt)
	}
	return n.Now().Since(heard)
}

// NoteMember records that a member of the given instance has just been heard, unless that instance is abandoned.
func (f *Founder) NoteMember(n Node, instance uint32) {
	if instance > f.Abandoned {
		f.MemberHeardAt = n.Now()
	}
}

// hasWaitedEnough reports whether a founder that has heard from no member for the given time may stop waiting.
//
// FoundWait protects against nodes that do not answer. An instance may be running among them, and the wait gives its
// leader time to announce itself to the founders (see package leader). The wait is unnecessary if every node
// that could know of such an instance has answered. It shrinks to two rounds of queries if the votes will prove that
// the last instance has ended. In every case, any old lease must have ended too (see oldLeaseMayRun).
func (f *Founder) hasWaitedEnough(n Node, quiet time.Duration) bool {
	return !f.oldLeaseMayRun(n, &n.Record().InstanceRecord) &&
		(quiet >= n.Config().FoundWait || f.everyoneAnswered && f.hasHeardNoMember(n) || f.votesProveEnd && quiet >= 2*f.PollInterval(n))
}

// hasHeardNoMember reports whether this node has heard from no member of any instance since it started or lost its
// register.
func (f *Founder) hasHeardNoMember(n Node) bool {
	return max(f.MemberHeardAt, n.Host().HeardBelowAt) <= n.Since()
}

// allAnswered reports whether the answers show that no instance is running, so that FoundWait can be skipped. All
// founders must have answered that they hold no register, and one of these cases must apply:
//   - No founder knows of any instance, and all other nodes of the inventory are waiting without a register. The
//     founders' records alone prove nothing, because all their disks may have been replaced while other nodes kept
//     running.
//   - The last instance was closed, and a majority of its voters holds no register. The record alone proves nothing,
//     because members that missed the shutdown could continue if they had a quorum.
func (f *Founder) allAnswered(n Node, known *record.InstanceRecord, maxAge time.Duration) bool {
	if !f.hasHeardNoMember(n) || len(known.Votes) > 0 {
		return false
	}
	vacant := func(name string) bool {
		s := f.freshState(n, name, maxAge)
		return name == n.Config().Self.Name || s != nil && s.state.Register == 0 && s.From.Incarnation != 0
	}
	if slices.ContainsFunc(n.Config().Founders, func(name string) bool { return !vacant(name) }) {
		return false
	}
	if known.Instance == 0 {
		return f.allNodesWait(n)
	}
	last := *known
	last.Closed = false
	return known.Closed && !slices.ContainsFunc(record.PossiblyRunning(&last, 0), func(old record.FoundVote) bool {
		gone := 0
		for _, v := range old.Voters {
			if vacant(v.Name) {
				gone++
			}
		}
		return 2*gone <= len(old.Voters)
	})
}

// NoteJoinRequest records whether the sender of a join request holds a register.
func (f *Founder) NoteJoinRequest(m *protocol.Message) {
	if m.Instance != 0 {
		f.joinerHasRegister, f.Duplicate.memberAskedAt = true, f.Duplicate.polledAt
	}
}

// allNodesWait reports whether all nodes of the inventory except the founders have recently asked to join, and none of
// them holds a register.
func (f *Founder) allNodesWait(n Node) bool {
	w, nodes := &f.Waiting, n.Config().NodeCount()
	if f.joinerHasRegister || nodes == 0 || f.WaitingAt(n, n.Now())+len(n.Config().Founders) < nodes {
		return false
	}
	return !slices.ContainsFunc(n.Config().Inventory, func(group []string) bool { return !w.WholeGroupWaits(n, group) })
}

// Proposer returns the address of the founder that should propose the first instance. It returns "" if that is this
// node, or if that founder is silent.
func (f *Founder) Proposer(n Node) string {
	if first := n.Config().Founders[0]; first != n.Config().Self.Name {
		if s := f.freshState(n, first, protocol.FreshFor); s != nil && s.state.Register == 0 {
			return s.From.RPC
		}
	}
	return ""
}

// includesAllFounders reports whether a proposal rests on the answers of all founders in this node's configuration, and
// nothing suggests that an instance is running. This founder may then vote without waiting for FoundWait.
func (f *Founder) includesAllFounders(n Node, m *protocol.Message) bool {
	known := &m.State.Record
	return f.hasHeardNoMember(n) && len(known.Votes) == 0 && (known.Instance == 0 || known.Closed) &&
		!slices.ContainsFunc(n.Config().Founders, func(name string) bool { return m.Roster.Named(name) == nil })
}

// oldLeaseMayRun reports whether a leader of the last instance may still hold a lease that this node's previous
// register helped to extend. A host can reboot within the length of a lease, and its vote does not end that lease, so
// it must wait 1.25 lease lengths. If the wait is not over, oldLeaseMayRun requests a step at its end.
func (f *Founder) oldLeaseMayRun(n Node, known *record.InstanceRecord) bool {
	leaseEnd := n.Since().Add(n.Config().LeaseLength() * 5 / 4)
	if !record.MayBeRunning(known) || n.Register().State != rules.RegisterVacant || !n.Now().Before(leaseEnd) {
		return false
	}
	n.WakeAt(leaseEnd)
	return true
}

// WithdrawProposal cancels this node's own proposals, which no other node can complete, and reports whether there
// were any.
func (f *Founder) WithdrawProposal(n Node) bool {
	f.Proposed, f.Votes = record.Lifetime{}, nil
	return n.Record().DropVotes(func(v *record.FoundVote) bool { return v.Proposer == n.Config().Self.Name })
}

// NoteAnnouncement records the voters that a leader has announced, if this node is a founder but not a member. The
// node confirms the announcement once the record is on disk.
func (f *Founder) NoteAnnouncement(n Node, m *protocol.Message) {
	if n.Config().IsFounder() && n.Register().State != rules.RegisterMember && m.Instance != 0 &&
		m.State.Record.Instance == m.Instance && m.State.Register == m.Instance {
		n.Record().Merge(&m.State.Record)
		f.Announcement = m
	}
}
