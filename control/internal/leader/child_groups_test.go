package leader

import (
	"testing"
	"time"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// TestOldAnswerIsNoLongSilence: a voter probed a group's leader in an earlier election, and had no reason to since.
// When it is elected, that group has as much time for its next leader as any.
func TestOldAnswerIsNoLongSilence(t *testing.T) {
	n := topLeader(rules.Entry{Slot: 3, Peer: peer("a", 5), Below: rules.NewBallot(1, 1, 0)})
	n.lead.Proposer.ElectedAt, n.Tally.Heard[3].AnswerAt = n.Now, n.Now.Add(-time.Minute)
	if !n.lead.KeepsSlot(n.State, 3) {
		t.Error("the group is out at once")
	}
	if n.Now = n.Now.Add(protocol.LeaderlessGroupTimeout); n.lead.KeepsSlot(n.State, 3) {
		t.Error("the group is kept for ever")
	}
}

// TestLaterGenerationWaits: the leader of a later generation gets its group's slot once that of the earlier one is
// out, whose lease is not extended any more.
func TestLaterGenerationWaits(t *testing.T) {
	n := voter(protocol.Config{Level: 1, Self: rules.Peer{Name: "head"}})
	n.Reg.State, n.Reg.Instance, n.Reg.Slot = rules.RegisterMember, 2, 248
	n.Role = member.Leader
	roster := (&rules.Roster{}).With(rules.Entry{
		Slot: 3, Peer: peer("a", 100), Below: rules.NewBallot(1, 4, 0),
	}).With(rules.Entry{Slot: 248, Peer: peer("head", 1)})
	n.leadWith(consensus.Proposer{Roster: roster, Decided: true, View: rules.Proposal{New: rules.Of(3, 248), Old: rules.Of(3, 248)}})
	n.lead.Admitter.Admit(n.State, &protocol.Message{
		Kind: protocol.MessageJoin, From: peer("b", 101),
		Standing: &protocol.Standing{Slot: 3, Ballot: rules.NewBallot(2, 1, 0)},
	})
	if n.lead.Admitter.AssignSlots(n.State); n.lead.Admitter.Batch.Roster != nil || n.lead.Admitter.HasSuccessor(3) {
		t.Fatal("it takes the slot at once")
	}
	if n.lead.withhold(n.State); n.lead.withheld.from != rules.Of(3) {
		t.Fatalf("leases are withheld from %x, want slot 3", n.lead.withheld.from)
	}
	n.lead.Proposer.View.New = rules.Of(248)
	if n.lead.Admitter.AssignSlots(n.State); n.lead.Admitter.Batch.Roster == nil || n.lead.Admitter.Batch.Roster.At(3).Name != "b" {
		t.Error("the slot is free, and it does not get it")
	}
}
