package vms

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// These tests check that a VM finds its process and its newest disk, wherever they are.

// cloneHost copies the files of db1's host to the other host, and then lets db1 write newer data.
func (s *site) cloneHost() (home *cluster.Node, isCurrent func() bool) {
	s.halt()
	home, other := s.homeAndOther()
	s.must(s.lab.Kill(other.Name))
	s.empty(dataDir(other))
	s.empty(other.StateDir())
	s.shell("cp -a %s/. %s", dataDir(home), dataDir(other))
	s.boot(other)
	s.awaitView()
	s.order("vc", "start", "db1")
	s.require("db1 runs", func() bool { return s.running("db1") != "" && len(s.retained().Disks) == 1 })
	s.shell("echo NEWER >>%s/vmd/db1.1/disk.qcow2", dataDir(home))
	return home, func() bool {
		m := s.db1()
		data, err := os.ReadFile(dataDir(s.hosts[slices.Index(s.names, m.Host)]) + "/vmd/db1.1/disk.qcow2")
		s.must(err)
		return bytes.Contains(data, []byte("NEWER"))
	}
}

func TestCloneNeverSuppliesAnOutdatedDisk(t *testing.T) {
	for name, step := range map[string]func(*site, *cluster.Node){
		"image": func(s *site, _ *cluster.Node) {
			s.halt()
			s.must(os.Rename(s.images+"/a.img", s.images+"/away"))
			s.loseKeptImages()
			s.order("vc", "start", "db1")
			time.Sleep(5 * time.Second)
			s.must(os.Rename(s.images+"/away", s.images+"/a.img"))
		},
		"rename": func(s *site, home *cluster.Node) {
			s.halt()
			s.must(s.lab.StopVMD(home.Name))
			s.order("shutdown", "--confirm", s.lab.Options().Lab)
			s.names = slices.Clone(s.names)
			s.names[slices.Index(s.hosts, home)] = "r1"
			s.editConfigs(func(n *cluster.Node, text string) string {
				if n == home {
					text = withKey(text, "node", "r1")
				}
				return withKey(withKey(text, "hosts", strings.Join(s.names, ",")), "nodes", s.name+","+strings.Join(s.names, ","))
			})
			s.must(s.lab.Restart(s.lab.Names()...))
			s.must(s.lab.WaitForAPI(s.Context(), s.lab.Names()...))
			s.awaitView()
			time.Sleep(3 * time.Second) // The renamed host's service starts a little later.
			s.must(s.lab.StartVMD(home.Name))
			time.Sleep(2 * time.Second)
			s.order("vc", "start", "db1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := startWithDB1(t, siteOptions{})
			home, isCurrent := s.cloneHost()
			step(s, home)
			s.require("db1 runs", func() bool { return s.db1().State == publish.MachineRuns })
			time.Sleep(2 * time.Second)
			if s.show(); !isCurrent() && !s.db1().LostData {
				t.Error("db1 runs with the clone's outdated copy, and shows no loss")
			}
		})
	}
}

func TestFormerDirSurvivesVolatileState(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	home, _ := s.homeAndOther()
	s.setDirs("new")
	s.restartServices()
	s.must(s.lab.Kill(home.Name))
	s.empty(home.StateDir())
	s.boot(home)
	s.awaitView()
	if !within(10, func() bool { return s.running("db1") == data }) {
		s.show()
		t.Errorf("the disk %s is neither used nor listed", s.pathOf(data))
	}
}

func TestNewDirWithoutStateNeverRunsTwice(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	home, _ := s.homeAndOther()
	s.must(os.Remove(home.StateDir() + "/vm-dirs.json")) // rollcall-vmd could not write it.
	s.setDirs("new")
	s.restartServices()
	time.Sleep(3 * time.Second)
	s.show()
	s.rollcall("--socket", home.Socket(), "leave")
	s.abandonHost(home)
	s.rollcall("--socket", home.Socket(), "join")
	s.awaitView()
	if !within(20, func() bool { return len(guestsBelow(s.root)) == 1 }) {
		_, _ = s.try("--socket", home.Socket(), "check")
		t.Errorf("db1 runs on two hosts with a valid view: %v", guestsBelow(s.root))
	}
}

func TestRunningVMOutranksLargerDiskInFormerDir(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	home, _ := s.homeAndOther()
	former := dataDir(home) + "/vmd"
	s.shell("head -c 1M /dev/zero >>%s/db1.1/disk.qcow2", former) // The guest has written data.
	s.setDirs("new")
	s.restartServices()
	s.halt()
	s.must(s.lab.StopVMD(home.Name))
	s.must(unix.Mount("tmpfs", former, "tmpfs", 0, "size=1M,mode=711")) // The former file system is not mounted.
	t.Cleanup(func() { _ = unix.Unmount(former, unix.MNT_DETACH) })
	s.must(s.lab.StartVMD(home.Name))
	s.order("vc", "start", "db1")
	s.decideAfter("is missing", "abandon")
	s.require("the loss shows", func() bool { return s.db1().LostData })
	s.must(s.lab.StopVMD(home.Name))
	s.must(unix.Unmount(former, unix.MNT_DETACH))
	s.must(s.lab.StartVMD(home.Name))
	time.Sleep(4 * time.Second)
	s.show()
	s.order("vc", "stop", "db1")
	if !within(10, func() bool { return s.running("db1") == "" }) {
		t.Error("rollcall-vmd has not adopted the running VM, and vc stop does not stop it")
	}
	s.order("vc", "start", "db1")
	s.rollcall("--socket", home.Socket(), "leave")
	s.abandonHost(home)
	s.rollcall("--socket", home.Socket(), "join")
	s.awaitView()
	if !within(15, func() bool { return len(guestsBelow(s.root)) == 1 }) {
		t.Errorf("db1 runs on two hosts with a valid view: %v", guestsBelow(s.root))
	}
}

func TestUndoneRemovalOfImageKeepsTheDisk(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	home, _ := s.homeAndOther()
	s.must(os.WriteFile(s.images+"/vmlinuz", append([]byte("\x7fELF"), make([]byte, 2048)...), 0o644))
	s.Log(s.apply("name = \"db\"\nimage = \"\"\nkernel = \"vmlinuz\"\ninitrd = \"a.img\"\n"))
	s.halt()
	s.Log(s.apply("name = \"db\"\nimage = \"a.img\"\nkernel = \"\"\ninitrd = \"\"\n"))
	s.order("vc", "create", "web", "--image", "a.img", "--memory", "32M", "--hosts", home.Name)
	s.order("vc", "start", "db1")
	if !within(15, func() bool { return s.running("db1") == data }) {
		s.show()
		t.Error("db1 was placed away from its disk, and reports it as missing")
	}
}

func TestFailedRestoreLeavesTheVMItsDisk(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	first := s.running("db1")
	home, _ := s.homeAndOther()
	current := s.failOver()
	name := s.retainedName(first)
	_ = os.WriteFile(dataDir(home)+"/filler", make([]byte, 48<<20), 0o600)
	if _, err := s.try("vc", "disks", "restore", name); err == nil {
		t.Fatal("the restore has succeeded in a full directory")
	}
	s.must(os.Remove(dataDir(home) + "/filler"))
	s.order("vc", "start", "db1")
	if !within(15, func() bool { return s.running("db1") == current }) {
		s.show()
		t.Error("after a failed restore, db1 reports its intact disk as missing")
	}
}

func TestDisksSurviveNewClusterName(t *testing.T) {
	for name, shared := range map[string]bool{"local": false, "shared": true} {
		t.Run(name, func(t *testing.T) {
			s := startWithDB1(t, siteOptions{shared: shared})
			data := s.running("db1")
			s.set("cluster", "renamed")
			s.restartServices()
			s.halt()
			for _, n := range s.hosts { // rollcall check advises this.
				_ = os.Remove(dataDir(n) + "/vmd/shared-storage")
			}
			s.order("vc", "start", "db1")
			if shared {
				s.require("db1 names its disk", func() bool { return strings.Contains(s.db1().Why, s.pathOf(data)) })
				s.shell("mv %s* %s/../renamed", s.pathOf(data), filepath.Dir(s.pathOf(data)))
			}
			s.require("db1 has its data", func() bool { return s.running("db1") == data })
		})
	}
}

func TestStoppedVMFollowsSwappedNames(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	s.halt()
	_, other := s.homeAndOther()
	s.renameHosts(s.names[1], s.names[0])
	time.Sleep(4 * time.Second)
	s.show()
	s.must(s.lab.Kill(other.Name)) // This host has never had a disk.
	time.Sleep(siteGrace + 2*time.Second)
	s.order("vc", "start", "db1")
	if !within(10, func() bool { return s.running("db1") == data }) {
		s.show()
		t.Error("db1 does not get its disk, although the host of that disk never failed")
	}
}

func TestVMWithoutDirectoryNeverRunsTwice(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	home, _ := s.homeAndOther()
	s.setDirs("new")
	s.restartServices()
	s.must(os.RemoveAll(filepath.Join(dataDir(home), "vmd")))
	s.restartVMD(home)
	time.Sleep(3 * time.Second)
	s.require("db1 keeps running", func() bool { return len(guestsBelow(s.root)) == 1 })
	s.rollcall("--socket", home.Socket(), "leave")
	s.abandonHost(home)
	s.rollcall("--socket", home.Socket(), "join")
	s.awaitView()
	if !within(20, func() bool { return len(guestsBelow(s.root)) == 1 }) {
		_, _ = s.try("--socket", home.Socket(), "check")
		t.Errorf("db1 runs on two hosts with a valid view: %v", guestsBelow(s.root))
	}
}
