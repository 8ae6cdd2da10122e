package node

import (
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// stateFrom returns the message in which a founder reports its state.
func stateFrom(from rules.Peer, s record.BootstrapState) *protocol.Message {
	return &protocol.Message{Kind: protocol.MessageState, Cluster: "story", Instance: s.Register, From: from, State: &s}
}

// TestCopyOfOutdatedRecordRemovesNoLeader covers a member that has lost its leader, and has copied the record of an
// earlier cluster from a founder. It replies to the leader's announcement before it hears a heartbeat again.
func TestCopyOfOutdatedRecordRemovesNoLeader(t *testing.T) {
	b := afterRemovalOfE("b", 1)
	reg := b.Reg
	step := func(after time.Duration, m *protocol.Message) protocol.Output {
		return b.Step(b.Now.Add(after), protocol.Input{Register: &reg, Tally: new(rules.Tally), Message: m})
	}
	step(0, nil)
	step(reg.LostAfter(), stateFrom(fixture.Peer("c", 2), record.BootstrapState{Record: record.InstanceRecord{
		Instance: 1, Generation: 2, Epoch: record.FirstEpoch(2), Voters: []record.Voter{{Name: "a"}, {Name: "b"}, {Name: "c"}},
	}}))
	out := step(time.Second, stateFrom(fixture.Peer("a", 0), record.BootstrapState{
		Register: 1, Record: record.InstanceRecord{Instance: 1, Generation: 1, Epoch: 7},
	}))
	a := afterRemovalOfE("a", 0)
	a.Role, a.Reg.LeaseUntil = member.Leader, a.Now.Add(time.Second)
	replies := 0
	for _, e := range out.Messages {
		if e.Message.Kind == protocol.MessageState {
			replies++
			a.HandleBootstrapState(&e.Message)
		}
	}
	if replies == 0 || a.Role != member.Leader {
		t.Errorf("after %d replies, the healthy leader is %s", replies, a.Role)
	}
}

// TestNodeThatLeftStopsPollingOnceProposalHasStarted covers a node that is no founder, and has left after its vote. The
// leader announces the new generation only to the contacts, so the node must learn of it from an answer.
func TestNodeThatLeftStopsPollingOnceProposalHasStarted(t *testing.T) {
	n := newVoter(protocol.Config{Self: fixture.Peer("d", 0), Founders: []string{"a", "b", "c"}, Contacts: []string{"a:7746"}})
	n.Role, n.Record.Instance, n.Record.Generation = member.Left, 1, 1
	n.Record.VoteFor(record.NewLifetime(1, 2), "a", fixture.Roster("a", "b", "c", "d"))
	answer := stateFrom(fixture.Peer("a", 0), record.BootstrapState{Register: 1, Record: record.InstanceRecord{
		Instance: 1, Generation: 2, TriedGeneration: 2, Epoch: record.FirstEpoch(2) + 1, Voters: []record.Voter{{Name: "a"}, {Name: "b"}},
	}})
	answer.Answer = &protocol.Answer{Status: protocol.AnswerMember, Why: "a"}
	input := protocol.Input{Register: &rules.Register{Incarnation: 1}, Tally: new(rules.Tally), Message: answer}
	n.Step(n.Now, input)
	if out := n.Step(n.Now.Add(time.Hour), input); len(out.Messages) > 0 {
		t.Errorf("an hour later, the node still sends %d messages in each round", len(out.Messages))
	}
}

// TestLeaderYieldsToRecoveryByRelease04 covers a mistaken recovery on a node of release 0.4, which begins the next
// generation only a million epochs later. A member of that generation replies to the old leader's announcement.
func TestLeaderYieldsToRecoveryByRelease04(t *testing.T) {
	const epoch = 1_000_006
	b := afterRemovalOfE("b", 1)
	b.Reg.Promised, b.Reg.Accepted.Seq, b.Reg.Committed.Seq = rules.NewBallot(2, 1, 2), epoch, epoch
	b.Record.InstanceRecord = record.InstanceRecord{Instance: 1, Generation: 2, Epoch: epoch, Voters: []record.Voter{{Name: "b"}, {Name: "c"}}}
	b.HandleBootstrapState(stateFrom(fixture.Peer("a", 0), record.BootstrapState{
		Register: 1, Record: record.InstanceRecord{Instance: 1, Generation: 1, Epoch: 7},
	}))
	a := afterRemovalOfE("a", 0)
	a.Role, a.Reg.LeaseUntil = member.Leader, a.Now.Add(time.Second)
	for _, e := range b.Out.Messages {
		if e.Message.Kind == protocol.MessageState {
			a.HandleBootstrapState(&e.Message)
		}
	}
	if a.Role == member.Leader {
		t.Errorf("after %d replies, the leader of the earlier generation still leads", len(b.Out.Messages))
	}
}
