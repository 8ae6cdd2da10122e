package sim

import (
	"slices"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/tests/world/vms"
)

// dropProposalsTo discards the requests for votes that wait for the hosts. It returns false, for use in a condition.
func dropProposalsTo(hosts ...*host) bool {
	for _, h := range hosts {
		h.daemon.inbox = slices.DeleteFunc(h.daemon.inbox, func(m *control.Message) bool { return m.Kind == control.MessagePropose })
	}
	return false
}

// TestRebootedVoterRevivesNoOvertakenRestart cuts n00 off while its proposal of generation 2 lacks only the vote of
// n03, which is no founder. The other hosts begin generation 3 with that node's vote. It then reboots on the side of
// n00, and has forgotten its vote.
func TestRebootedVoterRevivesNoOvertakenRestart(t *testing.T) {
	t.Run("all checkers", func(t *testing.T) { playOvertakenRestart(t, "") })
	t.Run("V1", func(t *testing.T) { playOvertakenRestart(t, "V1") })
}

// playOvertakenRestart plays the scenario of the previous test. If only is not empty, it names the guarantee to check.
func playOvertakenRestart(t *testing.T, only string) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk, o.Virtual, o.Only = 5, true, time.Millisecond, true, only
	s := startGroupWith(t, o)
	n := s.hosts
	s.vmChecker.Create(n[4].machines, "vc", 5, "")
	s.Run(3 * time.Second)
	s.partition(n[2], n[4])
	n[3].powerOff()
	n[3].powerOn()
	voted := hasVotes(n[0], 2, n[1])
	s.until(s.Now+time.Minute, func() bool { return dropProposalsTo(n[3]) || voted() })
	if !voted() {
		t.Fatalf("the scenario needs the vote of n01:\n%s", s.Describe())
	}
	s.partition(n[0])
	s.until(s.Now+10*time.Millisecond, func() bool { return dropProposalsTo(n[3]) })
	s.agree(n[1:], time.Minute)
	s.Run(5 * time.Second)
	if g := n[1].reg.Promised.Generation(); g != 3 {
		t.Fatalf("the scenario needs generation 3, not %d", g)
	}
	n[3].powerOff()
	s.partition(n[0], n[3])
	n[3].powerOn()
	s.Run(time.Minute)
	s.expectOneValidSide(n[0], n[1])
}

// TestLateRestartKeepsConfirmedVMCommand cuts n00 off while its proposal of generation 2 lacks only the vote of n05.
// Generation 1 continues, and confirms a VM command because n02 and n01 have stored it, although n01 has voted. The
// host n05 then reboots on the side of n00.
func TestLateRestartKeepsConfirmedVMCommand(t *testing.T) {
	o := defaults(1)
	o.Hosts, o.Kernel, o.Disk, o.Virtual, o.FoundWait = 7, true, time.Millisecond, true, 10*time.Second
	s := startGroupWith(t, o)
	n := s.hosts
	s.partition(n[2], n[4], n[6])
	n[3].powerOff()
	n[3].powerOn()
	voted := hasVotes(n[0], 2, n[1], n[3])
	s.until(s.Now+time.Minute, func() bool { return dropProposalsTo(n[5]) || voted() })
	if !voted() {
		t.Fatalf("the scenario needs two votes:\n%s", s.Describe())
	}
	s.partition(n[0], n[3])
	s.vmChecker.Create(n[2].machines, "vc", 1, "")
	s.until(s.Now+5*time.Second, func() bool { return dropProposalsTo(n[5]) })
	confirmed := s.vmChecker.Fate("vc") == vms.Exists
	n[5].powerOff()
	s.partition(n[0], n[3], n[5])
	n[5].powerOn()
	s.Run(30 * time.Second)
	s.partition()
	s.agree(n, time.Minute)
	s.Run(5 * time.Second)
	if confirmed && !s.vmsRun(n, 1) {
		t.Error("V3: the VM of the confirmed command does not run")
	}
	s.vmChecker.CheckConfirmed(n[0].machines)
}
