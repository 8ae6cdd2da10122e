package leader

import (
	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/placement"
	"rollcall/control/internal/protocol"
	"rollcall/control/internal/quarantine"
)

// testNode has those parts of a node that the tests of this package need.
type testNode struct {
	*member.State
	lead       Leader
	scheduler  placement.Scheduler
	departures quarantine.Tracker
}

func newTestNode(c protocol.Config) *testNode {
	n := &testNode{State: member.New(member.NewSettings(c))}
	n.leadWith(consensus.Proposer{})
	return n
}

// leadWith starts a term as leader from p.
func (n *testNode) leadWith(p consensus.Proposer) {
	n.lead.Reset(p, &n.scheduler, &n.departures)
	n.scheduler = placement.NewScheduler(&n.lead.Proposer, new(placement.LocalRequests))
}
