package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/rules"
)

// isJoiningWithView reports whether the host's top-level register has accepted a view, but is no member yet.
func (h *host) isJoiningWithView() bool {
	r := h.kernel.Registers[rules.SeatAt(h.w.Top)]
	return r.State == rules.RegisterJoining && r.Accepted.Seq != 0
}

// TestJoiningFoundersFinishTheFirstView loses the proposer before its first view is decided. The other founders must
// elect a leader instead of waiting for a restart, and must keep the identity that the proposer has drawn.
func TestJoiningFoundersFinishTheFirstView(t *testing.T) {
	for _, sizes := range [][]int{{7}, {3, 3, 3}} {
		t.Run(fmt.Sprint(sizes), func(t *testing.T) {
			s := boot(t, defaultTiming(withThreeFounders(sizes...)))
			proposer := s.ranked[0]
			others := s.except(proposer)
			s.runTo("a vote for the first view", func() bool { return slices.ContainsFunc(others, (*host).isJoiningWithView) })
			drawn := proposer.identity()
			proposer.powerOff()
			s.agree(others, s.FoundWait)
			proposer.powerOn()
			s.agree(s.hosts, time.Minute)
			for _, h := range s.hosts {
				s.require("the proposer's identity on "+h.name, drawn != 0 && h.identity() == drawn)
			}
		})
	}
}

// TestRegistersWithoutAViewDelayNoRestart reboots the proposer before any other founder has accepted its first view. No
// node can campaign, so the founders must not wait for an election.
func TestRegistersWithoutAViewDelayNoRestart(t *testing.T) {
	s := boot(t, realisticGroup(5))
	n := s.hosts
	s.dropFrames(n[:1], false)
	s.until(time.Minute, func() bool { return n[1].reg.Serves() && n[2].reg.Serves() })
	s.require("a register without a view", n[1].reg.Serves() && n[1].reg.Accepted.Seq == 0)
	powerCycle(n[0])
	s.net.heal()
	s.agree(n, s.FoundWait)
}
