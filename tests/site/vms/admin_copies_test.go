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
	if s.shared || s.hasOldNodes {
		return
	}
	s.reinstall(func(clone *cluster.Node) {
		original := s.hosts[s.otherThan(slices.Index(s.hosts, clone))]
		s.must(s.lab.StopVMD(original.Name))
		// In a lab, the process IDs and the paths of the original would be valid on the clone too.
		s.shell("cp -a %s/. %s; cd %[2]s; rm -f */*/process; find . -name vm-dirs.json -exec sed -i 's|%[1]s|%[2]s|g' {} +",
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

// putOutdatedCopyBack replaces a VM's disk with a backup, with which the VM must not start.
func (s *site) putOutdatedCopyBack() {
	name, _ := s.stopAny()
	path, backup, newest := s.pathOf(s.vms[name].marker), s.TempDir(), s.TempDir()
	if isInPlace := s.shared || filepath.Base(path) == "disk.qcow2"; s.hasOldNodes || !isInPlace {
		return
	}
	s.shell("cp -a %s%s %s", path, pickFrom(s, "", "*"), backup) // The backup may lack the label.
	s.remark(filepath.Join(backup, filepath.Base(path)))
	s.start(name)
	s.settle()
	observeWait()
	s.stop(name)
	s.settle()
	s.shell("mv %s* %s; cp -a %s/* %s", path, newest, backup, filepath.Dir(path))
	s.start(name)
	s.awaitWaiting(name, "run rollcall vc move to start with this one")
	s.stop(name)
	s.poll(name+" is released", func() string { return s.describe()[name].Host })
	s.shell("cp -a %s/* %s", newest, filepath.Dir(path))
	s.start(name)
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

// removeImages tries a restore, a start and a move while no image exists. None of them may cost a disk.
func (s *site) removeImages() {
	name, _ := s.stopAny()
	if s.hasOldNodes || s.fates[s.vms[name].marker] == destroyed {
		return
	}
	away := s.images + ".away"
	s.must(os.Rename(s.images, away))
	s.must(os.Mkdir(s.images, 0o755))
	if d, marker := s.anyRetained(); d != nil {
		s.restore(d, marker, true)
	}
	s.start(name)
	s.awaitWaiting(name, "is missing")
	observeWait()
	s.order("vc", "move", name)
	observeWait()
	s.shell("mv -T %s %s", away, s.images) // Both images return simultaneously.
}

// restoreIntoFullDirectory tries a restore that may fail halfway, and then starts the VM.
func (s *site) restoreIntoFullDirectory() {
	d, marker := s.anyRetained()
	if d == nil || d.Shared {
		return
	}
	filler := s.fill(s.hosts[slices.Index(s.names, d.Host)])
	name := s.restore(d, marker, true)
	if s.must(os.Remove(filler)); name != "" {
		s.start(name)
	}
}
