package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that the founders restart a cluster that has lost power or its quorum (G8), also with new addresses
// and with replaced or outdated founders.

// TestAllRebooted checks that a cluster starts a new instance when only the founders' disks remember it.
func TestAllRebooted(t *testing.T) {
	s := startGroup(t, 5, 3)
	powerCycle(s.hosts...)
	s.expect("all nodes agree on the next instance", func() bool { return s.agreed(s.hosts) && s.ledger.head.instance > 1 })
}

// TestSlowSurvivorsKeepIncarnations reboots the three founders of a group of five, and delays the messages of the other
// two nodes by a second. The founders must wait for these nodes, which keep their incarnations in the next generation.
func TestSlowSurvivorsKeepIncarnations(t *testing.T) {
	s := startGroup(t, 5, 3)
	founders, rest := s.hosts[:3], s.hosts[3:]
	before := incarnations(rest)
	each(founders, (*host).powerOff)
	s.expectNoDecision(20)
	for _, h := range founders {
		h.powerOn()
		for _, slow := range rest {
			s.clog(slow.id, h.id, time.Second)
		}
	}
	s.expectAgreement("all agree", s.hosts)
	for i, h := range rest {
		if h.reg.Incarnation != before[i] || s.ledger.head.instance != 1 {
			t.Errorf("%s has incarnation %x in instance %d, want %x in instance 1", h.name, h.reg.Incarnation, s.ledger.head.instance, before[i])
		}
	}
}

// TestRootRebootedEarly reboots the root before other nodes have seats. The top level must start a new generation,
// while the groups continue and their nodes keep their incarnations.
func TestRootRebootedEarly(t *testing.T) {
	again := 0
	for seed := range uint64(16) {
		o := multiGroup(2, 5)
		o.Seed += 50 + seed
		o.setTiming(o.Interval, time.Duration(1+(50+seed)%7)*o.Interval/2)
		o.Jitter = o.Interval / 10
		s := boot(t, o)
		s.agree(s.hosts, 60*time.Second)
		s.Run(time.Duration((50+seed)%16) * s.Interval / 2)
		root, before := s.leaderOf(1, 0), map[*host]uint64{}
		for _, h := range s.hosts {
			before[h] = h.reg.Incarnation
		}
		root.powerOff()
		s.Run(2 * time.Second)
		root.powerOn()
		s.agree(s.hosts, 60*time.Second)
		if s.leaderOf(1, 0).kernel.Registers[3].Promised.Generation() > 1 {
			again++
		}
		for _, h := range s.hosts {
			if h != root && h.reg.Incarnation != before[h] {
				t.Errorf("seed %d: %s has a new incarnation", o.Seed, h.name)
			}
		}
	}
	if again == 0 {
		t.Error("invalid test setup: the top level never started a new generation")
	}
}

// startWithLastingGroups starts four groups of seven, and fails the test if a later epoch lacks one of them.
func startWithLastingGroups(t *testing.T) scenario {
	s := startCluster(t, kernelPaced(multiGroup(4, 7)))
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if v := out.View; v != nil && len(v.Top.Below) < 4 && !t.Failed() {
			t.Errorf("%s publishes epoch %d with %d of 4 groups", h.name, v.Epoch(), len(v.Top.Below))
		}
	}
	return s
}

// TestRestartKeepsRunningGroupsInEveryEpoch power-cycles most seats while every group keeps its quorum. The new root
// must publish no epoch that lacks a group.
func TestRestartKeepsRunningGroupsInEveryEpoch(t *testing.T) {
	s := startWithLastingGroups(t)
	s.restartTopLevel(nil)
	s.Run(time.Second)
	if s.agree(s.hosts, time.Minute); s.ledger.head.generation != 2 {
		t.Fatalf("the scenario needs a restart, but the top level is in generation %d", s.ledger.head.generation)
	}
}

// TestRestartWithOutdatedFounder cuts the first founder off. A power failure restarts the others, which gives its slot
// to another node. After a second power failure, the founder is reachable again. All hosts are then up and connected.
func TestRestartWithOutdatedFounder(t *testing.T) {
	o := defaults(1)
	o.Kernel, o.FoundWait = true, 10*time.Second
	o.setTiming(100*time.Millisecond, time.Millisecond)
	s := startGroupWith(t, o)
	founder := s.hosts[0]
	outage := func(hosts []*host) {
		each(hosts, (*host).powerOff)
		s.Run(time.Second)
		each(hosts, (*host).powerOn)
	}
	s.cutOff(founder)
	outage(s.hosts[1:4])
	s.agree(s.except(founder), time.Minute)
	s.Run(5 * time.Second)

	successor := slices.IndexFunc(s.hosts, func(h *host) bool { return h != founder && h.reg.Slot == founder.reg.Slot })
	s.require("another node in the founder's slot", successor >= 0)
	outage(s.except(founder, s.hosts[successor]))
	s.partition()
	if !s.Until(10*time.Minute, func() bool { return s.agreed(s.hosts) }) {
		t.Errorf("no view after ten minutes; the founders have tried generation %d", founder.record().TriedGeneration)
	}
}

// TestRemovedVoterElectsNoLeader leaves a removed founder with its register, while the other founders reboot before
// they have recorded its removal. The survivors are a quorum of the anchor only with that founder, which will not vote.
func TestRemovedVoterElectsNoLeader(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 5, true, 300*time.Millisecond
	s := startGroupWith(t, o)
	s.Run(5 * time.Second)
	n := s.hosts
	n[0].killDaemon()
	s.partition(n[0], n[1])
	s.agree(n[2:], time.Second)
	powerCycle(n[1:3]...)
	s.partition()
	s.agree(n[1:], 2*time.Minute)
}

// TestRestartSkipsTwoFailedFounders boots a cluster with five founders after a power failure. The first two founders
// answer the other three, and fail again before any founder has proposed. The remaining hosts are enough for G8.
func TestRestartSkipsTwoFailedFounders(t *testing.T) {
	o := defaultTiming(multiGroup(5, 3))
	o.Founders, o.Contacts = 5, 5
	s := startCluster(t, o)
	each(s.hosts, (*host).powerOff)
	s.Run(5 * time.Second)
	each(s.hosts, (*host).powerOn)
	s.Run(1100 * time.Millisecond)
	each(s.ranked[:2], (*host).powerOff)
	failedAt := s.Now
	s.agree(s.except(s.ranked[:2]...), time.Minute)
	if took := s.Now - failedAt; took > s.recoveryTime() {
		t.Errorf("G8: the recovery took %v, want at most %v", took, s.recoveryTime())
	}
}

// TestPowerFailureWithNewAddresses cuts the power of all hosts. The founders return with their addresses, and the other
// hosts with new ones, or with each other's, as from DHCP.
func TestPowerFailureWithNewAddresses(t *testing.T) {
	for _, c := range []struct {
		name          string
		sizes         []int
		relays, reuse bool
	}{
		{"one group", []int{8}, false, false},
		{"one group that reuses addresses", []int{8}, false, true},
		{"three groups", []int{4, 4, 4}, false, false},
		{"three groups with relays", []int{4, 4, 4}, true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := layout(c.sizes...)
			o.Founders, o.Contacts, o.Kernel, o.FoundWait, o.Aliases, o.Relays = 3, 3, true, 10*time.Second, NameAliases, c.relays
			s := startCluster(t, o)
			each(s.hosts, (*host).powerOff)
			s.readdress(s.ranked[s.Founders:], c.reuse)
			each(s.hosts, (*host).powerOn)
			s.agree(s.hosts, 10*time.Second)
		})
	}
}

// TestGroupLeaderFindsSeatsWithNewAddresses lets the seats return with new addresses while the founders are off. Their
// groups admit them again, so they have no reason to contact the founders, which need their votes.
func TestGroupLeaderFindsSeatsWithNewAddresses(t *testing.T) {
	o := multiGroup(3, 7)
	o.Kernel, o.FoundWait, o.Aliases, o.Relays = true, 10*time.Second, NameAliases, true
	s := startCluster(t, o)
	s.Run(10 * time.Second)
	founders := s.ranked[:s.Founders]
	seats := slices.DeleteFunc(s.except(founders...), func(h *host) bool { return !h.kernel.Registers[rules.SeatAt(1)].Serves() })
	each(founders, (*host).powerOff)
	s.readdress(seats, false)
	s.expect("the seats' hosts are back in their groups", func() bool {
		return !slices.ContainsFunc(seats, func(h *host) bool { return h.reg.State != rules.RegisterMember })
	})
	each(founders, (*host).powerOn)
	s.agree(s.hosts, 15*time.Second)
}

// TestReplacedFounderCountsOnceItHasJoined replaces a founder's disk in a running cluster. After the next power
// failure, the cluster must return without one of the other founders, and with its VMs.
func TestReplacedFounderCountsOnceItHasJoined(t *testing.T) {
	for name, keepsPower := range map[string]bool{"reboot": false, "restart of the daemon": true} {
		t.Run(name, func(t *testing.T) {
			o := defaults(1)
			o.Virtual, o.Kernel = true, true
			s := startGroupWith(t, o)
			n := s.hosts
			n[2].powerOff()
			s.agree(s.except(n[2]), time.Minute)
			s.vmChecker.Create(n[3].machines, "vc", 1, "")
			s.awaitConfirmation("vc")
			s.Run(time.Second)
			n[1].reinstall(keepsPower)
			s.Run(5 * time.Second)
			each(n, (*host).powerOff)
			each(n[1:], (*host).powerOn)
			s.agree(n[1:], 10*time.Second)
			s.vmChecker.CheckConfirmed(n[1].machines)
		})
	}
}

// TestReplacedFoundersLearnFromLeader replaces two founders after other nodes have taken all free seats. They get no
// seat until the anchor moves, and that needs their records.
func TestReplacedFoundersLearnFromLeader(t *testing.T) {
	s := startCluster(t, multiGroup(3, 4))
	lost := s.ranked[1:3]
	each(lost, (*host).powerOff)
	s.Run(20 * time.Second)
	for _, h := range lost {
		h.emptyStateDir()
		h.powerOn()
	}
	s.expect("both founders have seats", func() bool {
		return !slices.ContainsFunc(lost, func(h *host) bool { return h.kernel.Registers[rules.SeatAt(1)].State != rules.RegisterMember })
	})
}

// TestFounderThatHasOnlyVotedCounts cuts the power just after the first bootstrap, when the second founder has stored
// its vote but no view. It has lost nothing, so the cluster must start without the third founder.
func TestFounderThatHasOnlyVotedCounts(t *testing.T) {
	s := boot(t, withThreeFounders(3))
	s.until(s.Now+time.Minute, func() bool { return s.hosts[0].record().Instance == 1 && len(s.hosts[1].record().Votes) == 1 })
	each(s.hosts, (*host).powerOff)
	if r := s.hosts[1].record(); r.Instance != 0 || len(r.Votes) != 1 {
		t.Fatalf("invalid test setup: the record is %+v", r)
	}
	each(s.hosts[:2], (*host).powerOn)
	s.agree(s.hosts[:2], RecoveryTime)
}

// TestShutdownIsRememberedAfterFounderLeft shuts a cluster down while one founder has left and a node that is no
// founder leads. After a power cycle, the three founders alone must bootstrap the next instance.
func TestShutdownIsRememberedAfterFounderLeft(t *testing.T) {
	o := multiGroup(3, 3)
	o.Kernel, o.FoundWait = true, 10*time.Second
	s := startCluster(t, o)
	founders := s.ranked[:3]
	transfer := func() {
		s.leaderOf(1, 0).command(protocol.CommandResign, 0)
		s.Run(5 * time.Second)
	}
	founders[0].command(protocol.CommandLeave, 0)
	s.Run(15 * time.Second)
	transfer()
	transfer()
	last := s.ranked[len(s.ranked)-1] // Its reboot advances the epoch without a change of the voters.
	last.powerOff()
	s.Run(5 * time.Second)
	last.powerOn()
	s.Run(15 * time.Second)
	transfer()
	founders[1].command(protocol.CommandShutdown, 0)
	s.Run(10 * time.Second)

	each(s.hosts, (*host).powerOff)
	each(founders, (*host).powerOnAndRejoin)
	if !s.Until(3*time.Minute, func() bool { return s.agreed(founders) }) {
		for _, h := range founders {
			t.Errorf("no view; %s has recorded epoch %d, closed %v", h.name, h.record().Epoch, h.record().Closed)
		}
	}
}

// TestFounderThatLeftHelpsRestartAfterMissedShutdown lets a majority miss a shutdown and continue. The nodes that did
// shut down keep their outdated records, which must not prevent a later restart.
func TestFounderThatLeftHelpsRestartAfterMissedShutdown(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 6, true, 20*time.Millisecond
	s := startGroupWith(t, o)
	n := s.hosts
	n[1].command(protocol.CommandLeave, 0)
	s.Run(3 * time.Second)
	rest := s.except(n[1], n[5])
	s.partition(n[5])
	n[5].command(protocol.CommandShutdown, 0)
	s.Run(time.Minute)
	s.partition()
	s.agree(rest, time.Minute)
	each(n[2:5], (*host).powerOff)
	each(n[3:5], (*host).powerOn)
	s.agree(without(rest, n[2]), 2*time.Minute)
}
