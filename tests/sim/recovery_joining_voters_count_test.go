package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
)

// TestJoiningVoterContinuesFromTheViewThatAddsIt leaves two hosts that are a quorum of a proposed view and its anchor.
// Only the joining one has accepted that view, so the other one does not ask for its promise (G8).
func TestJoiningVoterContinuesFromTheViewThatAddsIt(t *testing.T) {
	o := groupWithDisks(4)
	o.Founders, o.Contacts = 1, 4
	s := newScenario(t, o)
	n := s.hosts
	founder, leader, joiner := n[0], n[1], n[3]
	each(n[:2], (*host).powerOn)
	s.agree(n[:2], time.Minute)
	s.Run(5 * time.Second)
	command(protocol.CommandResign, founder)
	s.runTo("the transfer", func() bool { return s.leader() == leader })
	founder.slowDisk = s.FoundWait // The first two hosts remain the anchor.
	n[2].powerOn()
	s.agree(n[:3], time.Minute)
	joiner.powerOn()
	s.runTo("the joiner's slot", func() bool { return joiner.reg.Serves() })
	s.cutBoth(founder, leader)
	s.runTo("the joiner's vote", func() bool { return joiner.reg.Accepted.New.Len() == len(n) })
	each(n[1:3], (*host).powerOff)
	s.require("the founder to miss the view", founder.reg.Accepted.New.Len() == 3)
	s.agree([]*host{founder, joiner}, RecoveryTime)
}
