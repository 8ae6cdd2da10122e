package member

import (
	"rollcall/control/protocol"
)

// testNode has those parts of a node that the tests of this package need.
type testNode struct {
	*State
}

func newTestNode(c protocol.Config) *testNode {
	n := &testNode{State: New(NewSettings(c))}
	return n
}
