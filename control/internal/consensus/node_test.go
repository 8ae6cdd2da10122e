package consensus

import (
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
)

// testNode has those parts of a node that the tests of this package need.
type testNode struct {
	*member.State
	lead struct{ proposer Proposer }
}

func newTestNode(c protocol.Config) *testNode {
	n := &testNode{State: member.New(member.NewSettings(c))}
	n.leadWith(Proposer{})
	return n
}

// leadWith starts a term as leader from p.
func (n *testNode) leadWith(p Proposer) {
	p.Failures = new(Failures)
	n.lead.proposer = p
}
