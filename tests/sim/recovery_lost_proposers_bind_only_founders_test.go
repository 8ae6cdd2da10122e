package sim

import (
	"slices"
	"testing"
	"time"
)

// This file checks that a node which is no founder needs no operator if the proposer for which it voted is lost (G8).

// loseProposer powers n00 off once the voters have voted for its proposal. No other host receives that proposal.
func (s scenario) loseProposer(generation uint64, voters ...*host) {
	others, voted := s.except(voters...), hasVotes(s.hosts[0], generation, voters...)
	s.until(s.Now+time.Minute, func() bool { return dropProposalsTo(others...) || voted() })
	s.require("the votes", voted())
	s.hosts[0].powerOff()
	s.until(s.Now+s.Interval, func() bool { return dropProposalsTo(others...) })
}

// startWithBoundVoter lets the rebooted n03 vote for a restart whose proposer is then lost. A partition keeps the
// remaining registers from electing a leader.
func startWithBoundVoter(t *testing.T) (scenario, []*host) {
	s := startGroupWith(t, groupWithDisks(9))
	n := s.hosts
	s.partition(n[6:]...)
	powerCycle(n[0], n[3])
	s.loseProposer(2, n[3])
	return s, n
}

func TestVoterRejoinsARunningClusterWithoutItsProposer(t *testing.T) {
	s, n := startWithBoundVoter(t)
	voted := n[3].reg.Incarnation
	s.partition()
	s.agree(n[1:], RecoveryTime)
	s.require("generation 1 to continue", n[3].reg.Promised.Generation() == 1)
	s.require("a new incarnation", n[3].reg.Incarnation != voted)
}

// TestVoterRejoinsAlthoughItsProposerWasReinstalled brings back a proposer that answers, but can withdraw nothing.
func TestVoterRejoinsAlthoughItsProposerWasReinstalled(t *testing.T) {
	s, n := startWithBoundVoter(t)
	n[0].emptyStateDir()
	n[0].powerOn()
	s.partition()
	s.agree(n, RecoveryTime)
}

// TestVoterKeepsItsIncarnationWhileNoClusterRuns protects a first view whose proposer is delayed by a slow disk.
func TestVoterKeepsItsIncarnationWhileNoClusterRuns(t *testing.T) {
	s, n := startWithBoundVoter(t)
	n[1].powerOff()
	before := incarnations(n[3:])
	s.Run(time.Minute)
	s.require("the same incarnations", slices.Equal(incarnations(n[3:]), before))
}

// TestInstanceWithoutAFoundersVoteBlocksNothing loses a proposer that would be a quorum of its first view by itself.
func TestInstanceWithoutAFoundersVoteBlocksNothing(t *testing.T) {
	for name, survivors := range map[string]int{"no register survives": 0, "a register survives": 1} {
		t.Run(name, func(t *testing.T) {
			s := startGroupWith(t, groupWithDisks(6))
			n := s.hosts
			s.partition(n[1], n[5])
			powerCycle(n[:len(n)-survivors]...)
			s.loseProposer(1, n[3], n[4])
			s.partition()
			s.agree(n[1:], RecoveryTime)
		})
	}
}

// TestVoteForAnOpenInstanceIsNotOutbid lets the proposer of instance 2 reach only the compute nodes that have voted for
// it. They keep their votes and refuse every restart of instance 1, so the other founders must propose an instance.
func TestVoteForAnOpenInstanceIsNotOutbid(t *testing.T) {
	s := startGroupWith(t, groupWithDisks(6))
	n := s.hosts
	s.partition(n[4])
	powerCycle(s.except(n[4])...)
	voted := hasVotes(n[0], 1, n[3], n[5])
	s.until(s.Now+time.Minute, func() bool { return dropProposalsTo(n[1], n[2]) || voted() })
	s.require("the votes", voted())
	s.partition()
	s.cutBetween(n[:1], []*host{n[1], n[2], n[4]})
	s.until(s.Now+s.Interval, func() bool { return dropProposalsTo(n[1], n[2]) })
	s.require("a valid view", s.within(RecoveryTime, n[3].hasValidView))
}
