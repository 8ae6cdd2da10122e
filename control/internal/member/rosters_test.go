package member

import (
	"testing"

	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// TestRostersInForceAreKept: a node that accepted a view may have to go on from it, however many rosters came since.
func TestRostersInForceAreKept(t *testing.T) {
	n := newTestNode(protocol.Config{Cluster: "c", Self: rules.Peer{Name: "n0"}})
	n.Reg, n.Out = rules.Register{}, protocol.Output{}
	first := new(rules.Roster).With(rules.Entry{Peer: rules.Peer{Name: "n0", Incarnation: 1}})
	n.HoldRoster(first)
	n.Reg.Accepted.Roster = first.Version()
	for i := range uint64(2 * rules.HeldRosters) {
		n.HoldRoster(first.With(rules.Entry{Slot: 1, Peer: rules.Peer{Name: "n1", Incarnation: 1 + i}}))
	}
	if n.RosterWithHash(n.Reg.Accepted.Roster) == nil {
		t.Error("the roster of the accepted view is gone")
	}
	if n.Reg.Rosters[0] != n.Rosters[0].Hash || n.Rosters[0].At(1).Incarnation != 2*rules.HeldRosters {
		t.Errorf("the newest is not held first: %x", n.Reg.Rosters)
	}
}
