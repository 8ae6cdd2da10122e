package node

import (
	"slices"
	"testing"

	"rollcall/control/internal/fixture"
	"rollcall/control/internal/leader"
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/record"
	"rollcall/control/rules"
)

// TestRemovedNodeSuppliesRoster checks that a member can fetch a missing roster from a node that is no longer in the
// group.
func TestRemovedNodeSuppliesRoster(t *testing.T) {
	r := fixture.Roster("a", "b")
	n := New(protocol.Config{
		Cluster: "c", Self: r.Entries[0].Peer, Founders: []string{"a", "b"}, Rosters: []*rules.Roster{r},
		Record: record.InstanceRecord{Instance: 4},
	})
	for instance := uint32(3); instance <= 4; instance++ {
		out := n.Step(1, protocol.Input{Register: &rules.Register{Incarnation: 7}, Tally: new(rules.Tally), Message: &protocol.Message{
			Kind: protocol.MessageFetch, Cluster: "c", Instance: instance, Version: r.Version(), From: r.Entries[1].Peer,
		}})
		given := slices.ContainsFunc(out.Messages, func(l protocol.Envelope) bool {
			return l.To == r.Entries[1].RPC && l.Message.Kind == protocol.MessageRoster && l.Message.Instance == 4 && l.Message.Validate() == nil
		})
		if given != (instance == 4) {
			t.Errorf("asked for a roster of instance %d, the node supplied it: %v", instance, given)
		}
	}
}

// TestLeaderReplacesObsoleteRoster checks that a leader answers a request for an obsolete roster with the newest one,
// and that a follower does not answer.
func TestLeaderReplacesObsoleteRoster(t *testing.T) {
	newest := new(rules.Roster).With(rules.Entry{Peer: rules.Peer{Name: "n0", Incarnation: 1}})
	for role, want := range map[member.Role]*rules.Roster{member.Leader: newest, member.Follower: nil} {
		n := &Node{
			State: &member.State{
				Role: role, Reg: rules.Register{State: rules.RegisterMember, Instance: 1},
				Rosters: []member.HeldRoster{member.NewHeldRoster(newest)},
			},
		}
		n.ResetLeader(leader.Term{Roster: newest, Decided: true})
		n.HandleFetch(&protocol.Message{
			Kind: protocol.MessageFetch, Instance: 1, Version: newest.Version() + 1, From: rules.Peer{Name: "n1", RPC: "n1:1"},
		})
		var got *rules.Roster
		if len(n.Out.Messages) == 1 {
			got = n.Out.Messages[0].Message.Roster
		}
		if got != want {
			t.Errorf("%s answered %+v", role, n.Out.Messages)
		}
	}
}

// TestFounderHoldsRosterWithoutGeneration checks that a founder in a later generation accepts the roster that a node
// without a register supplies, which names no generation. A roster that names an earlier generation is refused.
func TestFounderHoldsRosterWithoutGeneration(t *testing.T) {
	for generation, want := range []bool{0: true, 1: false, 2: true} {
		n := afterRemovalOfE("b", 1)
		n.Record.Instance, n.Record.Generation = n.Reg.Instance, 2
		roster := n.Rosters[0].Roster.With(rules.Entry{Slot: 7, Peer: fixture.Peer("f", 1)})
		n.HandleRoster(&protocol.Message{
			Kind: protocol.MessageRoster, From: fixture.Peer("e", 1), Instance: n.Reg.Instance, Version: uint64(generation), Roster: roster,
		})
		if held := n.RosterWithHash(roster.Version()) != nil; held != want {
			t.Errorf("generation %d: held is %v, want %v", generation, held, want)
		}
	}
}
