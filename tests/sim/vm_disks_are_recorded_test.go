package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control/protocol"
	"rollcall/control/virtual"
)

// This file checks that a VM leaves its local disk only if it is disposable, or if an operator abandons the disk (V6).

// withLocalDisks is like withSharedDisks, but the disks are local, and not recorded yet. wait is the Spec.Wait.
func withLocalDisks(t *testing.T, groups int, grace time.Duration, wait int) scenario {
	t.Helper()
	return withOneVMPerHost(t, groups, Options{LocalDisks: true, Grace: grace}, wait)
}

// recordDisks makes each host report the disks of its VMs.
func (s scenario) recordDisks() {
	s.t.Helper()
	table := s.hosts[0].machines.Table()
	for _, h := range s.hosts {
		for _, m := range table.Clusters[0].Machines {
			if c := &table.Clusters[0]; m.Host == h.name {
				report := &virtual.DiskReport{Identity: table.RecordOf(c, &m).Identity, Disk: virtual.Disk{Serial: 1, Shared: !s.LocalDisks}}
				s.vmChecker.SubmitCommand(h.machines, c.Name,
					virtual.Command{Kind: virtual.CommandDisk, Names: c.MachineName(&m), Host: h.name, Disk: report})
			}
		}
	}
	s.expect("the disks are recorded", func() bool {
		runs := s.hosts[0].machines.Table().Records.Runs
		return len(runs) == 1 && runs[0].Disk.Serial == 1
	})
}

// restartWithout switches all hosts off, and all but one on again.
func (s scenario) restartWithout(late *host) {
	each(s.hosts, (*host).powerOff)
	each(s.except(late), (*host).powerOn)
	s.agree(s.except(late), time.Minute)
}

// longWait exceeds every limited wait of these tests.
const longWait = 20 * time.Minute

// vmOn returns the name of a VM that is assigned to the host.
func (s scenario) vmOn(h *host) (name string) {
	for vm, at := range s.placement(s.hosts[0]) {
		if at == h.name {
			name = max(name, vm)
		}
	}
	return name
}

// waitsUntilAbandoned expects that a VM whose host is off starts elsewhere only when an operator abandons its disk.
func (s scenario) waitsUntilAbandoned(name string, wait time.Duration) {
	s.t.Helper()
	via := s.root()
	s.vmChecker.SubmitCommand(via.machines, "vc", virtual.Command{Kind: virtual.CommandMove, Names: name})
	if s.Run(wait); s.placement(via)[name] != "" {
		s.t.Fatalf("%s runs on %s without its disk", name, s.placement(via)[name])
	}
	s.Grace = 0 // The checker does not know that the operator ends the grace period.
	s.vmChecker.SubmitCommand(via.machines, "vc", virtual.Command{Kind: virtual.CommandAbandon, Names: name})
	s.expect("the VM starts elsewhere", func() bool { return s.placement(via)[name] != "" })
}

func TestVMWaitsForItsLocalDisk(t *testing.T) {
	for _, grace := range []time.Duration{testGrace, 0} {
		for _, isRecorded := range []bool{true, false} {
			t.Run(fmt.Sprintf("grace period %v, recorded %v", grace, isRecorded), func(t *testing.T) {
				s := withLocalDisks(t, 1, grace, 0)
				if isRecorded {
					s.recordDisks()
				}
				h := s.bystander()
				name := s.vmOn(h)
				s.keepsVMsInPlace(func() { h.powerOff(); s.Run(6 * testGrace); h.powerOn() })
				h.powerOff()
				s.waitsUntilAbandoned(name, 6*testGrace)
			})
		}
	}
}

func TestOnlyOperatorEndsWaitAfterPowerFailure(t *testing.T) {
	s := withLocalDisks(t, 1, testGrace, 0)
	s.recordDisks()
	late := s.hosts[len(s.hosts)-1]
	name := s.vmOn(late)
	s.restartWithout(late)
	s.waitsUntilAbandoned(name, longWait)
}

// TestRecordedLocalDiskOutlastsSharedStorage lets the hosts share their storage after the VMs have got local disks.
func TestRecordedLocalDiskOutlastsSharedStorage(t *testing.T) {
	s := withSharedDisks(t, 1, 0)
	s.LocalDisks = true // The daemons keep their settings.
	s.recordDisks()
	h := s.bystander()
	name := s.vmOn(h)
	h.powerOff()
	s.waitsUntilAbandoned(name, 3*testGrace)
}

// TestVMFromBeforeRecordsWaitsForItsHost creates VMs whose records have no salt, like those in a table of release 0.6.
func TestVMFromBeforeRecordsWaitsForItsHost(t *testing.T) {
	s := startVMHosts(t, 5)
	via, h := s.hosts[0], s.hosts[4]
	spec := &virtual.Spec{Name: "vc", Count: 5, Image: "/disk.qcow2", CPUs: 1, Memory: 1 << 30}
	s.vmChecker.SubmitCommand(via.machines, "vc", virtual.Command{Kind: virtual.CommandApply, Spec: spec})
	s.awaitVMs(5, s.hosts...)
	name := s.vmOn(h)
	s.vmChecker.SubmitCommand(h.machines, "vc", virtual.Command{
		Kind: virtual.CommandAway, Host: h.name, Names: name, Version: h.machines.Table().Version,
	})
	s.Run(testGrace)
	h.powerOff()
	s.waitsUntilAbandoned(name, 3*testGrace)
}

func TestNewVMLeavesHostThatCannotStartIt(t *testing.T) {
	s := withLocalDisks(t, 1, testGrace, 0)
	h := s.bystander()
	name := s.vmOn(h)
	s.vmChecker.SubmitCommand(h.machines, "vc", virtual.Command{
		Kind: virtual.CommandAway, Host: h.name, Names: name, Version: h.machines.Table().Version,
	})
	s.restartsAfter(0, h)
}

func TestDisposableVMLeavesItsDisk(t *testing.T) {
	for wait, want := range map[int]time.Duration{1: testGrace, 25: 25 * time.Second} {
		s := withLocalDisks(t, 3, testGrace, wait)
		s.recordDisks()
		rack := s.hostsIn((s.root().group + 1) % 3)
		s.cutOff(rack...)
		s.restartsAfter(want, rack...)
	}
}

func TestVMWaitsForItsUnavailableHost(t *testing.T) {
	for _, wait := range []int{0, 1} {
		s := withLocalDisks(t, 1, testGrace, wait)
		s.recordDisks()
		h := s.bystander()
		name := s.vmOn(h)
		order := func(o virtual.Command) { s.vmChecker.SubmitCommand(h.machines, "vc", o); s.Run(2 * testGrace) }
		s.keepsVMsInPlace(func() {
			order(virtual.Command{Kind: virtual.CommandAway, Host: h.name, Names: name, Version: h.machines.Table().Version})
			order(virtual.Command{Kind: virtual.CommandBack, Host: h.name})
			order(virtual.Command{Kind: virtual.CommandStop, Names: name})
			order(virtual.Command{Kind: virtual.CommandDrain, Names: h.name})
			order(virtual.Command{Kind: virtual.CommandStart, Names: name})
			order(virtual.Command{Kind: virtual.CommandDrain, Names: s.root().name}) // This causes another placement.
			if at := s.placement(h)[name]; at != "" {
				t.Errorf("VMs left their hosts, or a drained host got one: %s is on %s", name, at)
			}
			order(virtual.Command{Kind: virtual.CommandUndrain, Names: h.name})
		})
	}
}

func TestDisposableVMWaitsForSlowHostAfterPowerFailure(t *testing.T) {
	s := withLocalDisks(t, 1, 0, 1)
	s.recordDisks()
	late := s.hosts[len(s.hosts)-1]
	s.keepsVMsInPlace(func() {
		s.restartWithout(late)
		s.Run(protocol.ReturnTime(s.FoundWait) / 2)
		late.powerOn()
	})
}

func TestVMKeepsItsDiskWithoutFounders(t *testing.T) {
	s := withLocalDisks(t, 1, testGrace, 1)
	s.recordDisks()
	founders := s.hosts[:2] // These are two of the three founders, and a minority of the group.
	name := s.vmOn(founders[0])
	each(founders, (*host).powerOff)
	if s.Run(6 * testGrace); s.placement(s.hosts[2])[name] != "" {
		t.Errorf("VMs left their hosts: %v", s.placement(s.hosts[2]))
	}
}

// TestEndOfWaitIsNotRemembered lets a VM's wait end while no other host has capacity. By the time that one has, the VM
// has a new reason to wait.
func TestEndOfWaitIsNotRemembered(t *testing.T) {
	const wait = 2 * testGrace
	for _, reason := range []string{"abandoned and stopped", "its host returns", "a longer wait", "no longer disposable"} {
		t.Run(reason, func(t *testing.T) {
			s := withLocalDisks(t, 1, testGrace, int(wait.Seconds()))
			s.recordDisks()
			via, h := s.hosts[0], s.hosts[len(s.hosts)-1]
			name, spec := fmt.Sprint("vc", len(s.hosts)), via.machines.Table().Clusters[0].Spec
			s.require("the last VM on the last host", s.placement(via)[name] == h.name)
			order := func(o virtual.Command) { s.vmChecker.SubmitCommand(via.machines, "vc", o); s.Run(time.Second) }
			spec.MaxPerHost = 1
			order(virtual.Command{Kind: virtual.CommandApply, Spec: new(spec)})
			h.powerOff()
			s.Run(wait + time.Second)
			order(virtual.Command{Kind: virtual.CommandDrain, Names: h.name})
			switch reason {
			case "abandoned and stopped":
				order(virtual.Command{Kind: virtual.CommandAbandon, Names: name})
				order(virtual.Command{Kind: virtual.CommandStop, Names: name})
				spec.Wait = 0
			case "its host returns":
				order(virtual.Command{Kind: virtual.CommandStop, Names: name})
				h.powerOn()
				s.agree(s.hosts, time.Minute)
			case "a longer wait":
				spec.Wait = 3600
			case "no longer disposable":
				spec.Wait = 0
			}
			spec.MaxPerHost = 0
			order(virtual.Command{Kind: virtual.CommandApply, Spec: &spec})
			order(virtual.Command{Kind: virtual.CommandStart, Names: name})
			s.Run(2 * wait)
			if at := s.placement(via)[name]; at != "" && at != h.name {
				t.Fatalf("%s runs on %s without its disk", name, at)
			}
		})
	}
}
