package member

import (
	"testing"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// TestRosterOfAcceptedViewIsKept checks that newer rosters never displace the roster of the accepted view, because the
// node may have to continue from that view as the leader.
func TestRosterOfAcceptedViewIsKept(t *testing.T) {
	n := newTestNode(protocol.Config{Cluster: "c", Self: rules.Peer{Name: "n0"}})
	n.Reg, n.Out = rules.Register{}, protocol.Output{}
	first := new(rules.Roster).With(rules.Entry{Peer: rules.Peer{Name: "n0", Incarnation: 1}})
	n.HoldRoster(first)
	n.Reg.Accepted.Roster = first.Version()
	for i := range uint64(2 * rules.HeldRosters) {
		n.HoldRoster(first.With(rules.Entry{Slot: 1, Peer: rules.Peer{Name: "n1", Incarnation: 1 + i}}))
	}
	if n.RosterWithHash(n.Reg.Accepted.Roster) == nil {
		t.Error("the roster of the accepted view was dropped")
	}
	if n.Reg.Rosters[0] != n.Rosters[0].Hash || n.Rosters[0].At(1).Incarnation != 2*rules.HeldRosters {
		t.Errorf("the newest roster is not the first of %x", n.Reg.Rosters)
	}
}

// TestDecidedViewWithoutDigest checks which accepted proposals may name the members of a view whose own roster is
// unknown. Only the next view is sure to have the same node in each of its slots.
func TestDecidedViewWithoutDigest(t *testing.T) {
	for _, c := range []struct {
		generation uint16
		seq        uint64
		names      bool
	}{{1, 6, true}, {1, 7, true}, {1, 8, false}, {2, 7, false}, {2, 1_000_000_000_001, false}} {
		n := afterRemovalOfE("b", 1)
		n.Reg.Committed.Roster = 0
		n.Reg.Accepted.Ballot, n.Reg.Accepted.Seq = rules.NewBallot(c.generation, 2, 0), c.seq
		if got := n.RosterFor(&n.Reg.Committed) != nil; got != c.names {
			t.Errorf("G1: the roster of view %d of generation %d names the members of view 6: %v, want %v", c.seq, c.generation, got, c.names)
		}
	}
}
