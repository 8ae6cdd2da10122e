package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/control/protocol"
	"rollcall/tests/must"
)

// This file checks the rule for a cluster that was away if the top level regains its quorum without a restart.

// outage is how long the network stalls in these tests.
const outage = time.Minute

// withLateNodes runs a test with VMs in each layout whose top level can lose its quorum. The nodes in late form one
// rack, or a minority of the only group. The test begins when the network has been back for the other nodes for 3 s.
func withLateNodes(t *testing.T, test func(s scenario, late []*host, lateAreBack func())) {
	for name, o := range map[string]Options{
		"three heads": withServiceNodes(3, 3, 3, 3),
		"spread":      withThreeFounders(3, 3, 3),
		"one group":   realisticGroup(7),
	} {
		t.Run(name, func(t *testing.T) {
			o.Virtual = true
			s := startAtRest(t, o)
			s.vmChecker.Create(s.hosts[0].machines, "vc", len(s.hosts), "")
			s.awaitConfirmation("vc")
			s.awaitVMs(len(s.hosts), s.hosts...)
			late := s.hosts[len(s.hosts)-3:]
			s.stallLinks(outage, s.except(late...)...)
			block := func(n int) { each(late, func(h *host) { s.changePort(&s.net.stalls.ports[h.id], BothWays, n) }) }
			block(1)
			s.Run(outage + 3*time.Second)
			s.expectValidFor(time.Second, s.except(late...))
			test(s, late, func() { block(-1) })
		})
	}
}

func TestLateNodesStayAfterQuorumReturns(t *testing.T) {
	withLateNodes(t, func(s scenario, late []*host, lateAreBack func()) {
		before := s.placement(late[0])
		s.expectValidFor(4*time.Second, s.except(late...))
		lateAreBack()
		s.agree(s.hosts, RecoveryTime)
		s.expectNoLiveRemoved("")
		s.awaitVMs(len(s.hosts), s.hosts...)
		if diff := cmp.Diff(before, s.placement(s.hosts[0])); diff != "" {
			s.t.Errorf("the placement changed (-before +after):\n%s", diff)
		}
	})
}

func TestNodesThatDoNotReturnAreRemoved(t *testing.T) {
	withLateNodes(t, func(s scenario, late []*host, _ func()) {
		each(late, (*host).powerOff)
		s.agree(s.except(late...), s.FoundWait)
		s.awaitVMs(len(s.hosts), s.except(late...)...)
	})
}

func TestNextRootAwaitsLateNodesToo(t *testing.T) {
	withLateNodes(t, func(s scenario, late []*host, lateAreBack func()) {
		root := s.root()
		if next := s.except(append(slices.Clone(late), root)...)[0]; s.Top > 0 {
			root.transferRootTo(next)
		} else {
			root.askToLeadGroup(next)
		}
		s.Run(4 * time.Second)
		s.require("another node is the root", s.root() != root)
		lateAreBack()
		s.agree(s.hosts, RecoveryTime)
		s.expectNoLiveRemoved("")
	})
}

// TestWaitEndsForNodesThatHaveReturned checks that the next fault is detected as fast as any other, by the same root
// or by its successor.
func TestWaitEndsForNodesThatHaveReturned(t *testing.T) {
	for name, isRootHit := range map[string]bool{"same root": false, "next root": true} {
		t.Run(name, func(t *testing.T) {
			withLateNodes(t, func(s scenario, late []*host, lateAreBack func()) {
				lateAreBack()
				s.agree(s.hosts, 5*time.Second)
				s.Run(time.Second)
				gone := late[1:]
				if s.Top > 0 {
					gone = late
				}
				if isRootHit {
					gone = append(slices.Clone(gone), s.root())
				}
				s.crash(5*time.Second, gone...)
			})
		})
	}
}

// TestSurvivorOfLateGroupGetsViewInTime checks G8 for a group that has lost its quorum during the outage.
func TestSurvivorOfLateGroupGetsViewInTime(t *testing.T) {
	for survivor := 3; survivor < 6; survivor++ {
		s := startInOutage(t, withServiceNodes(3, 3, 3))
		dead := without(s.hosts[3:], s.hosts[survivor])
		each(dead, (*host).powerOff)
		s.Run(outage)
		s.agree(s.except(dead...), RecoveryTime/2)
	}
}

// TestNextIncarnationOfLateNodeGetsViewInTime checks G8 for a node that cannot prove its reboot, because it has returned
// with another address.
func TestNextIncarnationOfLateNodeGetsViewInTime(t *testing.T) {
	s := startInOutage(t, realisticGroup(5))
	s.readdress(s.hosts[4:], false)
	s.hosts[4].powerOn()
	s.Run(outage)
	s.agree(s.hosts, RecoveryTime/2)
}

// startAtRest starts a cluster with the default timing, and returns when it has assigned its seats.
func startAtRest(t *testing.T, o Options) scenario {
	s := boot(t, defaultTiming(o))
	s.agree(s.hosts, RecoveryTime)
	s.Run(10 * time.Second)
	return s
}

// startInOutage starts a cluster, and returns when its whole network has just begun to stall.
func startInOutage(t *testing.T, o Options) scenario {
	s := startAtRest(t, o)
	s.stallLinks(outage, s.hosts...)
	s.Run(0)
	return s
}

// TestGroupStaysIfItsPortsReturnOneByOne lets each node of a rack in turn come back before the two others.
func TestGroupStaysIfItsPortsReturnOneByOne(t *testing.T) {
	for first := 3; first < 6; first++ {
		s := startInOutage(t, withServiceNodes(3, 3, 3))
		s.stallLinks(outage+s.FoundWait/2, without(s.hosts[3:], s.hosts[first])...)
		s.Run(outage)
		s.agree(s.hosts, RecoveryTime)
		s.expectNoLiveRemoved("")
	}
}

// TestRebootedLeaderOfLateGroupGetsViewInTime checks G8 for a rack whose only running node has held the group's slot.
func TestRebootedLeaderOfLateGroupGetsViewInTime(t *testing.T) {
	for _, o := range []Options{withServiceNodes(3, 3, 3, 1), withServiceNodes(3, 3, 3, 3), withThreeFounders(3, 3, 3, 1)} {
		s := startInOutage(t, o)
		group := s.Groups[len(s.Groups)-1]
		leader := s.leaderOf(0, group)
		each(s.hostsIn(group), (*host).powerOff)
		leader.powerOn()
		s.Run(outage)
		s.agree(s.except(without(s.hostsIn(group), leader)...), RecoveryTime/2)
	}
}

// TestLateCandidateAwaitsNoNode lets a leader lose power with its next successors, so that the first campaign comes late
// although a quorum has kept running.
func TestLateCandidateAwaitsNoNode(t *testing.T) {
	const lost = 8
	o := defaultTiming(realisticGroup(3 * lost))
	o.setTiming(time.Second, time.Millisecond)
	s := boot(t, o)
	s.agree(s.hosts, 2*time.Minute)
	s.Run(10 * time.Second)
	bySlot, first := slices.Clone(s.hosts), s.leader().reg.Slot
	slices.SortFunc(bySlot, func(a, b *host) int { return int(a.reg.Slot-first) - int(b.reg.Slot-first) })
	s.crash(s.intervals(lost+20), bySlot[:lost]...)
}

// TestStarvedCandidateAwaitsNoNode lets the leader crash while the other daemons get no CPU time for three seconds.
func TestStarvedCandidateAwaitsNoNode(t *testing.T) {
	s := startAtRest(t, realisticGroup(5))
	dead := s.leader()
	each(s.except(dead), func(h *host) { h.starve(3 * time.Second) })
	s.crash(6*time.Second, dead)
}

// TestAwaitedNodesBlockNoDeparture shuts nodes down one at a time, as their units do, while dead nodes are awaited.
func TestAwaitedNodesBlockNoDeparture(t *testing.T) {
	s := startInOutage(t, realisticGroup(9))
	rest := s.hosts[:5]
	each(s.hosts[5:], (*host).powerOff)
	s.Run(outage + 3*time.Second)
	s.expectValidFor(time.Second, rest)
	for ; len(rest) > 2; rest = rest[1:] {
		rest[0].tryLeave(true)
		if !s.Until(5*time.Second, func() bool { return s.vacant(rest[:1]) }) {
			t.Fatalf("%s could not leave within the unit's 5 s", rest[0].name)
		}
		rest[0].powerOff()
	}
	s.agree(rest, 5*time.Second)
}

// TestWorkWhileNodesAreAwaited does an administrator's work, and injects other faults, while dead nodes are awaited.
func TestWorkWhileNodesAreAwaited(t *testing.T) {
	must.Suite(t, "long")
	for name, work := range map[string]func(s scenario, rest []*host) []*host{
		"shutdown": func(s scenario, rest []*host) []*host {
			rest[0].try(protocol.CommandShutdown)
			s.Run(6 * time.Second)
			s.require("that all have left", s.vacant(rest))
			s.rejoinAll()
			return rest
		},
		"rolling restart": func(s scenario, rest []*host) []*host {
			each(rest, func(h *host) {
				h.try(protocol.CommandResign)
				s.Run(time.Second)
				restartDaemons(h)
				s.Run(time.Second)
			})
			return rest
		},
		"restart of all daemons":  func(s scenario, rest []*host) []*host { restartDaemons(rest...); return rest },
		"power cycle of the root": func(s scenario, rest []*host) []*host { powerCycle(s.root()); return rest },
		"power cycle of all":      func(s scenario, rest []*host) []*host { powerCycle(rest...); return rest },
		"reboot of the root": func(s scenario, rest []*host) []*host {
			h := s.root()
			h.tryLeave(true)
			s.Run(5 * time.Second)
			powerCycle(h)
			return rest
		},
		"dead nodes boot": func(s scenario, rest []*host) []*host { each(s.except(rest...), (*host).powerOn); return s.hosts },
		"crash": func(s scenario, rest []*host) []*host {
			dead := rest[len(rest)-1]
			dead.powerOff()
			rest = without(rest, dead)
			if !s.Until(3*time.Second, func() bool { return allShowSize(rest, len(s.hosts)-1) || s.agreed(rest) }) {
				s.t.Errorf("the crash is not in the view after 3 s")
			}
			return rest
		},
	} {
		for layout, o := range map[string]Options{
			"three heads": withServiceNodes(3, 3, 3, 3), "five heads": withServiceNodes(5, 5, 3, 3),
			"spread": withThreeFounders(3, 3, 3, 3), "one group": realisticGroup(9),
		} {
			t.Run(name+", "+layout, func(t *testing.T) {
				o.Virtual = true
				s := startAtRest(t, o)
				s.vmChecker.Create(s.hosts[0].machines, "vc", len(s.hosts), "")
				s.awaitConfirmation("vc")
				dead := s.hosts[len(s.hosts)-3:]
				s.stallLinks(10*time.Second, s.hosts...)
				s.Run(time.Second)
				each(dead, (*host).powerOff)
				s.Run(12 * time.Second)
				rest := work(s, s.except(dead...))
				s.Run(2 * time.Second)
				lacksView := func(h *host) bool { return !h.hasValidView() }
				if !s.Until(RecoveryTime-2*time.Second, func() bool { return !slices.ContainsFunc(rest, lacksView) }) {
					t.Errorf("G8: some views are still invalid\n%s", s.Describe())
				}
				s.agree(rest, RecoveryTime)
			})
		}
	}
}
