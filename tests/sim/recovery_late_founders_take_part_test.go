package sim

import (
	"fmt"
	"testing"
	"time"
)

// This file checks that a founder which answers a little late is a voter of the first view (G8). With only two voters,
// the proposer is a quorum by itself. If its frames are dropped, it then runs a cluster that no other host can join.

// TestLateFounderKeepsProposerFromRunningAlone drops the frames of the first founder, and makes the other two
// founders available at the same time. The delays vary the phase of the first founder's queries.
func TestLateFounderKeepsProposerFromRunningAlone(t *testing.T) {
	histories := map[string]func(*testing.T, Options) scenario{
		"first bootstrap":              bootWithSeparatedFounders,
		"third founder kept its power": func(t *testing.T, o Options) scenario { return failPowerAfterRemoval(t, o, false) },
		"third founder lost its power": func(t *testing.T, o Options) scenario { return failPowerAfterRemoval(t, o, true) },
	}
	for name, history := range histories {
		for _, sizes := range [][]int{{5}, {2, 2, 2}} {
			for step := range 4 {
				delay := time.Duration(step) * 250 * time.Millisecond
				t.Run(fmt.Sprint(name, " ", sizes, " ", delay), func(t *testing.T) {
					o := withThreeFounders(sizes...)
					o.Seed = uint64(step)
					s := history(t, o)
					s.Run(2*s.FoundWait + delay)
					s.partition()
					s.dropFrames(s.ranked[:1], false)
					s.ranked[1].powerOn()
					s.agree(s.except(s.ranked[0]), RecoveryTime+2*s.FoundWait)
				})
			}
		}
	}
}

// TestStartingFounderKeepsProposerFromRunningAlone drops the frames of the first founder. The third founder answers,
// but ends its wait after the other two founders. All other nodes are off, so no founder skips found_wait.
func TestStartingFounderKeepsProposerFromRunningAlone(t *testing.T) {
	for _, sizes := range [][]int{{5}, {2, 2, 2}} {
		for _, delay := range []time.Duration{3 * time.Second, 9 * time.Second} {
			t.Run(fmt.Sprint(sizes, " ", delay), func(t *testing.T) {
				s := newScenario(t, withThreeFounders(sizes...))
				s.dropFrames(s.ranked[:1], false)
				each(s.ranked[:2], (*host).powerOn)
				s.Run(delay)
				s.ranked[2].powerOn()
				s.agree(s.ranked[1:3], RecoveryTime+2*s.FoundWait)
			})
		}
	}
}

// TestRebootingFounderBlocksNoBootstrap reboots the third founder before the other founders can store their votes.
func TestRebootingFounderBlocksNoBootstrap(t *testing.T) {
	const disk = 3 * time.Second
	s := newScenario(t, withThreeFounders(5))
	steady := s.ranked[:2]
	each(steady, func(h *host) { h.slowDisk = disk })
	each(s.ranked[:3], (*host).powerOn)
	runs := func() bool { return steady[0].hasValidView() && steady[1].hasValidView() }
	for !s.Until(disk, runs) && s.failure == nil && s.Now < RecoveryTime+RecoveryWrites*disk {
		powerCycle(s.ranked[2])
	}
	s.require("a valid view", runs())
}

// bootWithSeparatedFounders boots a new cluster in which no founder reaches another.
func bootWithSeparatedFounders(t *testing.T, o Options) scenario {
	s := boot(t, o)
	each(s.ranked[1:3], func(h *host) { s.isolate(h.id, true) })
	return s
}

// failPowerAfterRemoval cuts the third founder off until the cluster has removed it. The other hosts then lose power,
// and all of them boot again except the second founder. If includesThird is set, the third founder reboots too.
func failPowerAfterRemoval(t *testing.T, o Options, includesThird bool) scenario {
	s := startCluster(t, o)
	third := s.ranked[2]
	s.cutOff(third)
	s.Run(5 * time.Second)
	powerCycle(s.except(third)...)
	if s.ranked[1].powerOff(); includesThird {
		powerCycle(third)
	}
	return s
}
