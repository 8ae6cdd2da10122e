package control

import (
	"slices"
	"time"
)

// founding is a founder's part in beginning a life of the cluster: an instance, or where registers are left of the last
// one its next generation (found_again.go).
//
// A founder that is absent, or has lost its leader for long, asks the founders, and the voters that the highest
// record names, how things stand. When a majority of founders has been quiet for FoundWait, or everybody answered who
// might know of an instance that lives (found.go), the first of them proposes the next life; whoever votes
// for it writes that down first, and from then on takes part in no earlier one. It begins with all that were asked as
// members, whether their vote came in time or not: its quorums then meet every majority of them. It takes the votes
// of a majority of founders and, for each view from which an earlier life may go on (InstanceRecord.living), of so
// many of its voters that the rest is no quorum. The votes are needed: merely to read that somebody holds no register
// could be overtaken by a roster that arrives late.
//
// Votes may come late, since each is on disk before it leaves, and so is the proposal. It stands, and those that did
// not vote are asked again, until another proposal would have a better chance.
type founding struct {
	heardAt   Time // a member of any instance
	next      Time
	able      Time // since when those heard of late could found; 0: they cannot
	answered  bool // of late, by everybody whom this node would wait for (allAnswered)
	sure      bool // votes will show that the last instance is over, however soon
	holder    bool // somebody who asked to be let in holds a register
	states    []foundState
	election  struct{ since, checkedAt Time } // the period in which an election has been possible
	abandoned uint32                          // by the operator's decree
	waiting   waiting
	duplicate duplicateWatch
	requests  []claimed // to be let in, of nodes of the own group that wait

	proposed life // awaiting votes
	again    bool // … and registers are left of the one before
	until    Time
	roster   *Roster
	knew     InstanceRecord // all that founders and voters knew at the time
	votes    []string
	asked    *Message // a proposal for which this node votes once its register has promised that, or kept no lease

	told      toldWritten
	announced *Message // by a leader, whose record this founder is about to have on disk
}

type foundState struct {
	from   Peer
	at     Time
	state  FoundState
	leader string    // whom it follows: its instance lives; empty: nobody
	holds  *Standing // its register of the top; nil: none
}

// end forgets all that was asked for, and who waited, once this node belongs to a group.
func (f *founding) end() { *f = founding{heardAt: f.heardAt, abandoned: f.abandoned, told: f.told} }

// tryFounding asks around, and founds when the rules allow it.
func (n *Node) tryFounding() {
	if n.found.mayBegin(n.member, &n.join) {
		n.startInstance()
	}
}

// mayBegin asks around, and for votes when the rules allow it. It reports whether the proposed life begins.
func (f *founding) mayBegin(n *member, j *joining) bool {
	if !n.founder() && len(n.record.Votes) == 0 && !n.surrendered() { // it voted, and asks what became of it
		return false
	}
	if n.followsElsewhere != "" {
		f.heardOf(n, n.elsewhere)
	}
	every := f.foundEvery(n)
	if f.next == 0 || !n.now.Before(f.next) {
		f.next = n.now.Add(every)
		for _, to := range f.informants(n, 4*every, j.askable(n)) {
			n.sendMessage(to, Message{Kind: MessageAsk})
		}
	}
	n.wakeAt(f.next)
	if !n.founder() {
		return false
	}
	if n.now.Before(f.until) {
		n.wakeAt(f.until)
		return false
	}
	if f.proposalStands(n, 4*every) {
		f.until = n.now.Add(f.votesWithin(n, every))
		n.wakeAt(f.until)
		f.askForVotes(n)
		return f.votesSuffice(n)
	}
	if f.giveUpProposal(n) {
		f.until = n.now.Add(f.waitForTurn(n, every)) // the next may try
		n.wakeAt(f.until)
		return false
	}
	return f.propose(n, every) && f.votesSuffice(n)
}

// foundEvery is the time between two rounds of asking.
func (f *founding) foundEvery(n *member) time.Duration {
	return min(max(n.cfg.FoundWait/8, 50*time.Millisecond), time.Second)
}

// lateAnswer is how long a daemon's answer takes that has to call anew, since the one who asked was away.
const lateAnswer = 2 * time.Second

// propose proposes the next life if this founder is the first that may, and reports whether it did.
func (f *founding) propose(n *member, every time.Duration) bool {
	known := f.known(n, 4*every)
	f.answered = f.allAnswered(n, &known, 4*every)
	if f.again = f.registersLeft(n, &known, 4*every); f.again { // whoever closed it was not heard by all
		known.Closed = false
	}
	f.sure = known.mayLive()
	switch {
	case !f.votesWouldDo(n, &known, 4*every):
		f.able = 0
		return false
	case f.able == 0:
		f.able = n.now
	}
	ready, first := f.readyFounders(n, 4*every)
	if f.heldBackByDuplicate(n) || f.leavesItToOthers(n, &known, first, every) {
		return false
	}
	f.knew = known
	f.until = n.now.Add(f.votesWithin(n, every))
	f.votes = nil
	if f.again {
		f.proposed, f.roster = f.nextGenerationOf(n, &known, 4*every), f.rosterOfAnswers(n, ready, 4*every)
	} else {
		f.proposed, f.roster = life{max(known.Instance, known.Tried) + 1, 1}, f.rosterOfFounders(n, ready)
	}
	f.roster.Virtual = known.Virtual
	n.record.voteFor(n, f.proposed, n.cfg.Self.Name, f.roster)
	f.promiseLife(n, f.proposed)
	f.votes = append(f.votes, n.cfg.Self.Name)
	f.askForVotes(n)
	return true
}

// votesWouldDo reports whether nobody is heard who may go on, and the votes of those who answer would suffice. No
// number is given to what would come to nothing.
func (f *founding) votesWouldDo(n *member, known *InstanceRecord, fresh time.Duration) bool {
	quiet := f.quiet(n)
	if f.awaitsElection(n, known, fresh) {
		return false
	}
	if !f.waited(n, quiet) {
		n.wakeAt(n.now.Add(n.cfg.FoundWait - quiet))
		return false
	}
	return len(known.Votes) <= votesMax && f.suffices(n, known, func(name string) bool { return f.mayVote(n, name, fresh) })
}

// leavesItToOthers reports whether others may yet answer, or propose: the first in the list does, the others only when
// it has had its chance.
func (f *founding) leavesItToOthers(n *member, known *InstanceRecord, first bool, every time.Duration) bool {
	turn := time.Duration(0)
	if !first {
		turn = f.waitForTurn(n, every)
	}
	// Whoever has yet to answer may hold a register, and would lose its place.
	if until := f.able.Add(lateAnswer + turn); !f.allVotersAnswered(n, known, 4*every) && n.now.Before(until) {
		n.wakeAt(until)
		return true
	}
	return !first && f.quiet(n) < n.cfg.FoundWait+turn
}

// readyFounders are those that may vote, this one first, and whether none of them comes before it in the list.
func (f *founding) readyFounders(n *member, fresh time.Duration) (ready []Peer, first bool) {
	ready, first = []Peer{n.self()}, true
	for i, name := range n.cfg.Founders {
		if name == n.cfg.Self.Name || !f.mayVote(n, name, fresh) {
			continue
		}
		first = first && i > slices.Index(n.cfg.Founders, n.cfg.Self.Name)
		ready = append(ready, f.freshState(n, name, fresh).from)
	}
	return ready, first
}

// allVotersAnswered reports whether nobody is silent who may have a register of a life that may go on.
func (f *founding) allVotersAnswered(n *member, known *InstanceRecord, fresh time.Duration) bool {
	return !slices.ContainsFunc(known.living(f.abandoned), func(old FoundVote) bool {
		return slices.ContainsFunc(old.Voters, func(v Voter) bool { return v.Name != n.cfg.Self.Name && f.freshState(n, v.Name, fresh) == nil })
	})
}

// rosterOfFounders gives founders their first slots, in the order of the list.
func (f *founding) rosterOfFounders(n *member, ready []Peer) *Roster {
	r := new(Roster)
	for _, name := range n.cfg.Founders {
		for _, p := range ready {
			if p.Name == name && len(r.Seats) < Slots-int(n.firstSlot()) {
				r.Seats = append(r.Seats, Entry{Slot: n.firstSlot() + uint16(len(r.Seats)), Peer: p})
			}
		}
	}
	return r
}

// informants adds to those that may know the group the voters of each instance that may be alive: all these are to be
// asked how things stand.
func (f *founding) informants(n *member, fresh time.Duration, l []string) []string {
	known := f.known(n, fresh)
	for _, old := range known.living(f.abandoned) {
		for _, v := range old.Voters {
			if v.RPC != n.cfg.Self.RPC && !slices.Contains(l, v.RPC) {
				l = append(l, v.RPC)
			}
		}
	}
	return l
}

// known is all that this node and those that answered of late know of instances.
func (f *founding) known(n *member, fresh time.Duration) InstanceRecord {
	known := n.record.InstanceRecord
	for i := range f.states {
		if s := &f.states[i]; n.now.Since(s.at) <= fresh {
			known.Learn(&s.state.Record)
		}
	}
	known.Votes = f.validVotes(n, known.Votes, fresh)
	return known
}

// mayVote reports whether nothing that a founder or voter told of late keeps it from voting.
func (f *founding) mayVote(n *member, name string, fresh time.Duration) bool {
	if name == n.cfg.Self.Name {
		return true
	}
	s := f.freshState(n, name, fresh)
	if s == nil || s.from.Incarnation == 0 || s.state.Register != 0 && !s.state.Lost {
		return false
	}
	return f.sure || !slices.Contains(n.cfg.Founders, name) || f.waited(n, time.Duration(s.state.QuietMS)*time.Millisecond)
}

// suffices reports whether another life may begin with these votes: they must be those of a majority of the founders
// that did not leave, and for each view from which an earlier life may go on, of all but a part that is no quorum.
func (f *founding) suffices(n *member, known *InstanceRecord, votes func(name string) bool) bool {
	founders := 0
	for _, name := range n.cfg.Founders {
		if s := f.stateOf(name); votes(name) && (s == nil || !s.state.Left) {
			founders++
		}
	}
	return 2*founders > len(n.cfg.Founders) && !slices.ContainsFunc(known.living(f.abandoned), func(old FoundVote) bool {
		return old.quorum(func(name string) bool { return name != "" && !votes(name) })
	})
}

// quorum reports whether those voters are a quorum (rules.Quorum).
func (v *FoundVote) quorum(of func(name string) bool) bool {
	in := 0
	for i := range v.Voters {
		if of(v.Voters[i].Name) {
			in++
		}
	}
	return 2*in > len(v.Voters) || 2*in == len(v.Voters) && in > 0 && of(v.Voters[0].Name)
}

// validVotes leaves out the votes whose proposers, this node among them, gave up.
func (f *founding) validVotes(n *member, votes []FoundVote, fresh time.Duration) (l []FoundVote) {
	own := FoundState{Register: n.reg.Instance, Record: n.record.InstanceRecord}
	for i := range votes {
		v := &votes[i]
		state := &own
		if v.Proposer != n.cfg.Self.Name {
			s := f.freshState(n, v.Proposer, fresh)
			if s == nil {
				l = append(l, *v)
				continue
			}
			state = &s.state
		}
		if !state.gaveUp(v) {
			l = append(l, *v)
		}
	}
	return l
}

// waitForTurn is how long a founder leaves it to others to propose. It is longer for those that come later in the
// list, so that two do not go on outbidding each other.
func (f *founding) waitForTurn(n *member, every time.Duration) time.Duration {
	return time.Duration(1+slices.Index(n.cfg.Founders, n.cfg.Self.Name)) * max(n.cfg.FoundWait/2, 8*every)
}

func (f *founding) freshState(n *member, name string, age time.Duration) *foundState {
	if s := f.stateOf(name); s != nil && n.now.Since(s.at) <= age {
		return s
	}
	return nil
}

// stateOf is what a founder or voter told last, or nil.
func (f *founding) stateOf(name string) *foundState {
	for i := range f.states {
		if s := &f.states[i]; s.from.Name == name {
			return s
		}
	}
	return nil
}

// tellState tells a founder how things stand here.
func (f *founding) tellState(n *member, m *Message) {
	s := FoundState{Record: n.record.InstanceRecord, QuietMS: uint64(max(f.quiet(n), 0) / time.Millisecond), Left: n.role == roleLeft}
	if held := max(n.reg.Instance, n.elsewhere); held != 0 {
		s.Register, s.QuietMS = held, 0
	}
	told := Message{Kind: MessageState, Instance: n.reg.Instance, State: &s}
	if leader := n.follows(); leader != "" {
		told.Answer = &Answer{Status: AnswerMember, Why: leader}
	}
	s.Lost = s.Register != 0 && told.Answer == nil && n.lostLeader()
	if n.reg.Serves() {
		told.Standing = &Standing{Slot: n.reg.Slot, Ballot: n.reg.Promised, Seq: max(n.reg.Accepted.Seq, n.reg.Committed.Seq)}
	}
	n.sendMessage(m.From.RPC, told)
	if n.role == roleAbsent && n.founder() && slices.Contains(n.cfg.Founders, m.From.Name) && f.freshState(n, m.From.Name, ofLate) == nil {
		n.sendMessage(m.From.RPC, Message{Kind: MessageAsk}) // it has just started
	}
}

func (n *Node) foundState(m *Message) {
	f := &n.found
	if !m.State.Lost && m.Answer == nil {
		f.hearAnnounced(n.member, m)
	}
	if n.role != roleAbsent && !n.lostLeader() {
		n.toldOfInstance(m)
		return
	}
	if m.State.Register != 0 {
		if !m.State.Lost {
			f.heardOf(n.member, m.State.Register)
		}
		if m.State.Register > f.abandoned {
			n.join.hint(n.member, m.From.RPC)
		}
	}
	n.record.voidVotes(n.member, func(v *FoundVote) bool { return v.Proposer == m.From.Name && m.State.gaveUp(v) })
	n.record.heard(n.member, &m.State.Record)
	if leads := m.Answer != nil && m.Standing != nil; leads && n.surrendered() && m.Standing.Ballot.Generation() < n.reg.Promised.Generation() {
		n.removed("the others went on in the generation before")
		return
	}
	f.noteState(n.now, m)
}

// noteState keeps what a founder or voter told.
func (f *founding) noteState(now Time, m *Message) {
	heard := foundState{from: m.From, at: now, state: *m.State, holds: m.Standing}
	if m.Answer != nil && m.Answer.Status == AnswerMember {
		heard.leader = m.Answer.Why
	}
	for i := range f.states {
		if f.states[i].from.Name == m.From.Name {
			f.states[i] = heard
			return
		}
	}
	if len(f.states) < 2*Slots {
		f.states = append(f.states, heard)
	}
}

// foundProposed answers who proposes a life of the cluster.
func (n *Node) foundProposed(m *Message) {
	if m.Version != 0 && n.reg.Serves() && n.reg.Instance < m.Instance && n.elsewhere == 0 && n.lostLeader() {
		n.removed("another instance of the cluster is about to begin") // it votes when it is asked again
		return
	}
	n.found.vote(n.member, m)
}

// vote is for a proposed life if nothing speaks against that here.
func (f *founding) vote(n *member, m *Message) {
	l := lifeOf(m.Instance, uint16(m.Version))
	if !n.record.life().before(l) || !f.maySurrender(n, l) {
		return
	}
	if f.keptLease(n, &m.State.Record) {
		f.asked = m
		return
	}
	if n.founder() && !m.State.Record.mayLive() && f.quiet(n) < n.cfg.FoundWait && !f.nobodyMissing(n, m) {
		return
	}
	for i := range n.record.Votes {
		if v := &n.record.Votes[i]; l.before(v.life()) || v.life() == l && v.Proposer != m.From.Name {
			return
		}
	}
	vote := Message{Kind: MessageVote, Instance: m.Instance, Version: m.Version}
	if n.record.voted(l, m.From.Name) { // it was asked again: the vote was late, or lost
		if f.promiseLife(n, l) {
			n.sendMessage(m.From.RPC, vote)
		} else {
			f.asked = m
		}
		return
	}
	if f.giveUpProposal(n) {
		f.until = n.now.Add(f.waitForTurn(n, f.foundEvery(n)))
	}
	own := n.record.InstanceRecord
	own.Closed = own.Closed && own.Instance != l.instance
	if !m.State.Record.covers(&own) {
		return // it does not know of an instance that may be alive, or who its voters are now
	}
	f.until = n.now.Add(f.waitForTurn(n, f.foundEvery(n)))
	n.record.voteFor(n, l, m.From.Name, m.Roster)
	if f.promiseLife(n, l) {
		n.sendMessage(m.From.RPC, vote)
	} else {
		f.asked = m
	}
}

func (n *Node) foundVoted(m *Message) {
	f := &n.found
	if f.proposed == (life{}) || lifeOf(m.Instance, uint16(m.Version)) != f.proposed || slices.Contains(f.votes, m.From.Name) {
		return
	}
	f.votes = append(f.votes, m.From.Name)
	if f.votesSuffice(n.member) {
		n.startInstance()
	}
}

// votesSuffice reports whether the proposed life has its votes, and nothing was heard since that speaks against it.
func (f *founding) votesSuffice(n *member) bool {
	known := f.besidesProposal(n, n.record.InstanceRecord)
	known.Closed = known.Closed && !f.again
	if !f.waited(n, f.quiet(n)) || !f.maySurrender(n, f.proposed) || !f.promiseLife(n, f.proposed) || !f.knew.covers(&known) {
		return false
	}
	return f.suffices(n, &f.knew, func(name string) bool { return slices.Contains(f.votes, name) })
}

// startInstance makes this node the first leader of the proposed life, and has it beat the first view.
func (n *Node) startInstance() {
	l, roster, requests := n.found.proposed, n.found.roster, n.found.requests
	entry := n.voterNamed(roster, n.cfg.Self.Name)
	if entry == nil || entry.Incarnation != n.reg.Incarnation || n.reg.Serves() && entry.Slot != n.reg.Slot || !n.record.voted(l, n.cfg.Self.Name) {
		n.found.proposed = life{}
		return
	}
	var members Bitmap
	for i := range roster.Seats {
		members.Set(roster.Seats[i].Slot)
	}
	seq, why := uint64(1), "founded"
	if n.found.again {
		seq, why = n.found.seqAfterAll(n.member), "begun again: its members could not elect a leader"
	}
	newcomers := n.found.newcomers(n.member, roster)
	if n.reg.State == RegisterVacant {
		n.command(Command{Kind: CommandJoin, Cluster: n.cfg.ClusterID, Instance: l.instance, Level: n.cfg.Level, Group: n.cfg.Group, Slot: entry.Slot})
	}
	n.record.begun(n.member, l, seq-1, roster) // from here on the proposal can not be given up
	n.record.keepTable(n.member, roster)
	n.rosters = nil
	n.holdRoster(roster)
	n.begin(NewBallot(l.generation, 1, entry.Slot), seq, members, roster, why)
	n.lead.newcomers = newcomers
	n.lead.adm.holders.Set(entry.Slot)
	m := n.lead.rosterMessage(n.member, roster)
	for i := range roster.Seats {
		n.sendMessage(roster.Seats[i].RPC, m)
	}
	n.hearRequests(requests)
}

// begin leads a view that follows no other. Its members alone decide it, by the beats that begin now.
func (n *Node) begin(b Ballot, seq uint64, members Bitmap, r *Roster, why string) {
	n.role = roleLeader
	n.watch = watch{}
	n.found.end()
	n.since = n.now
	n.handOverAt = n.now.Add(2 * askEvery) // No member can succeed a leaving leader before it has learnt of this view.
	n.lead = leadFrom(proposer{ballot: b, roster: r, began: seq, took: seq, former: Slots, elected: n.now, committed: seq - 1})
	n.lead.view = Proposal{Ballot: b, Seq: seq - 1, New: members, Old: members}
	if n.branch != nil {
		n.branch.begin(members, r)
	}
	n.event(Event{Kind: EventFounded, Ballot: b, To: seq, Leader: n.cfg.Self.Name, Joined: n.names(members), Why: why})
	n.lead.propose(n.member, members, r, Event{Why: why})
}

// votesWithin is how long a proposer waits for votes before it asks for them again. Where it did not wait before, other
// founders may still do: those of an earlier version vote for nothing until FoundWait is over.
func (f *founding) votesWithin(n *member, every time.Duration) time.Duration {
	if f.answered {
		return every
	}
	return max(n.cfg.FoundWait/2, 4*every)
}

// askForVotes sends the proposal to all that it needs votes of and that have not voted.
func (f *founding) askForVotes(n *member) {
	m := Message{Kind: MessagePropose, Instance: f.proposed.instance, Version: uint64(f.proposed.generation), Roster: f.roster, State: &FoundState{Record: f.knew}}
	asked := map[string]bool{}
	ask := func(name, rpc string) {
		if !asked[rpc] && !slices.Contains(f.votes, name) {
			asked[rpc] = true
			n.sendMessage(rpc, m)
		}
	}
	for i := range f.roster.Seats {
		ask(f.roster.Seats[i].Name, f.roster.Seats[i].RPC)
	}
	for _, old := range f.knew.living(f.abandoned) {
		for _, v := range old.Voters {
			ask(v.Name, v.RPC)
		}
	}
}

// proposalStands reports whether a proposal whose votes did not come in time still has the best chance. It does while
// nothing was heard that it does not take into account, and either enough of those that were asked may still vote, or
// too few may for any other proposal.
func (f *founding) proposalStands(n *member, fresh time.Duration) bool {
	if f.proposed == (life{}) || !n.record.voted(f.proposed, n.cfg.Self.Name) || !f.waited(n, f.quiet(n)) {
		return false
	}
	known := f.besidesProposal(n, f.known(n, fresh))
	known.Closed = known.Closed && !f.again
	if !f.knew.covers(&known) || f.registersLeft(n, &known, fresh) != f.again || !f.maySurrender(n, f.proposed) {
		return false
	}
	mayVote := func(name string) bool { return f.mayVote(n, name, fresh) }
	asked := func(name string) bool { // of founders those who are to be members, each the one that it was
		s := f.freshState(n, name, fresh)
		return s != nil && mayVote(name) && (!slices.Contains(n.cfg.Founders, name) || f.roster.Held(&s.from) != nil)
	}
	return f.suffices(n, &f.knew, func(name string) bool { return slices.Contains(f.votes, name) || asked(name) }) ||
		!f.suffices(n, &known, mayVote)
}

// besidesProposal is what is known of instances but for this node's own proposal.
func (f *founding) besidesProposal(n *member, known InstanceRecord) InstanceRecord {
	known.Votes = slices.DeleteFunc(slices.Clone(known.Votes), func(v FoundVote) bool {
		return v.life() == f.proposed && v.Proposer == n.cfg.Self.Name
	})
	return known
}

// FoundWait is for those who do not answer: an instance may live among them, and its leader tells the founders of it
// (announce). Where everybody answered who could know of one, nobody has to be waited for.

// quiet is for how long this node has heard of no member of any instance.
// Where the last one is to begin again, that members of groups below live says nothing of the top.
func (f *founding) quiet(n *member) time.Duration {
	heard := max(f.heardAt, n.since)
	if !f.again {
		heard = max(heard, n.heardBelow)
	}
	return n.now.Since(heard)
}

// heardOf notes that a member of some instance is out there.
func (f *founding) heardOf(n *member, instance uint32) {
	if instance > f.abandoned {
		f.heardAt = n.now
	}
}

// waited reports whether this node, or one that has heard of no member for so long, waits for nobody any more.
func (f *founding) waited(n *member, quiet time.Duration) bool {
	return !f.keptLease(n, &n.record.InstanceRecord) && (quiet >= n.cfg.FoundWait || f.answered && f.unaware(n) || f.sure && quiet >= 2*f.foundEvery(n))
}

// unaware reports whether this node has heard of no member of any instance since it belongs to none.
func (f *founding) unaware(n *member) bool { return max(f.heardAt, n.heardBelow) <= n.since }

// allAnswered reports whether every founder answers, and all know that the last instance is over, or that there was
// none. Founders whose disks were replaced know of none either, and all of them may have been, while others live on.
// So there was none only if no node of the inventory holds a register. That an instance was closed is known to those
// who heard the order. Others may go on without them, but not while most of its voters hold no register.
func (f *founding) allAnswered(n *member, known *InstanceRecord, fresh time.Duration) bool {
	if !f.unaware(n) || len(known.Votes) > 0 {
		return false
	}
	vacant := func(name string) bool {
		s := f.freshState(n, name, fresh)
		return name == n.cfg.Self.Name || s != nil && s.state.Register == 0 && s.from.Incarnation != 0
	}
	if slices.ContainsFunc(n.cfg.Founders, func(name string) bool { return !vacant(name) }) {
		return false
	}
	if known.Instance == 0 {
		return f.allWait(n)
	}
	last := *known
	last.Closed = false
	return known.Closed && !slices.ContainsFunc(last.living(0), func(of FoundVote) bool {
		gone := 0
		for _, v := range of.Voters {
			if vacant(v.Name) {
				gone++
			}
		}
		return 2*gone <= len(of.Voters)
	})
}

// heardHolder notes whether somebody who asks to be let in holds a register.
func (f *founding) heardHolder(m *Message) {
	if m.Instance != 0 {
		f.holder, f.duplicate.memberAskedAt = true, f.duplicate.polledAt
	}
}

// allWait reports whether all nodes of the inventory but the founders asked of late to be let in, and hold no register.
func (f *founding) allWait(n *member) bool {
	w, nodes := &f.waiting, n.cfg.nodes()
	if f.holder || nodes == 0 || f.waitingAt(n, n.now)+len(n.cfg.Founders) < nodes {
		return false
	}
	return !slices.ContainsFunc(n.cfg.Inventory, func(group []string) bool { return !w.wholeGroupWaits(n, group) })
}

// proposer is the address of the founder that is to propose the first instance; "": this one, or it is silent.
func (f *founding) proposer(n *member) string {
	if first := n.cfg.Founders[0]; first != n.cfg.Self.Name {
		if s := f.freshState(n, first, ofLate); s != nil && s.state.Register == 0 {
			return s.from.RPC
		}
	}
	return ""
}

// nobodyMissing reports whether a proposal rests on the answers of all founders that this one knows, so that it votes
// though it has not waited.
func (f *founding) nobodyMissing(n *member, m *Message) bool {
	known := &m.State.Record
	return f.unaware(n) && len(known.Votes) == 0 && (known.Instance == 0 || known.Closed) &&
		!slices.ContainsFunc(n.cfg.Founders, func(name string) bool { return m.Roster.Named(name) == nil })
}

// keptLease reports whether this node has had no register for so short a time that a leader of the last instance may
// still trust a lease that it kept up with it: a host may be back very quickly, and its word ends no lease.
func (f *founding) keptLease(n *member, known *InstanceRecord) bool {
	over := n.since.Add(n.leaseLength() * 5 / 4)
	if !known.mayLive() || n.reg.State != RegisterVacant || !n.now.Before(over) {
		return false
	}
	n.wakeAt(over)
	return true
}
