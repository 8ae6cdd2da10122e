package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control"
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

// TestInstanceOutlastsItsProposerBesideRunningGroups power-cycles all seats, and loses the proposer of the next instance
// once the other founders have taken their slots. The groups of the old instance keep running meanwhile (G8).
func TestInstanceOutlastsItsProposerBesideRunningGroups(t *testing.T) {
	lacksSeat := func(h *host) bool { return !h.kernel.Registers[control.SeatAt(1)].Serves() }
	for seed := uint64(1); seed <= 5; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			o := defaultTiming(withThreeFounders(5, 5, 5, 5, 5))
			o.Seed = seed
			s := startCluster(t, o)
			s.Run(10 * time.Second)
			powerCycle(s.voters()...)
			s.runTo("the founders' slots", func() bool { return !slices.ContainsFunc(s.ranked[:3], lacksSeat) })
			s.ranked[0].powerOff()
			s.agree(s.except(s.ranked[0]), RecoveryTime)
		})
	}
}
