package vms

import (
	"os"
	"slices"
	"strings"
	"testing"

	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// These tests need release 0.6, which creates disks without labels.

func TestRelease06RestoreSurvivesUpgrade(t *testing.T) {
	must.Suite(t, "vms-debian13")
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	home, _ := s.homeAndOther()
	s.install(*previous, home)
	s.failOver()
	_, _ = s.try("vc", "disks", "restore", s.retainedName(data))
	s.require("db1 has its data", func() bool { return s.running("db1") == data })
	s.install(labtest.Dir(), home)
	s.retainFor("3s")
	s.require("the upgraded host reports db1", func() bool { return s.db1().State == publish.MachineRuns })
	s.show()
	s.halt()
	s.order("vc", "start", "db1")
	if !within(10, func() bool { return s.running("db1") == data }) {
		s.show()
		t.Errorf("db1 refuses the disk with which it ran last; deleted: %v", within(15, func() bool { return s.pathOf(data) == "" }))
	}
}

func TestRelease06IgnoresRetainedSharedDisks(t *testing.T) {
	must.Suite(t, "vms-debian13")
	s := startWithDB1(t, siteOptions{shared: true})
	data := s.running("db1")
	s.must(s.lab.Kill(s.lab.Names()...))
	for _, n := range s.lab.Nodes() {
		s.empty(n.StateDir())
		s.shell("rm -f %s/vmd/db1.*/description", dataDir(n)) // The disk of a VM that can be recovered stays in its place.
	}
	s.boot(s.lab.Nodes()...)
	s.awaitView()
	s.order("vc", "create", "test", "--image", "a.img", "--memory", "32M")
	s.require("test1 runs", func() bool { return s.running("test1") != "" })
	s.order("vc", "delete", "test")
	s.require("the disk is in the directory retained", func() bool { return strings.Contains(s.pathOf(data), "/retained/") })
	s.install(*previous, s.hosts[0])
	if within(30, func() bool { return s.pathOf(data) == "" }) {
		t.Error("a host of 0.6 has deleted a retained disk on shared storage")
	}
}

func TestRelease06LossShowsAfterUpgrade(t *testing.T) {
	must.Suite(t, "vms-debian13")
	s := startWithDB1(t, siteOptions{})
	_, other := s.homeAndOther()
	s.install(*previous, other)
	s.failOver()
	s.install(labtest.Dir(), other)
	if !within(10, func() bool { return s.db1().LostData }) {
		s.show()
		t.Error("db1 has left its recorded disk behind, and never shows that")
	}
}

func TestRelease06DiskInheritsNoLabel(t *testing.T) {
	must.Suite(t, "vms-debian13")
	s := startWithDB1(t, siteOptions{})
	s.install(*previous, s.lab.Nodes()...)
	s.apply("name = \"db\"\nimage = \"b.img\"\n")
	s.failOver()
	data := s.failOver()
	s.must(os.Remove(s.images + "/a.img")) // No VM uses it now.
	s.install(labtest.Dir(), s.lab.Nodes()...)
	s.halt()
	s.order("vc", "start", "db1")
	if !within(10, func() bool { return s.running("db1") == data }) {
		s.show()
		t.Error("db1 waits for an image that its disk does not use")
	}
}

// TestRelease06RestoreOfStoppedVMWaits stops the VM before its host is upgraded, so the cluster never learns that
// the VM has run with the restored disk (V5).
func TestRelease06RestoreOfStoppedVMWaits(t *testing.T) {
	must.Suite(t, "vms-debian13")
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	home, _ := s.homeAndOther()
	s.install(*previous, home)
	s.failOver()
	_, _ = s.try("vc", "disks", "restore", s.retainedName(data))
	s.require("db1 has its data", func() bool { return s.running("db1") == data })
	s.halt()
	s.install(labtest.Dir(), home)
	s.retainFor("3s")
	if within(10, func() bool { return s.pathOf(data) == "" }) {
		s.show()
		t.Fatal("the disk with which db1 ran last has expired")
	}
	s.order("vc", "start", "db1")
	s.decideAfter("is older than", "accept")
	s.require("db1 has its data again", func() bool { return s.running("db1") == data })
	s.show()
}

// TestRelease06DiskSurvivesUpgradeWithReboot lets a VM fail over to a host of an older release, which gives it a disk
// without a label. After that host's upgrade with a reboot, the VM must wait, and then continue with that disk.
func TestRelease06DiskSurvivesUpgradeWithReboot(t *testing.T) {
	must.Suite(t, "vms-debian13")
	s := startSite(t, siteOptions{expires: true})
	s.do("create", func() { s.create("db", 1) })
	at := slices.Index(s.names, s.describe()["db1"].Host)
	first, second := s.hosts[at], s.hosts[1-at]
	rebootWith := func(dir string) {
		s.order("expect", "outage", second.Name, "--for", "1h", "--reason", "install")
		s.must(s.lab.Kill(second.Name))
		second.SetBinary(dir + "/rollcalld")
		s.boot(second)
		s.awaitView()
		s.order("expect", "clear", "--outage", second.Name)
	}
	rebootWith(*previous)
	s.do("fail over", func() {
		s.hasOldNodes, s.vms["db1"].mayLose = true, true
		s.must(s.lab.Kill(first.Name))
		s.abandonHost(first)
		s.boot(first)
		s.awaitView()
	})
	rebootWith(labtest.Dir())
	s.awaitCluster("db1 waits", "db", func(c *publish.VirtualCluster) bool { return strings.Contains(c.Machines[0].Why, "has no label") })
	s.do("accept the disk", func() { s.order("vc", "disks", "accept", "db1") })
}
