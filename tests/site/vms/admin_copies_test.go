package vms

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// These steps copy disks, or make restores and moves fail. A copy gets a marker of its own, as if the guest had since
// written to the original, so the audit notices a VM that runs with the copy.

// remark gives the disk at path a new marker, and returns the old and the new one.
func (s *site) remark(path string) (old, marker string) {
	data, err := os.ReadFile(path)
	s.must(err)
	for old = markerIn(path); len(marker) < len(old); {
		marker += string('A' + s.random.Int32N(16))
	}
	s.must(os.WriteFile(path, bytes.ReplaceAll(data, []byte("MARK"+old), []byte("MARK"+marker)), 0o600))
	return old, marker
}

// cloneAny reinstalls a host with a copy of another one, whose VMs may be running.
func (s *site) cloneAny() {
	if s.shared {
		return
	}
	s.reinstall(func(clone *cluster.Node) {
		original := s.hosts[s.otherThan(slices.Index(s.hosts, clone))]
		s.must(s.lab.StopVMD(original.Name))
		// In a lab, the process IDs and the paths of the original would be valid on the clone too.
		s.shell("cp -a %s/. %s; cd %[2]s; rm -f */*/process; "+
			"find . '(' -name '*.json' -o -name '*.qcow2' ')' -exec sed -i 's|%[1]s|%[2]s|g' {} +",
			dataDir(original), dataDir(clone))
		s.must(s.lab.StartVMD(original.Name))
		s.must(filepath.WalkDir(dataDir(clone), func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".qcow2") && markerIn(path) != "" {
				old, marker := s.remark(path)
				s.fates[marker], s.owners[marker] = mayExpire, s.owners[old]
			}
			return err
		}))
	})
	s.settle()
	observeWait()
	pickFrom(s, func() {}, s.renameAny, s.removeImages, s.reinstallHost)()
}

// putOutdatedCopyBack replaces a VM's disk with a backup, with which the VM must not start by itself. The administrator
// then either accepts the backup, or puts the newest disk back.
func (s *site) putOutdatedCopyBack() {
	name, _ := s.stopAny()
	path, backup, newest := s.pathOf(s.vms[name].marker), s.TempDir(), s.TempDir()
	if isInPlace := s.shared || filepath.Base(path) == "disk.qcow2"; !isInPlace {
		return
	}
	s.shell("cp -a %s%s %s", path, pickFrom(s, "", "*"), backup) // The backup may lack the label.
	_, older := s.remark(filepath.Join(backup, filepath.Base(path)))
	s.start(name)
	s.settle()
	observeWait()
	s.stop(name)
	s.settle()
	s.shell("mv %s* %s; cp -a %s/* %s", path, newest, backup, filepath.Dir(path))
	s.start(name)
	s.awaitWaiting(name, "rollcall vc disks accept")
	_, _ = s.try("vc", "move", name) // This must neither accept the backup nor give it up.
	if observeWait(); s.random.IntN(2) == 0 {
		s.accept(name, older)
		return
	}
	s.awaitWaiting(name, "rollcall vc disks accept")
	s.stop(name)
	s.poll(name+" is released", func() string { return s.describe()[name].Host })
	s.shell("cp -a %s/* %s", newest, filepath.Dir(path))
	s.start(name)
}

// accept starts a VM with the backup in its place, which has the given marker.
func (s *site) accept(name, marker string) {
	vm := s.vms[name]
	s.order("vc", "disks", "accept", name)
	s.fates[vm.marker] = destroyed // The administrator has moved the newest disk out of the site.
	s.fates[marker], s.owners[marker], s.versions[marker] = mustExist, vm, s.versions[vm.marker]
	vm.marker = marker
	s.settle()
	s.poll(name+" shows that its disk may be outdated", func() string { return onlyIf(!s.describe()[name].LostData, "it does not") })
	s.order("vc", "disks", "dismiss", name)
}

// awaitWaiting waits until a VM that must not run gives a reason that contains why.
func (s *site) awaitWaiting(name, why string) {
	s.poll(name+" waits", func() string {
		m := s.describe()[name]
		if m.State == publish.MachineRuns {
			s.Fatalf("WRONG DATA: %s runs, and should wait with %q", name, why)
		}
		if strings.Contains(m.Why, why) {
			return ""
		}
		return name + " " + string(m.State) + ": " + m.Why
	})
}

// removeImages restores a disk and starts a VM while the image directory is empty. It then installs new images.
func (s *site) removeImages() {
	name, _ := s.stopAny()
	if s.fates[s.vms[name].marker] == destroyed { // The VM needs an image for its new disk.
		return
	}
	s.empty(s.images)
	s.restoreDisk()
	s.start(name)
	s.settle()
	s.writeImages(false)
}

// restoreIntoFullDirectory tries a restore that may fail halfway, and then starts the VM.
func (s *site) restoreIntoFullDirectory() {
	d, marker := s.anyRetained()
	if d == nil || d.Shared {
		return
	}
	filler := s.fill(s.hosts[slices.Index(s.names, d.Host)])
	name := s.restore(d, marker, true)
	s.must(os.Remove(filler))
	s.start(name)
}
