package sim

import (
	"math"
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/tests/world/vms"
)

// TestRestartWithOutdatedFounder cuts the first founder off. A power failure restarts the others, which gives its slot
// to another node. After a second power failure, the founder is reachable again. All hosts are then up and connected.
func TestRestartWithOutdatedFounder(t *testing.T) {
	o := defaults(1)
	o.Kernel, o.FoundWait = true, 10*time.Second
	o.setTiming(100*time.Millisecond, time.Millisecond)
	s := startGroupWith(t, o)
	founder := s.hosts[0]
	powerCycle := func(hosts []*host) {
		each(hosts, (*host).powerOff)
		s.Run(time.Second)
		each(hosts, (*host).powerOn)
	}
	s.partition(founder)
	s.agree(s.except(founder), time.Minute)
	powerCycle(s.hosts[1:4])
	s.agree(s.except(founder), time.Minute)
	s.Run(5 * time.Second)

	successor := slices.IndexFunc(s.hosts, func(h *host) bool { return h != founder && h.reg.Slot == founder.reg.Slot })
	if successor < 0 {
		t.Fatal("the scenario needs another node in the founder's slot")
	}
	powerCycle(s.except(founder, s.hosts[successor]))
	s.partition()
	if !s.Until(10*time.Minute, func() bool { return s.agreed(s.hosts) }) {
		t.Errorf("no view after ten minutes; the founders have tried generation %d", founder.record().TriedGeneration)
	}
}

// TestTwoRestartsUseDifferentEpochs plays two power failures. A founder votes for generation 2, and loses power again
// before it learns that generation's first epoch. It later starts generation 3 with the founder n02, which was cut off.
// The checker for G1 fails the test if both generations use the same epoch.
func TestTwoRestartsUseDifferentEpochs(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk = 7, true, time.Millisecond
	s := startGroupWith(t, o)
	n := s.hosts

	s.partition(n[2])
	first := []*host{n[0], n[1], n[3], n[4]}
	each(first, (*host).powerOff)
	s.Run(time.Second)
	each(first, (*host).powerOn)
	s.until(s.Now+time.Minute, func() bool { return n[0].record().Generation == 2 || n[1].record().Generation == 2 })
	proposer, voter := n[0], n[1]
	if voter.record().Generation == 2 {
		proposer, voter = voter, proposer
	}
	voter.powerOff()
	s.expect("generation 2 runs", func() bool { return s.agreed(s.except(voter, n[2])) })

	each(s.except(n[2]), (*host).powerOff)
	s.Run(time.Second)
	s.partition()
	each(s.except(proposer), (*host).powerOn)
	s.agree(s.except(proposer), time.Minute)
}

// agedCluster returns a cluster with VMs in which the uplink of group 3 has failed the given number of times.
func agedCluster(t *testing.T, outages int) (s scenario, group []*host) {
	o := multiGroup(4, 3)
	o.Virtual, o.Kernel = true, true
	s = startCluster(t, o)
	group = s.hostsIn(3)
	s.vmChecker.Create(s.hosts[0].machines, "first", 1, "")
	s.awaitVMs(1, s.hosts...)
	for range outages {
		s.partition(group...)
		s.agree(s.except(group...), time.Minute)
		s.partition()
		s.agree(s.hosts, time.Minute)
	}
	s.Run(10 * time.Second)
	return s, group
}

// restartTopLevel power-cycles the hosts outside the group that have a seat.
func (s scenario) restartTopLevel(group []*host) {
	for _, h := range s.except(group...) {
		if h.kernel.Registers[control.SeatAt(1)].State != control.RegisterVacant && h != s.leaderOf(1, 0) {
			defer h.powerOn()
			defer h.powerOff()
		}
	}
}

// TestOldGroupIsReformedAfterRestart cuts the group off, lets its VMs fail over, and restarts the top level. When the
// group returns, it must be re-formed. The checker for V1 fails the test otherwise.
func TestOldGroupIsReformedAfterRestart(t *testing.T) {
	for _, outages := range []int{3, 64} {
		s, group := agedCluster(t, outages)
		s.vmChecker.Create(s.hosts[0].machines, "vc", 12, "")
		s.expect("the command is confirmed", func() bool { return s.vmChecker.Fate("vc") == vms.Exists })
		s.awaitVMs(13, s.hosts...)
		before := group[0].reg.Promised.Generation()

		s.partition(group...)
		s.awaitVMs(13, s.except(group...)...)
		s.Run(10 * time.Second)
		s.restartTopLevel(group)
		s.Run(time.Second)
		s.agree(s.except(group...), time.Minute)
		s.awaitVMs(13, s.except(group...)...)

		// A job keeps the daemons of the group's other members from running for a moment. Their kernels renew the
		// lease.
		for _, h := range group {
			if h != s.leaderOf(0, 3) {
				h.starve(3 * time.Second)
			}
		}
		s.partition()
		s.agree(s.hosts, time.Minute)
		if after := group[0].reg.Promised.Generation(); after <= before {
			t.Errorf("the group left in generation %d and returned in %d", before, after)
		}
	}
}

// TestOldGroupGetsAnUnusedGeneration takes the whole group down in the same power failure that restarts the top
// level. Only the founders' records then know which generations the group has used.
func TestOldGroupGetsAnUnusedGeneration(t *testing.T) {
	s, group := agedCluster(t, 70)
	before := group[0].reg.Promised.Generation()
	each(group, (*host).powerOff)
	s.restartTopLevel(group)
	each(group, (*host).powerOn)
	s.Run(time.Second)
	s.agree(s.hosts, 5*time.Minute)
	if after := group[0].reg.Promised.Generation(); after <= before {
		t.Errorf("the group was in generation %d, and is now in generation %d", before, after)
	}
}

// TestTermsLastAYear measures how fast the survivors of a lost quorum use up the 32-bit term at an interval of 1 ms.
func TestTermsLastAYear(t *testing.T) {
	for _, hosts := range []int{5, 16} {
		o := defaults(1)
		o.Hosts, o.Kernel = hosts, true
		o.setTiming(time.Millisecond, time.Millisecond/2)
		s := startGroupWith(t, o)
		rest := s.hosts[hosts-(hosts-1)/2:]
		each(s.except(rest...), (*host).powerOff)
		s.Run(3 * time.Second)
		before := rest[0].reg.Promised.Term()
		s.Run(3 * time.Second)
		rate := float64(rest[0].reg.Promised.Term()-before) / 3
		if days := math.MaxUint32 / rate / 86400; days < 365 {
			t.Errorf("%d survivors of %d use %.0f terms a second, so the term wraps after %.1f days", len(rest), hosts, rate, days)
		}
	}
}

// TestClusterRestartsAfterTheLastTerm crashes the leader when the members have promised the highest term. No ballot of
// that generation is left for an election, so the founders must start the next generation.
func TestClusterRestartsAfterTheLastTerm(t *testing.T) {
	o := defaults(1)
	o.Kernel, o.FoundWait = true, 10*time.Second
	s := startGroupWith(t, o)
	leader := s.leader()
	leader.powerOff()
	for _, h := range s.except(leader) {
		h.reg.Promised |= math.MaxUint32 << 16
	}
	if s.agree(s.except(leader), 40*time.Second); s.ledger.head.generation != 2 {
		t.Errorf("the cluster is in generation %d, want 2", s.ledger.head.generation)
	}
}

// TestRegisterOfEndedInstanceIsDiscarded cuts a founder off while the others lose power, begin instance 2 and lose
// power again. Only their records then tell the founder that its instance has ended.
func TestRegisterOfEndedInstanceIsDiscarded(t *testing.T) {
	for _, o := range []Options{defaults(1), layout(1, 1, 1)} {
		o.Hosts, o.Kernel = 3, true
		s := newScenario(t, o)
		each(s.hosts, (*host).powerOn)
		s.agree(s.hosts, time.Minute)
		s.Run(5 * time.Second)
		others := s.hosts[1:]
		s.partition(s.hosts[0])
		each(others, (*host).powerOff)
		each(others, (*host).powerOn)
		s.agree(others, time.Minute)
		s.Run(5 * time.Second)
		each(others, (*host).powerOff)
		each(others, (*host).powerOn)
		s.partition()
		s.agree(s.hosts, time.Minute)
	}
}

// startWithLastingGroups starts four groups of seven, and fails the test if a later epoch lacks one of them.
func startWithLastingGroups(t *testing.T) scenario {
	o := multiGroup(4, 7)
	o.Kernel = true
	s := startCluster(t, o)
	s.afterStep = func(h *host, _ *control.HostInput, out *control.HostOutput) {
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

// TestFlappingGroupSavesItsGenerations cuts a group off whenever it is back. Each return needs a generation, so the
// root must slow down, and must still let the group return.
func TestFlappingGroupSavesItsGenerations(t *testing.T) {
	o := multiGroup(4, 1)
	o.Virtual, o.Kernel = true, true
	o.setTiming(100*time.Millisecond, time.Millisecond)
	s := startCluster(t, o)
	s.vmChecker.Create(s.hosts[0].machines, "first", 1, "")
	s.awaitVMs(1, s.hosts...)
	flapping, returns := s.hosts[3], 0
	for ; returns < 1000; returns++ {
		s.partition(flapping)
		s.agree(s.except(flapping), time.Minute)
		s.partition()
		if !s.Until(time.Minute, func() bool { return s.agreed(s.hosts) }) {
			break
		}
	}
	if returns < 250 || returns > 260 {
		t.Fatalf("the group returned %d times without delay, want about 256", returns)
	}
	s.agree(s.hosts, 10*time.Minute)
}
