package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
)

// This file checks outbidding while the remaining founders reach a surviving register, so that they would normally
// propose a generation instead of an instance (G8).

// holdRestart lets n00 propose generation 2 with n02, n03 and n05, and then cuts off n00 and n03. It returns the
// proposal, which no node has read. The register of n04 survives, and the next restart needs the vote of n05.
func holdRestart(t *testing.T) (s scenario, proposal *protocol.Message) {
	s = startGroupWith(t, groupWithDisks(6))
	n := s.hosts
	s.partition(n[4])
	each(s.except(n[0], n[4]), (*host).powerOff)
	each([]*host{n[2], n[3], n[5]}, (*host).powerOn)
	s.until(s.Now+time.Minute, func() bool {
		proposal = n[5].takeProposal()
		return dropProposalsTo(n[2], n[3]) || proposal != nil
	})
	s.require("the proposal", proposal != nil)
	s.partition(n[0], n[3])
	s.until(s.Now+s.Interval, func() bool { return dropProposalsTo(n[2], n[3]) })
	n[1].powerOn()
	return s, proposal
}

// TestOutbiddingSkipsTheGenerationOfARebootedVoter covers a voter that knew no instance when it voted. Only its vote
// shows that generation 2 is taken.
func TestOutbiddingSkipsTheGenerationOfARebootedVoter(t *testing.T) {
	s, first := holdRestart(t)
	n := s.hosts
	n[5].inject(first)
	if next := s.awaitProposalTo(n[5]); next.Instance != 1 || next.Version != 3 {
		t.Errorf("the next proposal is for instance %d, generation %d, want 1 and 3", next.Instance, next.Version)
	}
	s.agree(s.except(n[0], n[3]), RecoveryTime)
	s.partition()
	s.agree(n, RecoveryTime)
}

// TestRestartWithAnEqualGenerationIsWithdrawn delivers the held proposal just before another one with the same number.
// The voter refuses the second proposal, so its proposer must choose a higher number.
func TestRestartWithAnEqualGenerationIsWithdrawn(t *testing.T) {
	s, first := holdRestart(t)
	n := s.hosts
	second := s.awaitProposalTo(n[5])
	s.require("equal numbers", second.Instance == first.Instance && second.Version == first.Version)
	n[5].inject(first, second)
	if next := s.awaitProposalTo(n[5]); next.Version != 3 {
		t.Errorf("the next proposal is for generation %d, want 3", next.Version)
	}
	s.agree(s.except(n[0], n[3]), RecoveryTime)
	s.partition()
	s.agree(n, RecoveryTime)
}

// TestOutbiddingProposalIsRepeated loses one request for a vote. The outbid vote is no reason to withdraw the proposal.
func TestOutbiddingProposalIsRepeated(t *testing.T) {
	s, first := holdRestart(t)
	voter := s.hosts[5]
	voter.inject(first)
	if lost, next := s.awaitProposalTo(voter), s.awaitProposalTo(voter); next.Version != lost.Version {
		t.Errorf("the proposal of generation %d is replaced by one of generation %d", lost.Version, next.Version)
	}
}

// TestVoteForAnInstanceIsNotOutbid lets only compute nodes vote for instance 2, and then reconnects a register of
// instance 1. Those nodes refuse every generation of instance 1, so the founders must not ignore their votes.
func TestVoteForAnInstanceIsNotOutbid(t *testing.T) {
	s := startGroupWith(t, groupWithDisks(6))
	n := s.hosts
	s.partition(n[4])
	powerCycle(s.except(n[4])...)
	voted := hasVotes(n[0], 1, n[3], n[5])
	s.until(s.Now+time.Minute, func() bool { return dropProposalsTo(n[1], n[2]) || voted() })
	s.require("the votes", voted())
	n[0].powerOff()
	s.until(s.Now+s.Interval, func() bool { return dropProposalsTo(n[1], n[2]) })
	s.partition()
	s.agree(n[1:], RecoveryTime)
}

// awaitProposalTo lets the host read its present messages, and then removes and returns the next proposal for it.
func (s scenario) awaitProposalTo(h *host) (m *protocol.Message) {
	s.Run(s.Interval)
	s.until(s.Now+time.Minute, func() bool {
		m = h.takeProposal()
		return m != nil
	})
	s.require("the next proposal", m != nil)
	return m
}
