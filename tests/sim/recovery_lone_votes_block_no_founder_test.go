package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
)

// TestFoundersWithoutAVoteReplaceTheInstance power-cycles all seats, and loses the proposer of the next instance once
// only the last founder has voted. That vote rules out a restart, so the other founders must not keep rejoining the
// groups of the old instance (G8).
func TestFoundersWithoutAVoteReplaceTheInstance(t *testing.T) {
	for name, leaves := range map[string]bool{"the voter stays": false, "the voter leaves": true} {
		t.Run(name, func(t *testing.T) {
			o := defaultTiming(withThreeFounders(5, 5, 5, 5))
			o.Seed, o.Founders, o.Contacts = 2, 5, 5
			s := startCluster(t, o)
			s.Run(5 * time.Second)
			proposer, voter := s.ranked[0], s.ranked[4]
			others, members := s.except(voter), s.except(proposer)
			powerCycle(s.voters()...)
			s.runTo("the vote", func() bool { return dropProposalsTo(others...) || len(voter.record().Votes) > 0 })
			proposer.powerOff()
			s.until(s.Now+s.Interval, func() bool { return dropProposalsTo(others...) })
			if leaves {
				command(protocol.CommandLeave, voter)
				members = without(members, voter)
			}
			s.agree(members, RecoveryTime)
		})
	}
}
