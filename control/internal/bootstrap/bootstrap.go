package bootstrap

import (
	"slices"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// Founder is a founder's part in beginning a life of the cluster: an instance, or where registers are left of the last
// one its next generation (next_generation.go).
//
// A founder that is absent, or has lost its leader for long, asks the founders, and the voters that the highest
// record names, how things stand. When a majority of founders has been quiet for FoundWait, or everybody answered who
// might know of an instance that lives, the first of them proposes the next life; whoever votes
// for it writes that down first, and from then on takes part in no earlier one. It begins with all that were asked as
// members, whether their vote came in time or not: its quorums then meet every majority of them. It takes the votes
// of a majority of founders and, for each view from which an earlier life may go on (InstanceRecord.living), of so
// many of its voters that the rest is no quorum. The votes are needed: merely to read that somebody holds no register
// could be overtaken by a roster that arrives late.
//
// Votes may come late, since each is on disk before it leaves, and so is the proposal. It stands, and those that did
// not vote are asked again, until another proposal would have a better chance.
type Founder struct {
	// MemberHeardAt is when this node last heard from a member of any instance.
	MemberHeardAt rules.Time
	next          rules.Time
	able          rules.Time // since when those heard of late could found; 0: they cannot
	answered      bool       // of late, by everybody whom this node would wait for (allAnswered)
	sure          bool       // votes will show that the last instance is over, however soon
	holder        bool       // somebody who asked to be let in holds a register
	// States holds the newest answer of each founder or voter.
	States   []PeerState
	election struct{ since, checkedAt rules.Time } // the period in which an election has been possible
	// Abandoned is the highest instance that the operator has declared dead.
	Abandoned uint32
	// Waiting counts the nodes that wait for a cluster.
	Waiting waiting
	// Duplicate watches for another cluster with the same name and key.
	Duplicate duplicateWatch
	// Requests holds the join requests that KeepRequest has stored.
	Requests []protocol.PendingJoin

	// Proposed is the lifetime for which this founder awaits votes, or zero if there is none.
	Proposed record.Lifetime
	// Restarts is set if registers of the last instance survive, so that the proposal is for its next generation.
	Restarts bool
	until    rules.Time
	// Roster names the members of the proposed first view.
	Roster *rules.Roster
	// Evidence is all that the founders and voters knew when the proposal was made.
	Evidence record.InstanceRecord
	// Votes lists the nodes that have voted for the proposal.
	Votes []string
	// DeferredProposal is a proposal that this node votes for once its register has promised the generation, or once any
	// old lease has ended.
	DeferredProposal *protocol.Message

	// Announcement is a leader's announcement that this founder must confirm once it is on disk.
	Announcement *protocol.Message
}

// PeerState is the answer of a founder or voter to a query.
type PeerState struct {
	From   rules.Peer
	at     rules.Time
	state  record.FoundState
	leader string // whom it follows: its instance lives; empty: nobody
	// Holds describes the sender's register at the top level, or is nil if it has none.
	Holds *protocol.Standing
}

// Reset discards the proposal, the answers and the waiting nodes, once this node belongs to a group.
func (f *Founder) Reset() { *f = Founder{MemberHeardAt: f.MemberHeardAt, Abandoned: f.Abandoned} }

// Poll queries the other founders and, when the rules allow it, proposes the next lifetime and asks for votes. It
// reports whether the proposal has enough votes.
func (f *Founder) Poll(n Node) bool {
	if !n.Config().IsFounder() && len(n.Record().Votes) == 0 && !n.AwaitsNextGeneration() {
		// it voted, and asks what became of it
		return false
	}
	if n.Host().HostLeader != "" {
		f.NoteMember(n, n.Host().HostInstance)
	}
	every := f.PollInterval(n)
	if f.next == 0 || !n.Now().Before(f.next) {
		f.next = n.Now().Add(every)
		for _, to := range f.informants(n, 4*every, n.KnownDaemons()) {
			n.SendMessage(to, protocol.Message{Kind: protocol.MessageAsk})
		}
	}
	n.WakeAt(f.next)
	if !n.Config().IsFounder() {
		return false
	}
	if n.Now().Before(f.until) {
		n.WakeAt(f.until)
		return false
	}
	if f.proposalStands(n, 4*every) {
		f.until = n.Now().Add(f.votesWithin(n, every))
		n.WakeAt(f.until)
		f.askForVotes(n)
		return f.votesSuffice(n)
	}
	if f.WithdrawProposal(n) {
		f.until = n.Now().Add(f.waitForTurn(n, every)) // the next may try
		n.WakeAt(f.until)
		return false
	}
	return f.propose(n, every) && f.votesSuffice(n)
}

// PollInterval returns the time between two rounds of queries.
func (f *Founder) PollInterval(n Node) time.Duration {
	return min(max(n.Config().FoundWait/8, 50*time.Millisecond), time.Second)
}

// lateAnswer is how long a daemon's answer takes that has to call anew, since the one who asked was away.
const lateAnswer = 2 * time.Second

// propose proposes the next life if this founder is the first that may, and reports whether it did.
func (f *Founder) propose(n Node, every time.Duration) bool {
	known := f.known(n, 4*every)
	f.answered = f.allAnswered(n, &known, 4*every)
	if f.Restarts = f.registersLeft(n, &known, 4*every); f.Restarts { // whoever closed it was not heard by all
		known.Closed = false
	}
	f.sure = record.MayBeRunning(&known)
	switch {
	case !f.votesWouldDo(n, &known, 4*every):
		f.able = 0
		return false
	case f.able == 0:
		f.able = n.Now()
	}
	ready, first := f.readyFounders(n, 4*every)
	if f.heldBackByDuplicate(n) || f.leavesItToOthers(n, &known, first, every) {
		return false
	}
	f.Evidence = known
	f.until = n.Now().Add(f.votesWithin(n, every))
	f.Votes = nil
	if f.Restarts {
		f.Proposed, f.Roster = f.nextGenerationOf(n, &known, 4*every), f.rosterOfAnswers(n, ready, 4*every)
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

// votesWouldDo reports whether nobody is heard who may go on, and the votes of those who answer would suffice. No
// number is given to what would come to nothing.
func (f *Founder) votesWouldDo(n Node, known *record.InstanceRecord, fresh time.Duration) bool {
	quiet := f.quiet(n)
	if f.awaitsElection(n, known, fresh) {
		return false
	}
	if !f.waited(n, quiet) {
		n.WakeAt(n.Now().Add(n.Config().FoundWait - quiet))
		return false
	}
	return len(known.Votes) <= record.MaxVotes && f.Suffices(n, known, func(name string) bool { return f.mayVote(n, name, fresh) })
}

// leavesItToOthers reports whether others may yet answer, or propose: the first in the list does, the others only when
// it has had its chance.
func (f *Founder) leavesItToOthers(n Node, known *record.InstanceRecord, first bool, every time.Duration) bool {
	turn := time.Duration(0)
	if !first {
		turn = f.waitForTurn(n, every)
	}
	// Whoever has yet to answer may hold a register, and would lose its place.
	if until := f.able.Add(lateAnswer + turn); !f.allVotersAnswered(n, known, 4*every) && n.Now().Before(until) {
		n.WakeAt(until)
		return true
	}
	return !first && f.quiet(n) < n.Config().FoundWait+turn
}

// readyFounders are those that may vote, this one first, and whether none of them comes before it in the list.
func (f *Founder) readyFounders(n Node, fresh time.Duration) (ready []rules.Peer, first bool) {
	ready, first = []rules.Peer{n.Self()}, true
	for i, name := range n.Config().Founders {
		if name == n.Config().Self.Name || !f.mayVote(n, name, fresh) {
			continue
		}
		first = first && i > slices.Index(n.Config().Founders, n.Config().Self.Name)
		ready = append(ready, f.freshState(n, name, fresh).From)
	}
	return ready, first
}

// allVotersAnswered reports whether nobody is silent who may have a register of a life that may go on.
func (f *Founder) allVotersAnswered(n Node, known *record.InstanceRecord, fresh time.Duration) bool {
	return !slices.ContainsFunc(record.PossiblyRunning(known, f.Abandoned), func(old record.FoundVote) bool {
		return slices.ContainsFunc(old.Voters, func(v record.Voter) bool {
			return v.Name != n.Config().Self.Name && f.freshState(n, v.Name, fresh) == nil
		})
	})
}

// rosterOfFounders gives founders their first slots, in the order of the list.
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

// informants adds to those that may know the group the voters of each instance that may be alive: all these are to be
// asked how things stand.
func (f *Founder) informants(n Node, fresh time.Duration, l []string) []string {
	known := f.known(n, fresh)
	for _, old := range record.PossiblyRunning(&known, f.Abandoned) {
		for _, v := range old.Voters {
			if v.RPC != n.Config().Self.RPC && !slices.Contains(l, v.RPC) {
				l = append(l, v.RPC)
			}
		}
	}
	return l
}

// known is all that this node and those that answered of late know of instances.
func (f *Founder) known(n Node, fresh time.Duration) record.InstanceRecord {
	known := n.Record().InstanceRecord
	for i := range f.States {
		if s := &f.States[i]; n.Now().Since(s.at) <= fresh {
			known.Learn(&s.state.Record)
		}
	}
	known.Votes = f.validVotes(n, known.Votes, fresh)
	return known
}

// mayVote reports whether nothing that a founder or voter told of late keeps it from voting.
func (f *Founder) mayVote(n Node, name string, fresh time.Duration) bool {
	if name == n.Config().Self.Name {
		return true
	}
	s := f.freshState(n, name, fresh)
	if s == nil || s.From.Incarnation == 0 || s.state.Register != 0 && !s.state.Lost {
		return false
	}
	return f.sure || !slices.Contains(n.Config().Founders, name) || f.waited(n, time.Duration(s.state.QuietMS)*time.Millisecond)
}

// Suffices reports whether the given votes allow a new lifetime. They must include a majority of the founders, not
// counting those that left. In every view from which an earlier lifetime may continue, the remaining voters must be
// no quorum.
func (f *Founder) Suffices(n Node, known *record.InstanceRecord, votes func(name string) bool) bool {
	founders := 0
	for _, name := range n.Config().Founders {
		if s := f.stateOf(name); votes(name) && (s == nil || !s.state.Left) {
			founders++
		}
	}
	return 2*founders > len(n.Config().Founders) && !slices.ContainsFunc(record.PossiblyRunning(known, f.Abandoned), func(old record.FoundVote) bool {
		return record.IsQuorum(&old, func(name string) bool { return name != "" && !votes(name) })
	})
}

// validVotes leaves out the votes whose proposers, this node among them, gave up.
func (f *Founder) validVotes(n Node, votes []record.FoundVote, fresh time.Duration) (l []record.FoundVote) {
	own := record.FoundState{Register: n.Register().Instance, Record: n.Record().InstanceRecord}
	for i := range votes {
		v := &votes[i]
		state := &own
		if v.Proposer != n.Config().Self.Name {
			s := f.freshState(n, v.Proposer, fresh)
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

// waitForTurn is how long a founder leaves it to others to propose. It is longer for those that come later in the
// list, so that two do not go on outbidding each other.
func (f *Founder) waitForTurn(n Node, every time.Duration) time.Duration {
	return time.Duration(1+slices.Index(n.Config().Founders, n.Config().Self.Name)) * max(n.Config().FoundWait/2, 8*every)
}

func (f *Founder) freshState(n Node, name string, age time.Duration) *PeerState {
	if s := f.stateOf(name); s != nil && n.Now().Since(s.at) <= age {
		return s
	}
	return nil
}

// stateOf is what a founder or voter told last, or nil.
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
	s := record.FoundState{Record: n.Record().InstanceRecord, QuietMS: uint64(max(f.quiet(n), 0) / time.Millisecond), Left: n.Role() == member.Left}
	if held := max(n.Register().Instance, n.Host().HostInstance); held != 0 {
		s.Register, s.QuietMS = held, 0
	}
	told := protocol.Message{Kind: protocol.MessageState, Instance: n.Register().Instance, State: &s}
	if leader := n.FollowedLeader(); leader != "" {
		told.Answer = &protocol.Answer{Status: protocol.AnswerMember, Why: leader}
	}
	s.Lost = s.Register != 0 && told.Answer == nil && n.HasLostLeader()
	if n.Register().Serves() {
		told.Standing = &protocol.Standing{
			Slot: n.Register().Slot, Ballot: n.Register().Promised,
			Seq: max(n.Register().Accepted.Seq, n.Register().Committed.Seq),
		}
	}
	n.SendMessage(m.From.RPC, told)
	if n.Role() == member.Absent && n.Config().IsFounder() && slices.Contains(n.Config().Founders, m.From.Name) &&
		f.freshState(n, m.From.Name, protocol.FreshFor) == nil {
		n.SendMessage(m.From.RPC, protocol.Message{Kind: protocol.MessageAsk}) // it has just started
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
	if f.keptLease(n, &m.State.Record) {
		f.DeferredProposal = m
		return
	}
	if n.Config().IsFounder() && !record.MayBeRunning(&m.State.Record) && f.quiet(n) < n.Config().FoundWait && !f.nobodyMissing(n, m) {
		return
	}
	for i := range n.Record().Votes {
		if v := &n.Record().Votes[i]; l.Before(record.VotedFor(v)) || record.VotedFor(v) == l && v.Proposer != m.From.Name {
			return
		}
	}
	vote := protocol.Message{Kind: protocol.MessageVote, Instance: m.Instance, Version: m.Version}
	if record.HasVote(&n.Record().InstanceRecord, l, m.From.Name) { // it was asked again: the vote was late, or lost
		if f.Promise(n, l) {
			n.SendMessage(m.From.RPC, vote)
		} else {
			f.DeferredProposal = m
		}
		return
	}
	if f.WithdrawProposal(n) {
		f.until = n.Now().Add(f.waitForTurn(n, f.PollInterval(n)))
	}
	own := n.Record().InstanceRecord
	own.Closed = own.Closed && own.Instance != l.Instance
	if !record.Covers(&m.State.Record, &own) {
		return // it does not know of an instance that may be alive, or who its voters are now
	}
	f.until = n.Now().Add(f.waitForTurn(n, f.PollInterval(n)))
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
	return f.votesSuffice(n)
}

// votesSuffice reports whether the proposed life has its votes, and nothing was heard since that speaks against it.
func (f *Founder) votesSuffice(n Node) bool {
	known := f.besidesProposal(n, n.Record().InstanceRecord)
	known.Closed = known.Closed && !f.Restarts
	if !f.waited(n, f.quiet(n)) || !f.MayTakePart(n, f.Proposed) || !f.Promise(n, f.Proposed) || !record.Covers(&f.Evidence, &known) {
		return false
	}
	return f.Suffices(n, &f.Evidence, func(name string) bool { return slices.Contains(f.Votes, name) })
}

// votesWithin is how long a proposer waits for votes before it asks for them again. Where it did not wait before, other
// founders may still do: those of an earlier version vote for nothing until FoundWait is over.
func (f *Founder) votesWithin(n Node, every time.Duration) time.Duration {
	if f.answered {
		return every
	}
	return max(n.Config().FoundWait/2, 4*every)
}

// askForVotes sends the proposal to all that it needs votes of and that have not voted.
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
	for _, old := range record.PossiblyRunning(&f.Evidence, f.Abandoned) {
		for _, v := range old.Voters {
			ask(v.Name, v.RPC)
		}
	}
}

// proposalStands reports whether a proposal whose votes did not come in time still has the best chance. It does while
// nothing was heard that it does not take into account, and either enough of those that were asked may still vote, or
// too few may for any other proposal.
func (f *Founder) proposalStands(n Node, fresh time.Duration) bool {
	if f.Proposed == (record.Lifetime{}) || !record.HasVote(&n.Record().InstanceRecord, f.Proposed, n.Config().Self.Name) || !f.waited(n, f.quiet(n)) {
		return false
	}
	known := f.besidesProposal(n, f.known(n, fresh))
	known.Closed = known.Closed && !f.Restarts
	if !record.Covers(&f.Evidence, &known) || f.registersLeft(n, &known, fresh) != f.Restarts || !f.MayTakePart(n, f.Proposed) {
		return false
	}
	mayVote := func(name string) bool { return f.mayVote(n, name, fresh) }
	asked := func(name string) bool { // of founders those who are to be members, each the one that it was
		s := f.freshState(n, name, fresh)
		return s != nil && mayVote(name) && (!slices.Contains(n.Config().Founders, name) || f.Roster.Held(&s.From) != nil)
	}
	return f.Suffices(n, &f.Evidence, func(name string) bool { return slices.Contains(f.Votes, name) || asked(name) }) ||
		!f.Suffices(n, &known, mayVote)
}

// besidesProposal is what is known of instances but for this node's own proposal.
func (f *Founder) besidesProposal(n Node, known record.InstanceRecord) record.InstanceRecord {
	known.Votes = slices.DeleteFunc(slices.Clone(known.Votes), func(v record.FoundVote) bool {
		return record.VotedFor(&v) == f.Proposed && v.Proposer == n.Config().Self.Name
	})
	return known
}

// FoundWait is for those who do not answer: an instance may live among them, and its leader tells the founders of it
// (announce). Where everybody answered who could know of one, nobody has to be waited for.

// quiet is for how long this node has heard of no member of any instance.
// Where the last one is to begin again, that members of groups below live says nothing of the top.
func (f *Founder) quiet(n Node) time.Duration {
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

// waited reports whether this node, or one that has heard of no member for so long, waits for nobody any more.
func (f *Founder) waited(n Node, quiet time.Duration) bool {
	return !f.keptLease(n, &n.Record().InstanceRecord) &&
		(quiet >= n.Config().FoundWait || f.answered && f.unaware(n) || f.sure && quiet >= 2*f.PollInterval(n))
}

// unaware reports whether this node has heard of no member of any instance since it belongs to none.
func (f *Founder) unaware(n Node) bool {
	return max(f.MemberHeardAt, n.Host().HeardBelowAt) <= n.Since()
}

// allAnswered reports whether every founder answers, and all know that the last instance is over, or that there was
// none. Founders whose disks were replaced know of none either, and all of them may have been, while others live on.
// So there was none only if no node of the inventory holds a register. That an instance was closed is known to those
// who heard the order. Others may go on without them, but not while most of its voters hold no register.
func (f *Founder) allAnswered(n Node, known *record.InstanceRecord, fresh time.Duration) bool {
	if !f.unaware(n) || len(known.Votes) > 0 {
		return false
	}
	vacant := func(name string) bool {
		s := f.freshState(n, name, fresh)
		return name == n.Config().Self.Name || s != nil && s.state.Register == 0 && s.From.Incarnation != 0
	}
	if slices.ContainsFunc(n.Config().Founders, func(name string) bool { return !vacant(name) }) {
		return false
	}
	if known.Instance == 0 {
		return f.allWait(n)
	}
	last := *known
	last.Closed = false
	return known.Closed && !slices.ContainsFunc(record.PossiblyRunning(&last, 0), func(of record.FoundVote) bool {
		gone := 0
		for _, v := range of.Voters {
			if vacant(v.Name) {
				gone++
			}
		}
		return 2*gone <= len(of.Voters)
	})
}

// NoteJoinRequest records whether the sender of a join request holds a register.
func (f *Founder) NoteJoinRequest(m *protocol.Message) {
	if m.Instance != 0 {
		f.holder, f.Duplicate.memberAskedAt = true, f.Duplicate.polledAt
	}
}

// allWait reports whether all nodes of the inventory but the founders asked of late to be let in, and hold no register.
func (f *Founder) allWait(n Node) bool {
	w, nodes := &f.Waiting, n.Config().NodeCount()
	if f.holder || nodes == 0 || f.WaitingAt(n, n.Now())+len(n.Config().Founders) < nodes {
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

// nobodyMissing reports whether a proposal rests on the answers of all founders that this one knows, so that it votes
// though it has not waited.
func (f *Founder) nobodyMissing(n Node, m *protocol.Message) bool {
	known := &m.State.Record
	return f.unaware(n) && len(known.Votes) == 0 && (known.Instance == 0 || known.Closed) &&
		!slices.ContainsFunc(n.Config().Founders, func(name string) bool { return m.Roster.Named(name) == nil })
}

// keptLease reports whether this node has had no register for so short a time that a leader of the last instance may
// still trust a lease that it kept up with it: a host may be back very quickly, and its word ends no lease.
func (f *Founder) keptLease(n Node, known *record.InstanceRecord) bool {
	over := n.Since().Add(n.Config().LeaseLength() * 5 / 4)
	if !record.MayBeRunning(known) || n.Register().State != rules.RegisterVacant || !n.Now().Before(over) {
		return false
	}
	n.WakeAt(over)
	return true
}

// WithdrawProposal cancels this node's own proposals, which no other node can complete, and reports whether there
// were any.
func (f *Founder) WithdrawProposal(n Node) bool {
	f.Proposed = record.Lifetime{}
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
