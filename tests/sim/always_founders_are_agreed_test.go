package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/record"
)

// This file checks that the cluster agrees on its founders, so that an old file starts no second cluster (G1, G3).

// withEachLayout runs a test on a started cluster of nine hosts with disks, once with one group and once with three.
func withEachLayout(t *testing.T, test func(s scenario, n []*host)) {
	for name, sizes := range map[string][]int{"one group": {9}, "three groups": {3, 3, 3}} {
		t.Run(name, func(t *testing.T) {
			o := defaultTiming(withThreeFounders(sizes...))
			o.Aliases = NameAliases
			s := startCluster(t, o)
			each(s.hosts, func(h *host) { h.isInMemory = false })
			test(s, slices.Clone(s.ranked))
		})
	}
}

func (h *host) founderList() record.FounderList {
	return h.daemon.Status(h.Clock(), h.registers()).Founders
}

func (h *host) identity() record.Identity {
	l := h.founderList()
	return l.Identity()
}

// expectFounders waits until the given hosts all know the newest list of founders.
func (s scenario) expectFounders(hosts []*host) {
	s.t.Helper()
	differs := func(h *host) bool { l := h.founderList(); return !l.Is(namesOfHosts(s.ranked[:s.Founders])) }
	if !s.Until(30*time.Second, func() bool { return !slices.ContainsFunc(hosts, differs) }) {
		s.t.Fatalf("%s has the list %+v", hosts[slices.IndexFunc(hosts, differs)].name, hosts[slices.IndexFunc(hosts, differs)].founderList())
	}
}

// expectNoValidView fails if any of the hosts has a valid view within a minute.
func (s scenario) expectNoValidView(hosts ...*host) {
	s.t.Helper()
	if s.Until(time.Minute, func() bool { return slices.ContainsFunc(hosts, (*host).hasValidView) }) {
		s.t.Fatalf("G3: one of %v has a valid view", namesOfHosts(hosts))
	}
}

func TestAllFoundersAreReplacedWithoutARemoval(t *testing.T) {
	withEachLayout(t, func(s scenario, n []*host) {
		identity, removals := n[0].identity(), s.Removals
		s.nameFounders(n[3:6]...)
		each(s.hosts, (*host).updateFile)
		s.expectFounders(s.hosts)
		s.require("no removal", s.Removals == removals)

		each(n[:3], (*host).powerOff)
		powerCycle(n[3:]...)
		s.agree(n[3:], time.Minute)
		s.require("the same identity", n[3].identity() == identity)
	})
}

// TestReplacedFoundersStartNoSecondCluster replaces a founder that is off, and then another one. Both boot with their
// old files, behind a partition, and together with a majority of the voters that the first one has recorded.
func TestReplacedFoundersStartNoSecondCluster(t *testing.T) {
	withEachLayout(t, func(s scenario, n []*host) {
		first := slices.Clone(n[:3])
		for i, founders := range [][]*host{{n[3], n[1], n[2]}, {n[3], n[4], n[2]}} {
			n[i].powerOff()
			s.agree(n[i+1:], time.Minute)
			s.nameFounders(founders...)
			each(n[i+1:], (*host).updateFile)
			s.expectFounders(n[i+1:])
		}
		for i := 5; i < len(n); i++ {
			n[i].powerOff()
			s.agree(slices.Concat(n[2:5], n[i+1:]), time.Minute)
			s.Run(5 * time.Second)
		}
		others := slices.Concat(n[:2], n[5:])
		s.partition(others...)
		each(others, func(h *host) { h.oldFile = first; h.powerOn() })
		s.expectNoValidView(others...)
		s.net.heal()
		s.agree(s.hosts, time.Minute)
	})
}

// TestNewFoundersWaitForTheRecordedOnes changes the founders while the cluster is shut down. The new ones return first.
func TestNewFoundersWaitForTheRecordedOnes(t *testing.T) {
	withEachLayout(t, func(s scenario, n []*host) {
		identity := n[0].identity()
		n[0].command(protocol.CommandShutdown, 0)
		s.Run(2 * time.Second)
		each(s.hosts, (*host).powerOff)
		s.nameFounders(n[0], n[4], n[5])
		each(s.hosts, (*host).updateFile)
		each(n[3:], (*host).powerOn)
		s.expectNoValidView(n[3:]...)
		each(n[1:3], (*host).powerOn)
		s.agree(n[1:], time.Minute)
		n[0].powerOn()
		s.agree(s.hosts, time.Minute)
		s.expectFounders(s.hosts)
		s.require("the next instance of the same cluster", n[4].daemon.view.Instance == 2 && n[4].identity() == identity)
	})
}

// TestAbandonReplacesLostFounders covers recorded founders that never return.
func TestAbandonReplacesLostFounders(t *testing.T) {
	withEachLayout(t, func(s scenario, n []*host) {
		each(s.hosts, (*host).powerOff)
		s.nameFounders(n[3:6]...)
		each(n[3:], func(h *host) { h.updateFile(); h.powerOn() })
		s.expectNoValidView(n[3:]...)
		each(n[3:6], func(h *host) { h.command(protocol.CommandAbandon, 1) })
		s.agree(n[3:], time.Minute)
		s.expectFounders(n[3:])
	})
}

func TestRenamedFoundersKeepTheirCluster(t *testing.T) {
	withEachLayout(t, func(s scenario, n []*host) {
		identity := n[0].identity()
		n[0].command(protocol.CommandShutdown, 0)
		s.Run(2 * time.Second)
		each(s.hosts, (*host).powerOff)
		each(s.hosts, func(h *host) { h.takeName(h.name + "x") })
		each(s.hosts, (*host).powerOn)
		s.agree(s.hosts, 30*time.Second)
		s.expectFounders(s.hosts)
		n[0].powerOff()
		powerCycle(n[1:]...)
		s.agree(n[1:], time.Minute)
		s.require("the same identity", n[1].identity() == identity)
	})
}

// TestRenumberedFoundersKeepTheirCluster gives each host the name of the next one.
func TestRenumberedFoundersKeepTheirCluster(t *testing.T) {
	o := realisticGroup(5)
	o.Aliases, o.Only = NameAliases, "none" // The checkers know hosts by their former names too.
	s := startGroupWith(t, o)
	identity := s.hosts[0].identity()
	s.hosts[0].command(protocol.CommandShutdown, 0)
	s.Run(2 * time.Second)
	each(s.hosts, (*host).powerOff)
	for i, h := range s.hosts {
		h.takeName(fmt.Sprintf("n%02d", i+1))
	}
	each(s.hosts, (*host).powerOn)
	s.agree(s.hosts, RecoveryTime)
	s.expectFounders(s.hosts)
	s.require("the same identity", s.hosts[0].identity() == identity)
}

// TestOneFileChangesNoFounder gives the new file to the root and to the founders that it names, but not to the present
// founders. They may have a later file than the root.
func TestOneFileChangesNoFounder(t *testing.T) {
	withEachLayout(t, func(s scenario, n []*host) {
		before := n[0].founderList()
		s.nameFounders(n[0], n[4], n[5])
		each(slices.Concat(n[:1], n[3:]), (*host).updateFile)
		s.Run(time.Minute)
		s.require("a root with the new file", s.root().oldFile == nil)
		after := n[1].founderList()
		s.require("the same founders", after.Is(before.Names))
		n[1].updateFile()
		s.expectFounders(s.hosts)
	})
}

// beginChangeOfFounders starts six hosts, and asks for the hosts with the given ranks as founders. It returns the hosts
// by rank as soon as the change has written the given number of records.
func beginChangeOfFounders(t *testing.T, writes int, ranks [3]int) (scenario, []*host) {
	s := startCluster(t, defaultTiming(withThreeFounders(6)))
	n := slices.Clone(s.ranked)
	each(n, func(h *host) { h.isInMemory = false })
	s.askForFounders(writes, n[ranks[0]], n[ranks[1]], n[ranks[2]])
	return s, n
}

// askForFounders gives all hosts a file with the given founders, and waits until they have written that many records.
func (s scenario) askForFounders(writes int, founders ...*host) {
	s.afterStep = func(_ *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if out.Record != nil {
			writes--
		}
	}
	s.nameFounders(founders...)
	each(s.hosts, (*host).updateFile)
	s.until(s.Now+20*time.Second, func() bool { return writes <= 0 })
}

// TestChangeOfFoundersSurvivesAPowerFailure cuts all power after each of the records that a change writes.
func TestChangeOfFoundersSurvivesAPowerFailure(t *testing.T) {
	for writes := 1; writes <= 30; writes++ {
		s, n := beginChangeOfFounders(t, writes, [3]int{3, 4, 5})
		powerCycle(n...)
		s.agree(n, 30*time.Second)
		s.expectFounders(n)
	}
}

// TestListedNodeBecomesAFounderAgain reinstalls a founder from an image whose file does not name it yet. From its next
// boot on, the node must keep a record, so that the cluster can restart without one of the other founders.
func TestListedNodeBecomesAFounderAgain(t *testing.T) {
	s, n := beginChangeOfFounders(t, 0, [3]int{0, 1, 3})
	s.expectFounders(n)
	n[3].powerOff()
	n[3].emptyStateDir()
	n[3].oldFile = n[:3]
	for range 2 {
		powerCycle(n[3])
		s.agree(n, RecoveryTime)
		s.Run(5 * time.Second)
	}
	n[0].powerOff()
	powerCycle(n[1:]...)
	s.agree(n[1:], RecoveryTime)
}

// TestRecoveryAfterAChangeOfFoundersIsUndone restores the old file after each of the first records that a change
// writes. The new founders may have lost power before they could learn of the root's proposal.
func TestRecoveryAfterAChangeOfFoundersIsUndone(t *testing.T) {
	for _, losePower := range []bool{false, true} {
		for writes := 1; writes <= 16; writes++ {
			s, n := beginChangeOfFounders(t, writes, [3]int{0, 4, 5})
			if losePower {
				each(n[4:], (*host).powerOff)
				s.Run(time.Second)
			}
			s.nameFounders(n[:3]...)
			each(n, (*host).updateFile)
			s.Run(10 * time.Second)
			powerCycle(n...)
			s.agree(n, RecoveryTime)
		}
	}
}

// TestRecoveryAfterASecondChangeOfFoundersIsUndone lets a root inherit one change and begin another in the same term.
// The operator restores the previous file after each of the records that this root's changes write.
func TestRecoveryAfterASecondChangeOfFoundersIsUndone(t *testing.T) {
	for writes := 1; writes <= 48; writes++ {
		s, n := beginChangeOfFounders(t, 0, [3]int{0, 1, 3})
		s.until(s.Now+20*time.Second, func() bool { return len(n[0].record().Founders.Next) > 0 })
		s.askForFounders(writes, n[0], n[4], n[5])
		s.askForFounders(0, n[0], n[1], n[3])
		powerCycle(n...)
		s.agree(n, RecoveryTime)
	}
}

// TestNewFounderRestartsAfterAMissedShutdown names a founder that is cut off, together with other members, while the
// cluster shuts down. It has no record, so it knows the last voters only from the answers of the recorded founders.
func TestNewFounderRestartsAfterAMissedShutdown(t *testing.T) {
	for _, founder := range []int{7, 8} { // One of them has a seat at the top level.
		o := defaultTiming(withThreeFounders(3, 3, 3))
		o.Aliases = NameAliases
		s := startCluster(t, o)
		h := s.hosts
		each(h, func(h *host) { h.isInMemory = false })
		s.Run(5 * time.Second)
		cutOff := []*host{h[1], h[2], h[3], h[founder]}
		rest := slices.DeleteFunc(slices.Clone(h), func(h *host) bool { return slices.Contains(cutOff, h) })
		s.partition(cutOff...)
		s.nameFounders(h[founder])
		each(h, (*host).updateFile)
		s.agree(rest, RecoveryTime)
		h[0].command(protocol.CommandShutdown, 0)
		s.Run(20 * time.Second)
		s.net.heal()
		each(rest, func(h *host) { h.command(protocol.CommandJoin, 0) })
		s.agree(h, RecoveryTime)
		s.expectFounders(h)
	}
}
