package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/control"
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
			o = defaultTiming(o)
			o.Virtual = true
			s := boot(t, o)
			s.agree(s.hosts, RecoveryTime)
			s.Run(10 * time.Second)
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
		s.expectValidFor(2*s.FoundWait, s.except(late...))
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
		s.agree(s.except(late...), control.ReturnTime(s.FoundWait))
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
		s.Run(s.FoundWait)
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

// startInOutage starts a cluster, and returns when its whole network has just begun to stall.
func startInOutage(t *testing.T, o Options) scenario {
	s := boot(t, defaultTiming(o))
	s.agree(s.hosts, RecoveryTime)
	s.Run(10 * time.Second)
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
