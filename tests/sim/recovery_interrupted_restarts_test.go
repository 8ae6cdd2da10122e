package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/rules"
)

// TestInheritedRestartKeepsRunningGroupsInEveryEpoch loses the proposer of a restart before its first view is decided.
// The next root must publish no epoch that lacks a group.
func TestInheritedRestartKeepsRunningGroupsInEveryEpoch(t *testing.T) {
	s := startWithLastingGroups(t)
	proposer := s.root()
	s.restartTopLevel(nil)
	s.runTo("a vote for the first view", func() bool { return slices.ContainsFunc(s.hosts, (*host).isJoiningWithView) })
	proposer.powerOff()
	s.agree(s.except(proposer), RecoveryTime)
}

// interruptInstance power-cycles all seats, and loses the proposer of the next instance once the other founders have
// taken their slots. The groups of the old instance keep running meanwhile.
func interruptInstance(t *testing.T, seed uint64) scenario {
	o := defaultTiming(withThreeFounders(5, 5, 5, 5, 5))
	o.Seed = seed
	s := startCluster(t, o)
	s.Run(10 * time.Second)
	powerCycle(s.voters()...)
	lacksSeat := func(h *host) bool { return !h.kernel.Registers[rules.SeatAt(1)].Serves() }
	s.runTo("the founders' slots", func() bool { return !slices.ContainsFunc(s.ranked[:3], lacksSeat) })
	s.ranked[0].powerOff()
	return s
}

// TestInstanceOutlastsItsProposerBesideRunningGroups checks that the old groups neither admit the next proposer nor
// delay it, once it has given up its register (G8).
func TestInstanceOutlastsItsProposerBesideRunningGroups(t *testing.T) {
	for seed := uint64(1); seed <= 5; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s := interruptInstance(t, seed)
			next, deadline := s.ranked[1], s.Now+RecoveryTime
			s.until(deadline, func() bool { return !next.kernel.Registers[rules.SeatAt(1)].Serves() })
			s.within(s.FoundWait/2, func() bool { return next.reg.Instance == 1 || next.record().Tried == 3 })
			s.require("no slot in the old instance", next.reg.Instance != 1)
			s.require("a prompt proposal", next.record().Tried == 3)
			s.agree(s.except(s.ranked[0]), deadline-s.Now)
		})
	}
}

// TestHostVotesAsItGivesUpItsRegisters lets the next proposal reach a founder that still has a register. The proposer
// must not have to ask it again.
func TestHostVotesAsItGivesUpItsRegisters(t *testing.T) {
	s := interruptInstance(t, 1)
	hasVoted := func(h *host) func() bool { return func() bool { return h.record().Tried == 3 } }
	s.require("the next proposal", s.within(RecoveryTime, hasVoted(s.ranked[1])))
	s.require("a prompt vote", s.within(time.Second, hasVoted(s.ranked[2])))
}
