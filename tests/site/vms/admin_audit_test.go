package vms

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

// expectedVM is what the administrator believes about a VM.
type expectedVM struct {
	marker    string // marker identifies the VM's data. It is empty until the VM has run.
	address   string
	serial    uint32 // serial is the recorded number of the disk with that marker.
	stopped   bool
	mayLose   bool // mayLose is set if the present step allows a start from the image.
	abandoned bool // abandoned is set if the administrator has given the disk up in the present step.
}

// fate is what may have become of the data with a marker.
type fate int

const (
	mustExist fate = iota // The data must be in its VM, or be listed as retained.
	mayExpire             // As mustExist, unless the site has set retain_disks.
	deleted               // rollcall vc disks delete has named its disk.
	destroyed             // The administrator has destroyed its file system.
)

// do performs a step, waits until the VMs have settled, and audits them.
func (s *site) do(name string, step func()) {
	s.Helper()
	s.Logf("%s: %s", time.Now().Format(time.TimeOnly), name)
	step()
	s.settle()
}

// settleTimeout limits the wait for the VMs after a step.
const settleTimeout = 90 * time.Second

// secondCopyTimeout is how long a host that has returned may take to stop its copy of a VM.
const secondCopyTimeout = 15 * time.Second

// settle waits until the VMs and the disks are as expected. It fails immediately if data is lost.
func (s *site) settle() {
	s.Helper()
	s.stepEnded = time.Now()
	for deadline := time.Now().Add(settleTimeout); ; time.Sleep(300 * time.Millisecond) {
		s.auditGuests()
		problem := s.auditVMs()
		if problem == "" {
			problem = s.auditDisks()
		}
		if problem == "" {
			break
		}
		if time.Now().After(deadline) {
			s.Fatalf("after %v: %s", settleTimeout, problem)
		}
	}
	for _, vm := range s.vms {
		vm.mayLose, vm.abandoned = false, false
	}
	s.auditGuests()
	s.healthy = guestsBelow(s.root)
}

// auditGuests fails if a guest has ended although its host was running and no command named it (V8).
func (s *site) auditGuests() {
	s.Helper()
	if !s.keepsGuests {
		return
	}
	running := guestsBelow(s.root)
	for _, g := range s.healthy {
		if !slices.ContainsFunc(running, func(now guestProcess) bool { return now.pid == g.pid }) {
			s.Fatalf("GUEST RESTARTED: %+v has ended, and these run: %+v\n%+v", g, running, s.describe()[g.name])
		}
	}
}

// letGuestEnd allows the guest of the named VM to end.
func (s *site) letGuestEnd(name string) {
	s.healthy = slices.DeleteFunc(s.healthy, func(g guestProcess) bool { return g.name == name })
}

// letGuestsEnd allows the guests of a host to end.
func (s *site) letGuestsEnd(n *cluster.Node) {
	s.healthy = slices.DeleteFunc(s.healthy, func(g guestProcess) bool { return strings.HasPrefix(g.dir, n.Dir+"/") })
}

// letDisposableVMsLeave allows the VMs with a wait_for_host to start without the local disks that they have on a host.
func (s *site) letDisposableVMsLeave(n *cluster.Node) {
	files := filesByMarker(dataDir(n))
	for name, vm := range s.vms {
		if s.disposable[clusterOf(name)] && vm.marker != "" && files[vm.marker] != "" {
			vm.mayLose = true
			s.letGuestEnd(name)
		}
	}
}

// client returns a client for the first node. The audits poll, and a command for each poll would cost most of a run's
// CPU time.
func (s *site) client() *publish.Client { return s.lab.Nodes()[0].Client().Patient(waitTimeout) }

// describe returns the cluster's description of its VMs, by name.
func (s *site) describe() map[string]publish.VirtualMachine {
	s.Helper()
	d, err := s.client().Virtual(labtest.Within(s.T, waitTimeout))
	s.must(err)
	vms := map[string]publish.VirtualMachine{}
	for _, c := range d.Clusters {
		for _, m := range c.Machines {
			vms[m.Name] = m
		}
	}
	return vms
}

func (s *site) retained() *publish.DisksDocument {
	s.Helper()
	d, err := s.client().RetainedDisks(labtest.Within(s.T, waitTimeout))
	s.must(err)
	return d
}

// unknownDiskOf returns a disk that the cluster lists as unknown under the name of a VM, or nil if there is none.
func (s *site) unknownDiskOf(name string) *publish.RetainedDisk {
	for _, d := range s.retained().Disks {
		if d.Machine == name && d.Reason == publish.RetainedUnknown {
			return &d
		}
	}
	return nil
}

// auditVMs returns a difference between the expected and the real VMs that may still disappear, or "" if there is none.
func (s *site) auditVMs() (problem string) {
	s.Helper()
	described, copies := s.describe(), map[string][]string{}
	for _, g := range guestsBelow(s.root) {
		copies[g.name] = append(copies[g.name], g.marker)
	}
	for name, markers := range copies {
		if len(markers) > 1 && time.Since(s.stepEnded) > secondCopyTimeout {
			s.Fatalf("SECOND COPY: %s runs with %v", name, markers)
		}
		if vm := s.vms[name]; len(markers) > 1 || vm == nil || vm.stopped {
			return fmt.Sprintf("%s runs %d times, and is expected as %+v", name, len(markers), vm)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.vms)) {
		vm, m := s.vms[name], described[name]
		switch {
		case m.Name == "":
			s.auditDisks()
			problem = name + " has disappeared"
		case vm.stopped:
			if m.Host != "" {
				problem = name + " has not been released"
			}
		case m.State == publish.MachineWaits && s.fates[vm.marker] == destroyed && s.explainsMissingDisk(&m):
			problem = name + " still waits for a disk that was destroyed: " + s.abandon(name)
		case m.State == publish.MachineWaits && vm.marker == "" && strings.Contains(m.Why, "unknown disk") && s.unknownDiskOf(name) != nil:
			problem = name + " still waits because of an unknown disk: " + s.abandon(name)
		case m.State != publish.MachineRuns || len(copies[name]) == 0 || copies[name][0] == "":
			problem = fmt.Sprintf("%s does not run: %+v", name, m)
		default:
			if p := s.auditRunning(vm, &m, copies[name][0]); p != "" {
				problem = p
			}
		}
	}
	return problem
}

// abandon gives the disk of a waiting VM up, unless the present step has done so. It returns the command's output if
// the command is refused, for example because the VM has started meanwhile.
func (s *site) abandon(name string) (refusal string) {
	vm := s.vms[name]
	if vm.abandoned {
		return ""
	}
	if out, err := s.try("vc", "disks", "abandon", name); err != nil {
		return out
	}
	vm.mayLose, vm.abandoned = true, true
	s.letGuestEnd(name)
	return ""
}

// explainsMissingDisk reports whether a waiting VM says that its disk is missing. If the disk's host has been renamed,
// no host can confirm that, so the VM must name the former host and the remedy.
func (s *site) explainsMissingDisk(m *publish.VirtualMachine) bool {
	if m.Host == "" && m.Disk != "" && !slices.Contains(s.names, m.Disk) {
		return strings.Contains(m.Why, "for "+m.Disk) && strings.Contains(m.Why, "rollcall vc disks abandon")
	}
	return strings.Contains(m.Why, "is missing")
}

// auditRunning checks a VM that runs with the given marker, and adopts a new marker if the VM may have one.
func (s *site) auditRunning(vm *expectedVM, m *publish.VirtualMachine, marker string) (problem string) {
	s.Helper()
	_, known := s.fates[marker]
	address, _, _ := strings.Cut(m.Address, "/")
	hasNothingToLose := s.disposable[clusterOf(m.Name)] && s.fates[vm.marker] == destroyed
	switch {
	case vm.address != "" && vm.address != address:
		s.Fatalf("ADDRESS CHANGED: %s had %s, and has %s", m.Name, vm.address, address)
	case marker == vm.marker:
		if m.NewestDisk != nil {
			vm.serial = m.NewestDisk.Serial
		}
		return ""
	case known:
		s.Fatalf("WRONG DATA: %s runs with %s instead of %q", m.Name, marker, vm.marker)
	case vm.marker != "" && !vm.mayLose && !hasNothingToLose:
		s.Fatalf("DATA LOST: %s has started from its image: %+v", m.Name, m)
	case s.hasOldNodes:
	case vm.marker == "" && !vm.mayLose && s.unknownDiskOf(m.Name) != nil:
		s.Fatalf("EMPTY NAMESAKE: %s has started from its image, although an unknown disk has its name", m.Name)
	case m.NewestDisk == nil || m.NewestDisk.Serial <= vm.serial:
		return "the disk of " + m.Name + " is not recorded"
	case vm.marker != "" && !m.LostData:
		return m.Name + " does not show that it has lost its data"
	case vm.marker != "":
		s.expectWarningAndDismiss(m)
	}
	if s.letExpire(vm.marker); m.NewestDisk != nil {
		vm.serial = m.NewestDisk.Serial
	}
	vm.marker, vm.address, s.fates[marker], s.owners[marker] = marker, address, mustExist, vm
	return ""
}

// expectWarningAndDismiss checks every place that must show the loss of a VM's data.
func (s *site) expectWarningAndDismiss(m *publish.VirtualMachine) {
	s.Helper()
	node := s.hosts[slices.Index(s.names, m.Host)]
	s.poll("the loss of data shows everywhere", func() string {
		check, _ := s.run(labtest.Command("rollcall"), "--socket", node.Socket(), "check")
		events := s.rollcall("--socket", node.Socket(), "events")
		isListed := slices.Contains(s.retained().LostData, m.Name)
		if isListed && strings.Contains(check, "without their data") && strings.Contains(events, "machine_lost_data") {
			return ""
		}
		return check + events
	})
	s.rollcall("vc", "disks", "dismiss", m.Name)
}

func (s *site) letExpire(marker string) {
	if f, known := s.fates[marker]; known && f == mustExist {
		s.fates[marker] = mayExpire
	}
}

// filesByMarker returns the disk files below dir.
func filesByMarker(dir string) map[string]string {
	files := map[string]string{}
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // Files come and go meanwhile.
		if strings.HasSuffix(path, ".qcow2") {
			files[markerIn(path)] = path
		}
		return nil
	})
	return files
}

// auditDisks is like auditVMs, for all data that has ever existed.
func (s *site) auditDisks() (problem string) {
	s.Helper()
	files, accounted := filesByMarker(s.root), map[string]bool{}
	for _, d := range s.retained().Disks {
		accounted[markerIn(d.Path)] = true
	}
	for _, vm := range s.vms {
		accounted[vm.marker] = true
	}
	for marker, f := range s.fates {
		switch path := files[marker]; {
		case f == destroyed, path == "" && (f == deleted || f == mayExpire && s.expires):
		case f == deleted:
			problem = path + " has not been deleted"
		case path == "" && s.isGone(marker):
			s.Fatalf("DISK DESTROYED: no file contains %s any more", marker)
		case !accounted[marker]:
			problem = fmt.Sprintf("UNLISTED: %s is neither in a VM nor listed as retained", path)
		default:
			problem = cmp.Or(s.auditImage(marker, path), problem)
		}
	}
	return problem
}

// auditImage checks that the disk at path can still be read, which requires the image from which it was created.
func (s *site) auditImage(marker, path string) (problem string) {
	s.Helper()
	version, err := imageVersionOf(path)
	if err != nil {
		return fmt.Sprintf("IMAGE LOST: the disk %q with %s cannot be read: %v", path, marker, err)
	}
	if first, isKnown := s.versions[marker]; isKnown && version != first {
		s.Fatalf("IMAGE LOST: %s was created from version %s of its image, and now has version %s", path, first, version)
	}
	s.versions[marker] = version
	return ""
}

// isGone searches for a marker several times, because a search misses a file that is being renamed.
func (s *site) isGone(marker string) bool {
	for range 3 {
		if time.Sleep(100 * time.Millisecond); filesByMarker(s.root)[marker] != "" {
			return false
		}
	}
	return true
}
