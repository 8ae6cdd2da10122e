package sim

import (
	"fmt"
	"testing"
	"time"

	"rollcall/control"
	"rollcall/control/virtual"
)

// This file checks the rules for VMs whose local disks the table has recorded (V6).

// recordDisks makes each host report the local disks of its VMs.
func (s scenario) recordDisks() {
	s.t.Helper()
	table := s.hosts[0].machines.Table()
	for _, h := range s.hosts {
		for _, m := range table.Clusters[0].Machines {
			if c := &table.Clusters[0]; m.Host == h.name {
				report := &virtual.DiskReport{Identity: table.RecordOf(c, &m).Identity, Disk: virtual.Disk{Serial: 1}}
				s.vmChecker.Order(h.machines, c.Name, virtual.Order{Kind: virtual.OrderDisk, Names: c.MachineName(&m), Host: h.name, Disk: report})
			}
		}
	}
	s.expect("the disks are recorded", func() bool {
		runs := s.hosts[0].machines.Table().Records.Runs
		return len(runs) == 1 && runs[0].Disk.IsLocal()
	})
}

// restartWithout switches all hosts off, and all but one on again.
func (s scenario) restartWithout(late *host) {
	each(s.hosts, (*host).powerOff)
	each(s.except(late), (*host).powerOn)
	s.agree(s.except(late), time.Minute)
}

func TestVMWaitsForSlowHostAfterPowerFailure(t *testing.T) {
	inEachLayout(t, testGrace, func(_ *testing.T, s scenario) {
		s.recordDisks()
		late := s.hosts[len(s.hosts)-1]
		s.keepsVMsInPlace(func() {
			s.restartWithout(late)
			s.Run(3*s.FoundWait + 2*testGrace)
			root := s.root() // The next root must learn from the table that the host may be booting.
			root.powerOff()
			s.Run(testGrace / 2)
			root.powerOn()
			s.Run(3 * testGrace)
			late.powerOn()
		})
		late.powerOff()
		s.restartsAfter(testGrace, late)
	})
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

// waitsUntilMoved expects that a VM whose host is off starts elsewhere only at an operator's request.
func (s scenario) waitsUntilMoved(name string, wait time.Duration) {
	s.t.Helper()
	via := s.root()
	if s.Run(wait); s.placement(via)[name] != "" {
		s.t.Fatalf("%s runs on %s without its disk", name, s.placement(via)[name])
	}
	s.vmChecker.Order(via.machines, "vc", virtual.Order{Kind: virtual.OrderMove, Names: name})
	s.expect("the VM starts elsewhere", func() bool { return s.placement(via)[name] != "" })
}

func TestOnlyOperatorEndsWaitAfterPowerFailure(t *testing.T) {
	s := withLocalDisks(t, 1, testGrace)
	s.recordDisks()
	late := s.hosts[len(s.hosts)-1]
	name := s.vmOn(late)
	s.restartWithout(late)
	s.waitsUntilMoved(name, longWait)
}

func TestStartedVMWaitsForItsDisk(t *testing.T) {
	for _, grace := range []time.Duration{testGrace, 0} {
		s := withLocalDisks(t, 1, grace)
		s.recordDisks()
		via, h := s.hosts[0], s.hosts[len(s.hosts)-1]
		name := s.vmOn(h)
		s.vmChecker.Order(via.machines, "vc", virtual.Order{Kind: virtual.OrderStop, Names: name})
		s.expect("the VM is released", func() bool { return s.placement(via)[name] == "" })
		h.powerOff()
		s.Run(2 * testGrace)
		s.vmChecker.Order(via.machines, "vc", virtual.Order{Kind: virtual.OrderStart, Names: name})
		s.waitsUntilMoved(name, 3*testGrace)
	}
}

// TestVMThatItsHostDidNotRunKeepsItsDisk switches a host off after its rollcall-vmd has been stopped.
func TestVMThatItsHostDidNotRunKeepsItsDisk(t *testing.T) {
	s := withLocalDisks(t, 1, testGrace)
	s.recordDisks()
	h := s.hosts[len(s.hosts)-1]
	name := s.vmOn(h)
	s.vmChecker.Order(h.machines, "vc", virtual.Order{Kind: virtual.OrderAway, Host: h.name, Names: name, Version: h.machines.Table().Version})
	s.Run(time.Second)
	h.powerOff()
	s.waitsUntilMoved(name, 3*testGrace)
}

// reportDisk lets a host report on the disk of one VM, and waits a moment for the table.
func (s scenario) reportDisk(h *host, name string, report virtual.DiskReport) {
	table := h.machines.Table()
	report.Identity = table.RecordOf(table.Machine(name)).Identity
	s.vmChecker.Order(h.machines, "vc", virtual.Order{Kind: virtual.OrderDisk, Names: name, Host: h.name, Disk: &report})
	s.Run(time.Second)
}

// TestStartedVMKeepsItsDiskUntilItHasRun loses a host before and after it has acted on a start.
func TestStartedVMKeepsItsDiskUntilItHasRun(t *testing.T) {
	for _, hasRun := range []bool{false, true} {
		s := withLocalDisks(t, 1, testGrace)
		s.recordDisks()
		via, h := s.hosts[0], s.hosts[len(s.hosts)-1]
		name := s.vmOn(h)
		s.vmChecker.Order(via.machines, "vc", virtual.Order{Kind: virtual.OrderStop, Names: name})
		s.expect("the VM is released", func() bool { return s.placement(via)[name] == "" })
		s.vmChecker.Order(via.machines, "vc", virtual.Order{Kind: virtual.OrderStart, Names: name})
		s.expect("the VM is assigned", func() bool { return s.placement(h)[name] == h.name })
		s.reportDisk(h, name, virtual.DiskReport{Disk: virtual.Disk{Serial: 1, Revision: 1}, Ran: hasRun})
		h.powerOff()
		if hasRun {
			s.restartsAfter(testGrace, h)
		} else {
			s.waitsUntilMoved(name, 3*testGrace)
		}
	}
}

// TestVMWithUnusableDiskKeepsIt reboots a host on which a VM waits for its disk, as the repair of a mount may need.
func TestVMWithUnusableDiskKeepsIt(t *testing.T) {
	s := withLocalDisks(t, 1, testGrace)
	s.recordDisks()
	h := s.hosts[len(s.hosts)-1]
	name := s.vmOn(h)
	s.reportDisk(h, name, virtual.DiskReport{Unusable: true})
	h.powerOff()
	s.waitsUntilMoved(name, 3*testGrace)
}

func TestVMsWaitForHostsThatWereLostTogether(t *testing.T) {
	for name, lose := range map[string]func(s scenario) []*host{
		"a rack": func(s scenario) []*host {
			rack := s.hostsIn((s.root().group + 1) % 3)
			each(rack, (*host).powerOff)
			return rack
		},
		"one after another": func(s scenario) []*host {
			first, second := s.hostsIn(1)[2], s.hostsIn(2)[2]
			first.powerOff()
			s.Run(testGrace / 2)
			second.powerOff()
			return []*host{first, second}
		},
		"with the root": func(s scenario) []*host {
			lost := []*host{s.root(), s.hostsIn((s.root().group + 1) % 3)[2]}
			each(lost, (*host).powerOff)
			return lost
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := withLocalDisks(t, 3, testGrace)
			s.recordDisks()
			s.keepsVMsInPlace(func() {
				lost := lose(s)
				s.Run(3 * testGrace)
				lost[0].powerOn()
				s.Run(control.ReturnTime(s.FoundWait) + 3*testGrace)
				s.root().command(control.OrderResign, 0) // The next root must learn of the wait from the table.
				s.Run(3 * testGrace)
				each(lost[1:], (*host).powerOn)
			})
		})
	}
}

// TestVMWaitsForLateHostAfterStall brings one port back long after the others. That host alone leaves the view, except
// where the only head node removes all groups during a long stall.
func TestVMWaitsForLateHostAfterStall(t *testing.T) {
	layouts := map[string]Options{"one group": defaults(11), "one head": withServiceNodes(1, 1, 3, 3), "three heads": withServiceNodes(3, 3, 3)}
	for name, o := range layouts {
		for _, stall := range []time.Duration{2 * time.Second, 15 * time.Second} {
			t.Run(fmt.Sprint(name, " for ", stall), func(t *testing.T) {
				o := defaultTiming(o)
				o.Virtual, o.LocalDisks, o.Grace = true, true, testGrace
				s := boot(t, o)
				s.agree(s.hosts, RecoveryTime)
				s.vmChecker.Create(s.hosts[0].machines, "vc", len(s.hosts), "")
				s.awaitVMs(len(s.hosts), s.hosts...)
				s.recordDisks()
				late := s.hosts[len(s.hosts)-1]
				s.keepsVMsInPlace(func() {
					each(s.hosts, func(h *host) { s.isolate(h.id, true) })
					s.Run(stall)
					s.net.heal()
					s.isolate(late.id, true)
					s.Run(s.FoundWait + 2*testGrace)
				})
				s.cutOff(late) // The stall is long past, so the host now fails alone.
				s.restartsAfter(testGrace, late)
			})
		}
	}
}

func TestHostThatIsLongGoneDelaysNoFailover(t *testing.T) {
	s := withLocalDisks(t, 3, testGrace)
	s.recordDisks()
	first, second := s.hostsIn(1)[2], s.hostsIn(2)[2]
	s.cutOff(first)
	s.restartsAfter(testGrace, first)
	s.Run(control.ReturnTime(s.FoundWait))
	s.cutOff(first, second)
	s.restartsAfter(testGrace, first, second)
}

func TestVMWaitsForItsUnavailableHost(t *testing.T) {
	inEachLayout(t, testGrace, func(t *testing.T, s scenario) {
		s.recordDisks()
		h := s.bystander()
		name := s.vmOn(h)
		order := func(o virtual.Order) { s.vmChecker.Order(h.machines, "vc", o); s.Run(2 * testGrace) }
		s.keepsVMsInPlace(func() {
			order(virtual.Order{Kind: virtual.OrderAway, Host: h.name, Names: name, Version: h.machines.Table().Version})
			order(virtual.Order{Kind: virtual.OrderBack, Host: h.name})
			order(virtual.Order{Kind: virtual.OrderStop, Names: name})
			order(virtual.Order{Kind: virtual.OrderDrain, Names: h.name})
			order(virtual.Order{Kind: virtual.OrderStart, Names: name})
			order(virtual.Order{Kind: virtual.OrderDrain, Names: s.root().name}) // This causes another placement.
			if at := s.placement(h)[name]; at != "" {
				t.Errorf("VMs lost their disks, or a drained host got one: %s is on %s", name, at)
			}
			order(virtual.Order{Kind: virtual.OrderUndrain, Names: h.name})
		})
	})
}

func TestVMWaitsForSlowHostWithoutGracePeriod(t *testing.T) {
	s := withLocalDisks(t, 1, 0)
	s.recordDisks()
	late := s.hosts[len(s.hosts)-1]
	s.keepsVMsInPlace(func() {
		s.restartWithout(late)
		s.Run(3*s.FoundWait + 2*testGrace)
		late.powerOn()
	})
}

func TestVMKeepsItsDiskWithoutFounders(t *testing.T) {
	s := withLocalDisks(t, 1, testGrace)
	s.recordDisks()
	founders := s.hosts[:2] // These are two of the three founders, and a minority of the group.
	first, second := founders[1], founders[0]
	name := s.vmOn(second)
	first.powerOff()
	s.Run(2 * control.ReturnTime(s.FoundWait)) // The hosts must not be lost together.
	second.powerOff()
	if s.Run(3 * testGrace); s.placement(s.hosts[2])[name] != "" {
		t.Errorf("VMs lost their disks: %v", s.placement(s.hosts[2]))
	}
}

// TestEndOfWaitIsNotRemembered lets a VM's wait end while no other host has capacity. By the time that one has, the VM
// has a new reason to wait.
func TestEndOfWaitIsNotRemembered(t *testing.T) {
	const wait = 2 * testGrace
	for _, reason := range []string{"moved and stopped", "its host returns", "its host reboots", "a longer wait"} {
		t.Run(reason, func(t *testing.T) {
			s := withLocalDisks(t, 1, testGrace)
			s.recordDisks()
			via, h := s.hosts[0], s.hosts[len(s.hosts)-1]
			name, spec := fmt.Sprint("vc", len(s.hosts)), via.machines.Table().Clusters[0].Spec
			s.require("the last VM on the last host", s.placement(via)[name] == h.name)
			order := func(o virtual.Order) { s.vmChecker.Order(via.machines, "vc", o); s.Run(time.Second) }
			spec.Wait, spec.MaxPerHost = int(wait.Seconds()), 1
			order(virtual.Order{Kind: virtual.OrderApply, Spec: new(spec)})
			h.powerOff()
			s.Run(wait + time.Second)
			order(virtual.Order{Kind: virtual.OrderDrain, Names: h.name})
			switch reason {
			case "moved and stopped":
				order(virtual.Order{Kind: virtual.OrderMove, Names: name})
				order(virtual.Order{Kind: virtual.OrderStop, Names: name})
			case "a longer wait":
				spec.Wait = 3600
			case "its host reboots": // After the next start, the VM first waits for the drained host.
				order(virtual.Order{Kind: virtual.OrderStop, Names: name})
				fallthrough
			default:
				h.powerOn()
				s.agree(s.hosts, time.Minute)
			}
			spec.MaxPerHost = 0
			order(virtual.Order{Kind: virtual.OrderApply, Spec: &spec})
			order(virtual.Order{Kind: virtual.OrderStart, Names: name})
			if reason == "its host reboots" {
				s.Run(wait)
				h.powerOff()
				s.Run(2 * wait)
			}
			if at := s.placement(via)[name]; at != "" && at != h.name {
				t.Fatalf("%s runs on %s without its disk", name, at)
			}
		})
	}
}
