package leader

import (
	"testing"
	"time"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// TestOldAnswerIsNoLongSilence covers a voter that last probed a group's leader during an earlier election. When that
// voter is elected, the group must get the full time to elect a new leader.
func TestOldAnswerIsNoLongSilence(t *testing.T) {
	n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("a", 5), Below: rules.NewBallot(1, 1, 0)})
	n.Children.Decided = new(view.Group) // A root that does not know the last view waits longer.
	n.lead.proposer.electedAt, n.Tally.Heard[3].AnswerAt = n.Now, n.Now.Add(-time.Minute)
	if !n.lead.KeepsSlot(n.State, 3) {
		t.Error("the group is removed immediately")
	}
	if n.Now = n.Now.Add(protocol.LeaderlessGroupTimeout); n.lead.KeepsSlot(n.State, 3) {
		t.Error("the group is still kept after the timeout")
	}
}

// TestLaterGenerationWaits checks that the leader of a later generation gets its group's slot only after the previous
// holder's lease has been withheld and that holder has been removed.
func TestLaterGenerationWaits(t *testing.T) {
	n := newVoter(protocol.Config{Level: 1, Self: rules.Peer{Name: "head"}})
	n.Reg.State, n.Reg.Instance, n.Reg.Slot = rules.RegisterMember, 2, 248
	n.Role = member.Leader
	roster := (&rules.Roster{}).With(rules.Entry{
		Slot: 3, Peer: fixture.Peer("a", 100), Below: rules.NewBallot(1, 4, 0),
	}).With(rules.Entry{Slot: 248, Peer: fixture.Peer("head", 1)})
	n.leadWith(proposer{roster: roster, decided: true, view: rules.Proposal{New: rules.Of(3, 248), Old: rules.Of(3, 248)}})
	n.lead.admitter.Admit(n.State, &protocol.Message{
		Kind: protocol.MessageJoin, From: fixture.Peer("b", 101),
		Standing: &protocol.Standing{Slot: 3, Ballot: rules.NewBallot(2, 1, 0)},
	})
	if n.lead.admitter.AssignSlots(n.State); n.lead.admitter.batch.roster != nil || n.lead.admitter.hasSuccessor(3) {
		t.Fatal("the later generation takes the slot immediately")
	}
	if n.lead.withhold(n.State); n.lead.withheld.from != rules.Of(3) {
		t.Fatalf("leases are withheld from %x, want slot 3", n.lead.withheld.from)
	}
	n.lead.proposer.view.New = rules.Of(248)
	if n.lead.admitter.AssignSlots(n.State); n.lead.admitter.batch.roster == nil || n.lead.admitter.batch.roster.At(3).Name != "b" {
		t.Error("the later generation does not get the free slot")
	}
}

// TestLeavingGroupLeaderLosesItsLeaseFirst checks that the root removes the slot of a leaving leader only after it has
// withheld that slot's lease for long enough, because the leases of the group's members depend on it.
func TestLeavingGroupLeaderLosesItsLeaseFirst(t *testing.T) {
	n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("a", 5), Below: rules.NewBallot(1, 1, 0)})
	l, all := &n.lead, rules.Of(3, 248)
	l.view.New, l.view.Old, n.Tally.Withheld = all, all, rules.Of(3)
	l.failures.leaving.Set(3)
	for _, wait := range []time.Duration{0, 0, n.Cfg.LeaseLength(), n.Cfg.LeaseLength() / 4} {
		if l.view.New != all {
			t.Fatal("the slot is removed while its lease may run")
		}
		n.Now = n.Now.Add(wait)
		l.withhold(n.State)
		l.ProposeRemovals(n.State)
	}
	if l.view.New == all {
		t.Error("the slot stays although its lease has ended")
	}
}

// TestRetiredSlotIsKeptWhileStateIsUnknown covers a new root that has not learned the last epoch. The group of a
// representative that retires may have other members, even if it had none in an earlier epoch.
func TestRetiredSlotIsKeptWhileStateIsUnknown(t *testing.T) {
	alone := &view.Group{Number: 3, Generation: 1, Members: []view.Identity{{Name: "a", Incarnation: 5}}}
	for _, state := range []*view.Group{nil, alone} {
		for _, last := range []*view.Group{nil, {Level: 1}} {
			n := newRoot(rules.Entry{Slot: 3, Peer: fixture.Peer("a", 5), Below: rules.NewBallot(1, 1, 0)})
			n.Children.Decided, n.Children.States[3] = last, state
			n.lead.noteRetired(n.State, 3)
			n.lead.releaseRetired(n.State)
			if kept := n.lead.failures.retired.Has(3); kept != (last == nil) {
				t.Errorf("the root knows the last epoch: %v, and a state: %v; it keeps the slot: %v", last != nil, state != nil, kept)
			}
		}
	}
}
