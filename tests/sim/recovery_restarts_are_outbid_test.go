package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks that a restart for which no remaining founder has voted blocks no recovery (G8), and that it can
// never begin afterward (G3).

// strandRestart lets n00 propose a restart with n02, n03 and n05, and holds back the proposal to the founder n02. Once
// the other two have voted, it cuts off n00 and n03, which are a quorum of that view. It returns the held proposal.
func strandRestart(t *testing.T) (s scenario, proposal *protocol.Message) {
	s = startGroupWith(t, groupWithDisks(6))
	n := s.hosts
	each(n[1:], (*host).powerOff)
	each([]*host{n[2], n[3], n[5]}, (*host).powerOn)
	voted := hasVotes(n[0], 2, n[3], n[5])
	s.runTo("the votes", func() bool {
		if m := n[2].takeProposal(); m != nil {
			proposal = m
		}
		return voted() && proposal != nil
	})
	s.partition(n[0], n[3])
	each([]*host{n[1], n[4]}, (*host).powerOn)
	return s, proposal
}

// takeProposal removes the unread proposals from the host's daemon. It returns the first, or nil if there is none.
func (h *host) takeProposal() *protocol.Message {
	i := slices.IndexFunc(h.daemon.inbox, func(m *protocol.Message) bool { return m.Kind == protocol.MessagePropose })
	if i < 0 {
		return nil
	}
	defer h.dropReceived(protocol.MessagePropose)
	return h.daemon.inbox[i]
}

func TestRestartWithoutAFoundersVoteIsOutbid(t *testing.T) {
	s, proposal := strandRestart(t)
	n := s.hosts
	s.agree(s.except(n[0], n[3]), RecoveryTime)
	s.partition()
	n[2].inject(proposal)
	s.agree(n, RecoveryTime)
}

// TestLateVoteOfAFounderPreventsOutbidding delivers the held proposal to n02 just before the next one, which omits it.
// The first restart then begins, so n02 must refuse the second.
func TestLateVoteOfAFounderPreventsOutbidding(t *testing.T) {
	s, first := strandRestart(t)
	n := s.hosts
	second := s.awaitProposalTo(n[2])
	s.partition(n[0], n[2], n[3])
	n[2].inject(first)
	s.runTo("the late vote", hasVotes(n[0], 2, n[2]))
	s.partition(n[0], n[3])
	n[2].inject(second)
	s.Run(time.Minute)
	s.require("the first restart to begin", n[0].hasValidView())
	s.expectOneValidSide(n[0], n[1])
	s.partition()
	s.agree(n, RecoveryTime)
}
