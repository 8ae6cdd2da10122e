package sim

import (
	"flag"
	"math"
	"testing"
	"time"
)

// This file checks that retries during an outage use up neither terms nor generations, and that hosts which pass
// messages but no frames do not block the other hosts (G8).

// startWithDefaultTiming starts three groups of two with the default interval and found_wait.
func startWithDefaultTiming(t *testing.T, virtual bool) scenario {
	o := multiGroup(3, 2)
	o.Kernel, o.FoundWait, o.Virtual = true, 10*time.Second, virtual
	s := startCluster(t, o)
	if virtual {
		s.vmChecker.Create(s.hosts[0].machines, "vc", 1, "")
		s.expect("the VM runs", func() bool { return s.vmsRun(s.hosts, 1) })
	}
	return s
}

// TestOutageOfRailsUsesNoGeneration loses all frames while messages arrive. No restart could succeed then.
func TestOutageOfRailsUsesNoGeneration(t *testing.T) {
	s := startWithDefaultTiming(t, false)
	s.dropFrames(s.hosts, false)
	s.Run(5 * time.Minute)
	used := s.topGeneration() - 1
	s.net.heal()
	s.agree(s.hosts, RecoveryTime)
	if used > 0 {
		t.Errorf("five minutes without frames used %d generations", used)
	}
}

// TestFoundersWithoutFramesTakeTurns powers the first founder off during such an outage. The others miss each other's
// probes. They may collide once, but not with every attempt, although a slow disk hides a proposal for a while.
func TestFoundersWithoutFramesTakeTurns(t *testing.T) {
	for _, write := range []time.Duration{time.Millisecond, 3 * time.Second, 9 * time.Second} {
		s := startCluster(t, withThreeFounders(1, 1, 1))
		s.Disk = write
		s.hosts[0].powerOff()
		s.dropFrames(s.hosts, false)
		s.Run(3 * time.Minute)
		if tried := s.hosts[1].record().TriedGeneration; tried > 3 {
			t.Errorf("with writes of %v, the founders have tried generation %d", write, tried)
		}
		s.net.heal()
		s.agree(s.hosts[1:], s.recoveryTime())
	}
}

// TestFoundersAgreeOnTheirTurns leaves the second founder without frames after an outage. The third founder has
// proposed before and the fourth has not, but both must count the same turns.
func TestFoundersAgreeOnTheirTurns(t *testing.T) {
	o := layout(1, 1, 1, 1, 1)
	o.Seed, o.Founders, o.Contacts, o.Kernel, o.FoundWait = 11, 5, 5, true, 10*time.Second
	s := startCluster(t, o)
	s.ranked[0].powerOff()
	powerCycle(s.ranked[4])
	s.dropFrames(s.hosts, false)
	s.Run(11 * time.Second)
	s.net.heal()
	s.dropFrames(s.ranked[1:2], false)
	s.agree(s.ranked[2:], RecoveryTime+2*o.FoundWait)
}

var flagOutage = flag.Duration("outage", 10*time.Minute, "length of the outage in TestLongOutageOfFrames; an hour takes 30 s")

// TestLongOutageOfFrames drops all frames in a cluster with VMs, and then repairs the network. A restart every 40 s
// would use up the generations in 13 hours, which -outage 13h covers.
func TestLongOutageOfFrames(t *testing.T) {
	s := startWithDefaultTiming(t, true)
	s.dropFrames(s.hosts, false)
	s.Run(*flagOutage)
	s.net.heal()
	if !s.Until(RecoveryTime, func() bool { return s.agreed(s.hosts) }) {
		t.Errorf("all hosts are up and connected, but do not agree:\n%s", s.Describe())
	}
	if g := s.topGeneration(); g != 1 {
		t.Errorf("the outage has led to generation %d", g)
	}
}

// TestGroupReturnsAfterLongOutageOfRails has such an outage when few generations are left. The cluster
// recovers from it. One group then loses power for a minute.
func TestGroupReturnsAfterLongOutageOfRails(t *testing.T) {
	s := startWithDefaultTiming(t, false)
	s.hosts[0].skipGenerations(1020)
	s.Run(time.Minute)
	s.agree(s.hosts, time.Minute)
	s.dropFrames(s.hosts, false)
	s.Run(5 * time.Minute)
	s.net.heal()
	s.agree(s.hosts, RecoveryTime)
	each(s.hostsIn(2), (*host).powerOff)
	s.Run(time.Minute)
	each(s.hostsIn(2), (*host).powerOn)
	if !s.Until(RecoveryTime, func() bool { return s.agreed(s.hosts) }) {
		t.Errorf("the group has not returned in generation %d: %s", s.topGeneration(), s.hostsIn(2)[0].status().Awaiting)
	}
}

// TestBootstrapWithoutFramesOfFirstFounder boots a new cluster in which the first founder's port passes no frames,
// while its RPCs work.
func TestBootstrapWithoutFramesOfFirstFounder(t *testing.T) {
	for _, sizes := range [][]int{{7}, {3, 3, 3}} {
		s := newScenario(t, withThreeFounders(sizes...))
		s.dropFrames(s.ranked[:1], false)
		each(s.hosts, (*host).powerOn)
		s.agree(s.except(s.ranked[0]), RecoveryTime)
	}
}

// TestGroupFormsWithoutFramesOfItsRelay boots a cluster under the rules of a large one. The node that speaks for one
// group passes no frames, so the root must learn of another.
func TestGroupFormsWithoutFramesOfItsRelay(t *testing.T) {
	o := layout(3, 3, 3, 3)
	o.Founders, o.Contacts, o.Kernel, o.FoundWait, o.Relays, o.Aliases = 3, 3, true, 10*time.Second, true, NameAliases
	s := newScenario(t, o)
	relay := s.hostsIn(3)[0]
	s.dropFrames([]*host{relay}, false)
	each(s.hosts, (*host).powerOn)
	s.agree(s.except(relay), RecoveryTime)
}

// TestRestartWithoutFramesOfFirstFounders drops the frames of a minority of the founders after a power failure.
func TestRestartWithoutFramesOfFirstFounders(t *testing.T) {
	for _, sizes := range [][]int{{7}, {3, 3, 3}} {
		for _, founders := range []int{3, 5} {
			o := layout(sizes...)
			o.Founders, o.Contacts, o.Kernel, o.FoundWait = founders, founders, true, 10*time.Second
			s := startCluster(t, o)
			bad := s.ranked[:founders/2]
			each(s.hosts, (*host).powerOff)
			s.dropFrames(bad, false)
			each(s.hosts, (*host).powerOn)
			s.agree(s.except(bad...), RecoveryTime)
		}
	}
}

// TestGroupIsReformedWithoutFramesOfItsLeader drops the frames that a group's leader sends, while its RPCs work. Two of
// the four other members reboot, so the group loses its quorum. The former leader is the root's first choice for
// re-forming it, and keeps asking. With only one other survivor, it could be a quorum by itself, which G8 excludes.
func TestGroupIsReformedWithoutFramesOfItsLeader(t *testing.T) {
	for seed := range uint64(4) {
		o := withThreeFounders(3, 3, 3, 5)
		o.Seed = seed
		s := startCluster(t, o)
		bad := s.leaderOf(0, 3)
		for _, h := range s.except(bad) {
			s.net.link(0, bad.id, h.id).loss = 1
		}
		powerCycle(without(s.hostsIn(3), bad)[:2]...)
		s.agree(s.except(bad), RecoveryTime)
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
		s.cutOff(flapping)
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
