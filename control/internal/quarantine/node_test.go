package quarantine

import (
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
)

// testNode has those parts of a node that the tests of this package need.
type testNode struct {
	*member.State
	tracker Tracker
}

func newTestNode(c protocol.Config) *testNode {
	n := &testNode{State: member.New(member.NewSettings(c))}
	n.tracker.Restore(c.Departures)
	return n
}
