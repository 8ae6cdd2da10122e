package admission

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
	lead struct {
		proposer consensus.Proposer
		failures consensus.Failures
		admitter Admitter
	}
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
	p.Failures = &n.lead.failures
	n.lead.proposer, n.lead.failures = p, consensus.Failures{}
	n.lead.admitter = New(&n.lead.proposer, &n.scheduler, &n.departures)
	n.scheduler = placement.NewScheduler(&n.lead.proposer, new(placement.LocalRequests))
}
