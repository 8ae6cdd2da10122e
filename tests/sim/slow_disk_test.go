package sim

import (
	"testing"
	"time"

	"rollcall/control"
)

// TestSlowDiskDelaysNoView gives one founder a disk that takes a minute for each write. That founder must install the
// view with a new member as soon as the others do.
func TestSlowDiskDelaysNoView(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Founders, o.Contacts, o.Disk = 5, 3, 3, time.Millisecond
	s := startGroupWith(t, o)
	s.expect("all records are on disk", func() bool { return s.writing() == 0 })
	slow, joiner := s.except(s.leader())[0], s.hosts[4]
	s.afterStep = func(h *host, _ *control.HostInput, _ *control.HostOutput) {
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
		s.afterStep = func(*host, *control.HostInput, *control.HostOutput) { s.Disk = least + s.upto(time.Second) }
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
		if s.agree(s.hosts, s.recoveryTime()); late.reg.Instance > 3 {
			t.Errorf("seed %d: the cluster continues in instance %d, want at most 3", seed, late.reg.Instance)
		}
	}
}
