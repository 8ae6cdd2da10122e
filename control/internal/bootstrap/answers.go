package bootstrap

import (
	"cmp"
	"slices"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// PeerState is the answer of a founder or voter to a query.
type PeerState struct {
	From  rules.Peer
	at    rules.Time
	state record.BootstrapState
	// leader is the name of the leader that the sender follows, which shows that its instance is running. It is empty
	// if the sender follows none.
	leader string
	// Standing describes the sender's register at the top level, or is nil if it has none.
	Standing *protocol.Standing
}

// PollInterval returns the time between two rounds of queries.
func PollInterval(n Node) time.Duration {
	return min(max(n.Config().FoundWait/8, 50*time.Millisecond), time.Second)
}

// answerTTL returns how long a decision may rest on an answer to a query.
func answerTTL(n Node) time.Duration { return 4 * PollInterval(n) }

// query asks the daemons that may know the cluster, and the voters of every view that may still be running, for their
// states. It also probes the voters' kernels.
func (f *Founder) query(n Node) {
	f.queriedAt = append(f.queriedAt[max(len(f.queriedAt)+1-int(turnLength(n)/PollInterval(n)), 0):], n.Now())
	targets, known := n.KnownDaemons(), f.mergedRecord(n, answerTTL(n))
	known.Closed = false // If some members missed the shutdown, the restart needs the last voters (see staysClosed).
	for _, v := range f.possibleVoters(&known) {
		targets = n.Config().AppendPeer(targets, v.RPC)
	}
	for _, p := range f.outgoingFounders(n, &known) {
		targets = n.Config().AppendPeer(targets, p.RPC)
	}
	for _, name := range f.unlistedFounders(n, &known) {
		targets = n.Config().AppendPeer(targets, cmp.Or(f.freshAnswer(n, name, answerTTL(n)).From.RPC, n.Config().AddressByName(name)))
	}
	for _, to := range f.narrowQuery(n, &known, targets) {
		n.SendMessage(to, protocol.Message{Kind: protocol.MessageAsk})
	}
	n.ProbeVoters()
	f.silent = f.silentVoters(n, &known)
}

// fewTargets is how many daemons a founder queries while it knows only from members that the cluster runs.
const fewTargets = 16

// narrowQuery returns the targets that are worth asking. Nothing can be proposed while the newest instance has a leader
// with a lease. Each voter's answer lists all voters, so those of a full group would keep this node too busy to rejoin,
// and even to hear the leader. This node therefore asks only the first few targets while a member reports a leader, and
// no other daemon while the leader answers. A node that has voted asks them all, because it must learn the outcome.
func (f *Founder) narrowQuery(n Node, known *record.InstanceRecord, targets []string) []string {
	for _, s := range f.LeaderReports {
		runs := n.Now().Since(s.at) <= 2*PollInterval(n) && s.state.Register >= max(known.Instance, f.Abandoned+1)
		if !runs || len(n.Record().Votes) > 0 {
			continue
		}
		if targets = targets[:min(len(targets), fewTargets)]; s.leader == s.From.Name {
			targets = []string{s.From.RPC}
		}
	}
	return targets
}

// silentVoters returns the voters of the views that may still be running that have not answered recently, each with the
// address at which this node asks it.
func (f *Founder) silentVoters(n Node, known *record.InstanceRecord) (silent []record.Voter) {
	for _, v := range f.possibleVoters(known) {
		if v.Name != n.Config().Self.Name && f.freshState(n, v.Name, answerTTL(n)) == nil && !slices.Contains(silent, v) {
			silent = append(silent, v)
		}
	}
	return silent
}

// Sought returns the list of silent voters that this node adds to its answers to join requests while it queries, or nil
// if there is none. A receiver that knows one of them under another address passes the query on.
func (f *Founder) Sought(now rules.Time) *record.BootstrapState {
	if len(f.silent) == 0 || f.nextQueryAt.Before(now) {
		return nil
	}
	return &record.BootstrapState{Record: record.InstanceRecord{Voters: f.silent[:min(len(f.silent), record.FoundersMax)]}}
}

// possibleVoters returns the voters of every view that may still be running. A voter appears once for each such view,
// with the address from which it last answered. The recorded address is only a hint, because a host may get another one
// whenever it boots.
func (f *Founder) possibleVoters(known *record.InstanceRecord) (voters []record.Voter) {
	for _, old := range record.PossiblyRunning(known, f.Abandoned) {
		for _, v := range old.Voters {
			v.RPC = cmp.Or(f.answerOf(v.Name).From.RPC, v.RPC)
			voters = append(voters, v)
		}
	}
	return voters
}

// ReportState sends this node's BootstrapState to the sender of m.
func (f *Founder) ReportState(n Node, m *protocol.Message) {
	s := record.BootstrapState{
		Record: n.Record().InstanceRecord, QuietMS: uint64(max(f.quietTime(n), 0) / time.Millisecond), Left: n.Role() == member.Left,
		Volatile: !n.Config().IsFounder(),
	}
	if held := max(n.Register().Instance, n.Host().HostInstance); held != 0 {
		s.Register, s.QuietMS = held, 0
	}
	reply := protocol.Message{Kind: protocol.MessageState, Instance: n.Register().Instance, State: &s}
	leader := n.FollowedLeader()
	if leader != "" {
		reply.Answer = &protocol.Answer{Status: protocol.AnswerMember, Why: leader}
	}
	s.Lost = n.HasLostLeader()
	// A new leader's record may be outdated for a moment. Without Standing, no blank founder copies it (see Learn).
	isCurrent := leader != n.Config().Self.Name || n.Record().IsSettled() || n.Record().HasAcceptedView()
	if n.Register().Serves() && isCurrent {
		reply.Standing = &protocol.Standing{Slot: n.Register().Slot, Ballot: n.Register().Promised, Seq: n.Register().Accepted.Seq}
	}
	n.SendMessage(m.From.RPC, reply)
	if n.Role() == member.Absent && n.Config().IsFounder() && f.freshState(n, m.From.Name, protocol.FreshFor) == nil {
		// The sender has probably just started, so query it without waiting for the next round.
		n.SendMessage(m.From.RPC, protocol.Message{Kind: protocol.MessageAsk})
	}
}

// NoteState stores the state that a founder or voter has reported.
func (f *Founder) NoteState(now rules.Time, m *protocol.Message) {
	heard := PeerState{From: m.From, at: now, state: *m.State, Standing: m.Standing}
	if m.Answer != nil && m.Answer.Status == protocol.AnswerMember {
		heard.leader = m.Answer.Why
		old := slices.DeleteFunc(f.LeaderReports, func(s PeerState) bool { return s.From.Name == m.From.Name || now.Since(s.at) > protocol.FreshFor })
		f.LeaderReports = append(old, PeerState{
			From: m.From, at: now, state: record.BootstrapState{Register: m.State.Register}, leader: heard.leader,
		})
	}
	if s := f.stateOf(m.From.Name); s != nil {
		if !record.Same(&s.state.Record, &heard.state.Record) {
			f.viableSince = 0
		}
		*s = heard
	} else if len(f.States) < 2*rules.Slots {
		f.States = append(f.States, heard)
	}
}

// freshState returns the last answer of the named node, or nil if there is none that is at most age old.
func (f *Founder) freshState(n Node, name string, age time.Duration) *PeerState {
	if s := f.stateOf(name); s != nil && n.Now().Since(s.at) <= age {
		return s
	}
	return nil
}

// answerOf is like stateOf, but returns the zero value for a node that has not answered. That reads like the answer of
// a node without an incarnation, a register or a record.
func (f *Founder) answerOf(name string) PeerState { return *cmp.Or(f.stateOf(name), new(PeerState)) }

// freshAnswer is like freshState, with the zero value of answerOf.
func (f *Founder) freshAnswer(n Node, name string, age time.Duration) PeerState {
	return *cmp.Or(f.freshState(n, name, age), new(PeerState))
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

// mergedRecord merges this node's record with the records in all answers. It omits the votes for withdrawn proposals,
// and those that were last reported more than maxAge ago, because their owners may have dropped them.
//
// It also omits a restart for which only nodes other than founders have voted, if this node can outbid it. That
// restart needs a majority of the founders too. If one of them has voted for it by now, it refuses evidence without that
// vote (see storeVote). Otherwise their votes for this node's proposal keep that restart from ever beginning.
func (f *Founder) mergedRecord(n Node, maxAge time.Duration) record.InstanceRecord {
	known := n.Record().InstanceRecord
	var reported []record.BootstrapVote
	for i := range f.States {
		heard := f.States[i].state.Record
		if n.Now().Since(f.States[i].at) > maxAge {
			heard.Votes = nil
		}
		reported = append(reported, heard.Votes...)
		if f.States[i].state.Volatile {
			heard.Votes = slices.DeleteFunc(slices.Clone(heard.Votes), f.outbidsRestart)
		}
		known.Learn(&heard)
	}
	for i := range reported { // A rebooted voter may know no instance, and has then noted no generation.
		record.NoteAttempt(&known, record.VotedFor(&reported[i]))
	}
	known.Votes = slices.DeleteFunc(slices.Clone(known.Votes), func(v record.BootstrapVote) bool { return f.isWithdrawn(n, &v) })
	return known
}

// outbidsRestart reports whether v is a vote for a restart that is earlier than this node's present or next proposal.
func (f *Founder) outbidsRestart(v record.BootstrapVote) bool {
	return v.Generation > 1 && (f.Proposed == record.Lifetime{} || record.VotedFor(&v).Before(f.Proposed))
}

// isWithdrawn reports whether the proposal of a vote is known to be withdrawn. The proposer may be this node. Any
// other proposer must still answer, because a voter that cannot ask it keeps its vote, and refuses evidence without it.
func (f *Founder) isWithdrawn(n Node, v *record.BootstrapVote) bool {
	if v.Proposer == n.Config().Self.Name {
		return record.Withdrew(&record.BootstrapState{Register: n.Register().Instance, Record: n.Record().InstanceRecord}, v)
	}
	s := f.freshAnswer(n, v.Proposer, answerTTL(n))
	return record.Withdrew(&s.state, v)
}

// NoteAnnouncement stores the record that a leader has announced, if this node is a founder. The node confirms the
// announcement once the record is on disk.
func (f *Founder) NoteAnnouncement(n Node, m *protocol.Message) {
	if n.Config().IsFounder() && m.Instance != 0 && m.State.Record.Instance == m.Instance && m.State.Register == m.Instance {
		Learn(n, m)
		f.Announcement = m
	}
}
