package node

import (
	"testing"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// TestLeaderOfEndedGenerationAlwaysStops is like TestLeaderLearnsOfRestart, but the founder's record does not show that
// the leader was removed. A leader that continued would announce the founder's record, and get no further reply.
func TestLeaderOfEndedGenerationAlwaysStops(t *testing.T) {
	for name, later := range map[string]record.InstanceRecord{
		"the record lists the leader":  {Instance: 1, Generation: 2, Epoch: record.FirstEpoch(2), Voters: []record.Voter{{Name: "a"}, {Name: "c"}}},
		"the record has a lower epoch": {Instance: 1, Generation: 2, Epoch: 3, Voters: []record.Voter{{Name: "a"}}},
	} {
		old := newVoter(protocol.Config{Self: fixture.Peer("c", 3), Founders: []string{"a"}})
		view := rules.Proposal{Ballot: rules.NewBallot(1, 2, 2), Seq: 4, New: rules.Of(2), Old: rules.Of(1, 2)}
		old.Role, old.Reg = member.Leader, rules.Register{State: rules.RegisterMember, Instance: 1, Slot: 2, Promised: view.Ballot, Accepted: view}
		old.Record.InstanceRecord = record.InstanceRecord{Instance: 1, Generation: 1, Epoch: 4, Voters: []record.Voter{{Name: "c"}}}
		old.HandleBootstrapState(&protocol.Message{Kind: protocol.MessageState, From: fixture.Peer("a", 1),
			State: &record.BootstrapState{Record: later}})
		if old.Role == member.Leader {
			t.Errorf("%s: the node still leads generation 1, and announces generation %d", name, old.Record.Generation)
		}
	}
}
