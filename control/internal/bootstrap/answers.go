package bootstrap

import (
	"slices"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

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

// PollInterval returns the time between two rounds of queries.
func PollInterval(n Node) time.Duration {
	return min(max(n.Config().FoundWait/8, 50*time.Millisecond), time.Second)
}

// answerTTL returns how long a decision may rest on an answer to a query.
func answerTTL(n Node) time.Duration { return 4 * PollInterval(n) }

// queryTargets returns the addresses to query: those in targets, and those of the voters of every view that may still
// be running.
func (f *Founder) queryTargets(n Node, targets []string) []string {
	known := f.mergedRecord(n, answerTTL(n))
	for _, v := range f.possibleVoters(&known) {
		targets = n.Config().AppendPeer(targets, v.RPC)
	}
	return targets
}

// possibleVoters returns the voters of every view that may still be running. A voter appears once for each such view.
func (f *Founder) possibleVoters(known *record.InstanceRecord) (voters []record.Voter) {
	for _, old := range record.PossiblyRunning(known, f.Abandoned) {
		voters = append(voters, old.Voters...)
	}
	return voters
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
	s.Lost = s.Register != 0 && n.HasLostLeader()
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
	if s := f.stateOf(m.From.Name); s != nil {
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

// stateOf returns the last answer of the named node, or nil.
func (f *Founder) stateOf(name string) *PeerState {
	for i := range f.States {
		if s := &f.States[i]; s.From.Name == name {
			return s
		}
	}
	return nil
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
	known.Votes = slices.DeleteFunc(slices.Clone(known.Votes), func(v record.FoundVote) bool { return f.isWithdrawn(n, &v, maxAge) })
	return known
}

// isWithdrawn reports whether the proposal of a vote is known to be withdrawn. The proposer may be this node.
func (f *Founder) isWithdrawn(n Node, v *record.FoundVote, maxAge time.Duration) bool {
	if v.Proposer == n.Config().Self.Name {
		return record.Withdrew(&record.FoundState{Register: n.Register().Instance, Record: n.Record().InstanceRecord}, v)
	}
	s := f.freshState(n, v.Proposer, maxAge)
	return s != nil && record.Withdrew(&s.state, v)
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
