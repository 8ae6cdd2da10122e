package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/awaiting"
	"rollcall/tests/world/vms"
)

// TestOneReinstalledFounderRepeatsNoInstance needs no partition. One of three founders is away for repair during
// a power failure. Before the next one, another founder is reinstalled, and the third boots a minute late.
func TestOneReinstalledFounderRepeatsNoInstance(t *testing.T) {
	for name, wiped := range map[string]bool{"disk kept": false, "disk replaced": true} {
		t.Run(name, func(t *testing.T) {
			o := multiGroup(3, 4)
			o.Kernel, o.FoundWait = true, 10*time.Second
			s := startCluster(t, o)
			late, reinstalled, repaired := s.ranked[0], s.ranked[1], s.ranked[2]
			repaired.powerOff()
			s.agree(s.except(repaired), time.Minute)
			s.Run(time.Minute)
			each(s.hosts, (*host).powerOff)
			each(s.except(repaired), (*host).powerOn)
			s.agree(s.except(repaired), 2*time.Minute)
			s.Run(time.Minute)

			before := late.daemon.view
			each(s.hosts, (*host).powerOff)
			if wiped {
				reinstalled.disk = nil
			}
			each(s.except(late), (*host).powerOn)
			s.Run(time.Minute)
			if status := repaired.status(); wiped && !strings.Contains(status.Awaiting, "1 missing: "+late.name) {
				t.Errorf("a founder awaits %q, want the one that is missing", status.Awaiting)
			} else if s.agreed(s.except(late)) == wiped {
				t.Errorf("the cluster must wait if and only if the disk was replaced:\n%s", s.Describe())
			}
			late.powerOn()
			s.agree(s.hosts, 5*time.Minute)
			if after := late.daemon.view; after.Instance <= before.Instance {
				t.Errorf("the cluster ran as instance %d before the power failure, and as %d after it", before.Instance, after.Instance)
			}
		})
	}
}

// TestOneReinstalledFounderStartsNoSecondCluster keeps the cluster running throughout. One founder is off while
// the cluster grows, and another is reinstalled. Both then boot behind a broken uplink.
func TestOneReinstalledFounderStartsNoSecondCluster(t *testing.T) {
	for name, wiped := range map[string]bool{"disk kept": false, "disk replaced": true} {
		t.Run(name, func(t *testing.T) {
			o := layout(9)
			o.Founders, o.Contacts, o.Kernel, o.FoundWait = 3, 3, true, 10*time.Second
			s := newScenario(t, o)
			n := s.hosts
			each(n[:3], (*host).powerOn)
			s.agree(n[:3], time.Minute)
			s.Run(time.Minute)
			n[2].powerOff()
			each(n[3:], (*host).powerOn)
			s.agree(s.except(n[2]), time.Minute)
			s.Run(time.Minute)
			n[1].powerOff()
			if wiped {
				n[1].disk = nil
			}
			s.agree(s.except(n[1], n[2]), time.Minute)
			s.partition(n[1], n[2])
			s.Run(time.Minute)

			each(n[1:3], (*host).powerOn)
			s.Run(time.Minute)
			if !n[0].hasValidView() || n[1].hasValidView() {
				t.Errorf("only the side of the running cluster may have a view:\n%s", s.Describe())
			}
		})
	}
}

// reinstallWhileDown cuts the power of five hosts, and starts all but the first founder again. The second founder has
// lost its disk.
func reinstallWhileDown(t *testing.T) scenario {
	s := startGroup(t, 5, 3)
	each(s.hosts, (*host).powerOff)
	s.hosts[1].disk = nil
	each(s.hosts[1:], (*host).powerOn)
	s.expectNoDecision(2000)
	return s
}

// TestBlankFounderNamesTheWayOut checks that the advice in the status works if the missing founder never returns.
func TestBlankFounderNamesTheWayOut(t *testing.T) {
	s := reinstallWhileDown(t)
	for _, h := range s.hosts[1:3] {
		if got := h.status(); got.AwaitingCode != awaiting.InstanceNotOver || !strings.Contains(got.Awaiting, "`rollcall found --abandon 1`") {
			t.Errorf("%s awaits %s: %s", h.name, got.AwaitingCode, got.Awaiting)
		}
		h.command(control.OrderAbandon, 1)
	}
	s.agree(s.hosts[1:], 10*time.Second)
}

// TestBlankFounderCopiesNoOtherRecord restarts the daemon of a blank founder that has heard another founder's record.
// It must still not count, because that record may be outdated.
func TestBlankFounderCopiesNoOtherRecord(t *testing.T) {
	s := reinstallWhileDown(t)
	s.hosts[1].killDaemon()
	s.hosts[1].startDaemon()
	s.expectNoDecision(2000)
	s.hosts[0].powerOn()
	s.agree(s.hosts, 10*time.Second)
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
			s.expect("the command is confirmed", func() bool { return s.vmChecker.Fate("vc") == vms.Exists })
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
		h.disk = nil
		h.powerOn()
	}
	s.expect("both founders have seats", func() bool {
		return !slices.ContainsFunc(lost, func(h *host) bool { return h.kernel.Registers[control.SeatAt(1)].State != control.RegisterMember })
	})
}

// TestVoteOfAbsentFounderExpires lets a founder vote for a new instance, and then cuts its power. It may lose its disk
// and so its vote, so the proposer must not begin the instance when the other votes arrive much later.
func TestVoteOfAbsentFounderExpires(t *testing.T) {
	s := startGroup(t, 7, 3)
	n := s.hosts
	each(n, (*host).powerOff)
	each(s.except(n[2]), (*host).powerOn)
	s.afterStep = func(_ *host, _ *control.HostInput, out *control.HostOutput) {
		if out.Record != nil && len(out.Record.Votes) > 0 {
			s.partition(n[0], n[1])
		}
	}
	s.expect("the second founder votes", func() bool { return len(n[1].record().Votes) > 0 })
	s.afterStep = nil
	s.Run(s.FoundWait)
	n[1].powerOff()
	s.Run(2 * s.FoundWait)
	s.partition()
	if s.Run(2 * s.FoundWait); n[0].record().Instance != 1 {
		t.Errorf("an instance began with the vote of a founder that is long gone:\n%s", s.Describe())
	}
}

// TestBlankFounderCopiesNoOutdatedRecordOfLeader stops a founder's daemon while the cluster grows. That founder then
// becomes the leader, and answers a reinstalled founder before it has updated its own record. Both fail, and boot
// behind a broken uplink. They must not start a second cluster (G3).
func TestBlankFounderCopiesNoOutdatedRecordOfLeader(t *testing.T) {
	o := layout(9)
	o.Founders, o.Contacts, o.Kernel, o.FoundWait = 3, 3, true, 10*time.Second
	s := newScenario(t, o)
	n := s.hosts
	reinstalled, outdated := n[1], n[2]
	each(n[:3], (*host).powerOn)
	s.agree(n[:3], time.Minute)
	s.Run(time.Minute)
	outdated.stopDaemon()
	reinstalled.command(control.OrderLeave, 0) // It still stores the views.
	s.Run(5 * time.Second)
	each(n[3:], (*host).powerOn)
	s.Run(30 * time.Second)
	reinstalled.powerOff()
	reinstalled.disk = nil
	s.Run(5 * time.Second)

	outdated.dropMessages = true // Its report to the leader is lost, so it keeps its record.
	outdated.contDaemon()
	s.Run(time.Second)
	if outdated.reg.Accepted.Roster != outdated.reg.Rosters[0] || len(outdated.record().Voters) != 3 {
		t.Fatalf("invalid test setup: %s, record %+v", outdated.describe(), outdated.record())
	}
	old := s.leader()
	s.net.send(old, outdated, control.Frame{
		Kind: control.KindHandOver, Cluster: old.reg.Cluster, Instance: old.reg.Instance, Ballot: old.reg.Promised,
		From: old.reg.Slot, To: outdated.reg.Slot,
	})
	s.expect("the founder leads", func() bool { return s.leader() == outdated })
	outdated.dropMessages = false
	s.cutBoth(reinstalled, n[0])
	reinstalled.powerOn()
	s.until(s.Now+time.Second, func() bool { return reinstalled.record().Instance != 0 })
	each(n[1:3], (*host).powerOff)
	s.partition(n[1:3]...)
	each(n[1:3], (*host).powerOn)
	s.Run(time.Minute)
}

// TestFounderThatHasOnlyVotedCounts cuts the power just after the first bootstrap, when the second founder has stored
// its vote but no view. It has lost nothing, so the cluster must start without the third founder.
func TestFounderThatHasOnlyVotedCounts(t *testing.T) {
	o := layout(3)
	o.Founders, o.Contacts, o.Kernel, o.FoundWait = 3, 3, true, 10*time.Second
	s := newScenario(t, o)
	each(s.hosts, (*host).powerOn)
	s.until(s.Now+time.Minute, func() bool { return s.hosts[0].record().Instance == 1 && len(s.hosts[1].record().Votes) == 1 })
	each(s.hosts, (*host).powerOff)
	if r := s.hosts[1].record(); r.Instance != 0 || len(r.Votes) != 1 {
		t.Fatalf("invalid test setup: the record is %+v", r)
	}
	each(s.hosts[:2], (*host).powerOn)
	s.agree(s.hosts[:2], RecoveryTime)
}
