package sim

import (
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/rules"
)

// This file checks that a cluster decides views and restarts although its founders write slowly (G8).

// TestSlowDisk gives the founders disks that take twenty rounds per write. While they record a removal or a join, they
// must handle another crash as fast as usual and keep the leadership.
func TestSlowDisk(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Contacts, o.Kernel, o.Disk = 8, 3, true, 20*o.Interval
	s := startGroupWith(t, o)
	s.expect("all records are on disk", func() bool { return s.writing() == 0 })
	elections, victims := s.Elections, s.hosts[o.Founders:]
	crash := func(victim *host) {
		t.Helper()
		removals, bound := s.removals(), s.Now+time.Duration(s.Rounds+3)*s.Interval
		writing := s.leader().daemon.writing != nil
		victim.powerOff()
		s.expect("the crashed node is removed", func() bool { return len(removals()) > 0 })
		if s.Now > bound {
			t.Errorf("the removal came %v later than %d intervals after the crash of %s; the leader was writing: %v",
				s.Now-bound, s.Rounds+3, victim.name, writing)
		}
	}
	crash(victims[0])
	s.expect("the leader is recording the removal", func() bool { return s.leader().daemon.writing != nil })
	crash(victims[1])
	s.expect("all records are on disk", func() bool { return s.writing() == 0 })
	victims[0].powerOn()
	s.expect("the leader is recording the join", func() bool { return s.leader().daemon.writing != nil })
	crash(victims[2])
	s.expectAgreement("the other nodes agree", s.except(victims[1], victims[2]))
	if s.Elections != elections {
		t.Errorf("leadership moved %d times", s.Elections-elections)
	}
}

// TestSlowDiskDelaysNoView gives one founder a disk that takes a minute for each write. That founder must install the
// view with a new member as soon as the others do.
func TestSlowDiskDelaysNoView(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Founders, o.Contacts, o.Disk = 5, 3, 3, time.Millisecond
	s := startGroupWith(t, o)
	s.expect("all records are on disk", func() bool { return s.writing() == 0 })
	slow, joiner := s.except(s.leader())[0], s.hosts[4]
	s.afterStep = func(h *host, _ *protocol.HostInput, _ *protocol.HostOutput) {
		if s.Disk = time.Millisecond; h == slow {
			s.Disk = time.Minute
		}
	}
	joiner.powerOff()
	s.agree(s.except(joiner), time.Second)
	joiner.powerOn()
	if !s.within(5*time.Second, func() bool { return s.agreed(s.hosts) }) {
		t.Errorf("%s waits for its disk before it installs the view\n%s", slow.name, s.Describe())
	}
	if slow.daemon.writing == nil {
		t.Errorf("the disk of %s is idle, so the test shows nothing", slow.name)
	}
}

// TestRestartCompletesOnSlowDisks cuts the power of all founders and most other seats. Afterwards each write of a
// record takes longer than an answer to a query is trusted. One proposal must suffice.
func TestRestartCompletesOnSlowDisks(t *testing.T) {
	for _, least := range []time.Duration{5 * time.Second, 9 * time.Second} {
		o := multiGroup(3, 3)
		o.Kernel, o.FoundWait = true, 10*time.Second
		s := startCluster(t, o)
		s.afterStep = func(*host, *protocol.HostInput, *protocol.HostOutput) { s.Disk = least + s.upto(time.Second) }
		down := s.except(s.hostsIn(2)[1:]...)
		each(down, (*host).powerOff)
		s.Run(10 * time.Second)
		each(down, (*host).powerOn)
		if s.agree(s.hosts, s.recoveryTime()); s.topGeneration() != 2 {
			t.Errorf("with writes of %v, the cluster continues in generation %d, want 2", least, s.topGeneration())
		}
	}
}

// TestSecondProposalIncludesLateFounder restarts two founders with slow disks. The third one boots while the first
// proposal is being stored, so that proposal is withdrawn. The next one must include all three, and succeed.
func TestSecondProposalIncludesLateFounder(t *testing.T) {
	for seed := range uint64(10) {
		o := defaults(seed)
		o.Hosts, o.Founders, o.Contacts, o.FoundWait, o.Disk = 3, 3, 3, 10*time.Second, time.Millisecond
		s := startGroupWith(t, o)
		proposer, late, voter := s.ranked[0], s.ranked[1], s.ranked[2]
		late.powerOff()
		s.agree(s.except(late), time.Second)
		s.Run(time.Second)
		each(s.except(late), (*host).powerOff)
		proposer.slowDisk, voter.slowDisk = o.FoundWait, o.FoundWait
		each(s.except(late), (*host).powerOn)
		if !s.within(time.Minute, func() bool { return s.writing() > 0 }) {
			t.Fatalf("seed %d: no founder proposes\n%s", seed, s.Describe())
		}
		late.powerOn()
		s.expectRecoveryByInstance(3)
	}
}

// expectRecoveryByInstance checks that all hosts agree in time, and that the founders have tried no later instance.
func (s scenario) expectRecoveryByInstance(last uint32) {
	s.t.Helper()
	if s.agree(s.hosts, s.recoveryTime()); s.hosts[0].reg.Instance > last {
		s.t.Errorf("seed %d: the cluster continues in instance %d, want at most %d", s.Seed, s.hosts[0].reg.Instance, last)
	}
}

// TestProposalOutlastsWritesOfItsVoters restarts three founders. The first has a fast disk, and the others need 8.6 s
// for each write. One of them boots just after the first proposal, and the proposer's daemon restarts once. No
// proposal may be withdrawn while a voter stores its vote.
func TestProposalOutlastsWritesOfItsVoters(t *testing.T) {
	o := defaultTiming(defaults(1))
	o.Hosts = 3
	s := startGroupWith(t, o)
	proposer, late, voter := s.ranked[0], s.ranked[1], s.ranked[2]
	each(s.hosts, (*host).powerOff)
	s.Disk, proposer.slowDisk = 8600*time.Millisecond, time.Millisecond
	proposer.powerOn()
	s.Run(1500 * time.Millisecond)
	voter.powerOn()
	s.Run(4600 * time.Millisecond)
	late.powerOn()
	s.Run(10 * time.Second)
	restartDaemons(proposer)
	s.expectRecoveryByInstance(2)
}

// TestSlowFoundersStopCompeting restarts five founders, of which four need 8.7 s for each write. The daemon of the
// first restarts once, so the first two propose simultaneously. One of them must then yield to the other.
func TestSlowFoundersStopCompeting(t *testing.T) {
	o := defaultTiming(defaults(1))
	o.Founders, o.Contacts = 5, 5
	s := startGroupWith(t, o)
	each(s.hosts, (*host).powerOff)
	s.Disk, s.hosts[2].slowDisk = 8700*time.Millisecond, time.Millisecond
	for i, ms := range []time.Duration{2100, 300, 4200, 1300, 1700} {
		s.After(ms*time.Millisecond, s.hosts[i].powerOn)
	}
	s.Run(10400 * time.Millisecond)
	restartDaemons(s.hosts[0])
	s.expectRecoveryByInstance(3)
}

// TestGroupAdmitsNodesWhileItsFounderWrites gives a founder a disk that takes a minute for each write, and changes the
// seats. The founder's own group stores nothing, so it must admit a node during that write.
func TestGroupAdmitsNodesWhileItsFounderWrites(t *testing.T) {
	s := startCluster(t, defaultTiming(multiGroup(3, 4)))
	slow := s.ranked[1]
	joiner := s.hostsIn(1)[3]
	joiner.powerOff()
	s.agree(s.except(joiner), 5*time.Second)
	slow.slowDisk = 2 * time.Minute
	each(s.hostsIn(2), (*host).powerOff)
	s.Run(5 * time.Second)
	joiner.powerOn()
	if !s.within(5*time.Second, func() bool { return joiner.reg.State == rules.RegisterMember }) {
		t.Errorf("%s waits for its disk before it admits %s\n%s", slow.name, joiner.name, s.Describe())
	}
	if slow.daemon.writing == nil {
		t.Errorf("the disk of %s is idle, so the test shows nothing", slow.name)
	}
}
