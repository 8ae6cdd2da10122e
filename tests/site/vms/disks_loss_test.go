package vms

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
)

// These tests check that a VM waits for its data, or else shows the loss (V6).

func TestVMKeepsItsDiskWithoutFounders(t *testing.T) {
	s := startWithDB1(t, siteOptions{}, asDisposable...)
	home, other := s.homeAndOther()
	s.set("founders", home.Name)
	s.restartServices()
	s.require("the host is the founder", func() bool {
		return slices.ContainsFunc(strings.Split(s.rollcall("status"), "\n"), func(l string) bool {
			return strings.HasPrefix(l, "founders") && strings.Contains(l, home.Name) && !strings.Contains(l, s.name)
		})
	})
	before := s.running("db1")
	s.must(s.lab.Kill(home.Name))
	if within(20, func() bool { return s.running("db1") != "" }) {
		s.show()
		t.Error("db1 has given up its disk, although no founder can record that")
	}
	s.must(s.lab.Kill(s.name, other.Name))
	s.boot(s.lab.Nodes()...)
	s.require("db1 has its data", func() bool { return s.running("db1") == before })
}

func TestSecondLossDoesNotHideTheFirst(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	blank := s.failOver()
	s.retainedName(data)
	s.failOver()
	s.require("the loss shows", func() bool { return s.db1().LostData })
	_, _ = s.try("vc", "disks", "delete", s.retainedName(blank))
	time.Sleep(time.Second)
	if s.show(); !s.db1().LostData {
		t.Error("deleting the blank interim disk has ended the warning, although db1 still lacks its data")
	}
}

func TestOlderTableNeverRollsDataBackQuietly(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	first, copies := s.running("db1"), t.TempDir()
	for _, n := range s.lab.Nodes() {
		s.must(copyFiles(n.StateDir(), filepath.Join(copies, n.Name)))
	}
	second := s.failOver()
	s.retainedName(first)
	s.order("vc", "disks", "dismiss", "db1")
	s.must(s.lab.Kill(s.lab.Names()...))
	for _, n := range s.lab.Nodes() {
		s.empty(n.StateDir())
		s.must(copyFiles(filepath.Join(copies, n.Name), n.StateDir()))
	}
	s.boot(s.lab.Nodes()...)
	s.awaitView()
	s.require("db1 has its newest disk", func() bool { return s.running("db1") == second && s.db1().LostData })
}

func TestPowerFailureWaitsWithoutGracePeriod(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	s.set("grace_period", "0s")
	s.restartServices()
	_, other := s.homeAndOther()
	s.must(s.lab.Kill(s.lab.Names()...))
	s.boot(s.lab.Nodes()[0], other)
	s.rollcall("wait", s.name, "alive")
	if within(15, func() bool { return s.running("db1") != "" }) {
		s.show()
		t.Error("db1 did not wait for its host")
	}
}

func TestLocalDiskAfterStorageIsShared(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	s.must(os.Mkdir(s.root+"/shared", 0o755))
	s.editConfigs(func(_ *cluster.Node, text string) string { return text + fmt.Sprintf("disks = %q\n", s.root+"/shared") })
	s.restartServices()
	time.Sleep(16 * time.Second)
	blank := s.failOver()
	s.require("the loss shows", func() bool { return s.db1().LostData })
	_, _ = s.try("vc", "disks", "restore", s.retainedName(data))
	s.require("db1 has its data", func() bool { return s.running("db1") == data && !s.db1().LostData })
	_, _ = s.try("vc", "disks", "restore", s.retainedName(blank))
	s.show()
}

func TestLossShowsEverywhere(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	s.failOver()
	s.require("the loss shows", func() bool { return s.db1().LostData })
	s.failPower(false)
	s.require("db1 runs", func() bool { return s.running("db1") != "" && s.db1().LostData })
	home, _ := s.homeAndOther()
	if out := s.followCheck(home, `without their data: db1; see (rollcall vc disks)`); !strings.Contains(out, s.retainedName(data)) {
		t.Errorf("the advice does not show the old disk:\n%s", out)
	}
	metrics := s.mustRun("curl", "-s", "--unix-socket", home.Socket(), "http://localhost/metrics")
	if !slices.ContainsFunc(strings.Split(metrics, "\n"), func(l string) bool {
		return strings.HasPrefix(l, "rollcall_machines_lost_data") && strings.HasSuffix(l, " 1")
	}) {
		t.Error("the metrics show no loss")
	}
	_, _ = s.try("vc", "show", "db")
	_, _ = s.try("vc", "list")
	s.order("vc", "disks", "delete", s.retainedName(data))
	s.require("the warning ends", func() bool { return !s.db1().LostData })
	s.recreateBridge()
}

func TestAdviceReconnectsVM(t *testing.T) {
	s := startWithDB1(t, siteOptions{realQEMU: true})
	home, _ := s.homeAndOther()
	on := &host{T: s.T, Network: s.Network, name: home.Name, dir: home.Dir}
	on.mustRun("ip", "link", "set", "machines", "down")
	s.followCheck(home, `no network: db1.* run (ip link set \w+ up)`)
	s.require("the warning ends", func() bool {
		out, _ := s.try("--socket", home.Socket(), "check")
		return strings.Contains(out, "valid view") && !strings.Contains(out, "no network")
	})
}

// followCheck waits until the output of rollcall check on a node matches a pattern. It runs the command that the
// pattern's group matches on that node, and returns the output.
func (s *site) followCheck(n *cluster.Node, pattern string) string {
	s.Helper()
	var match []string
	s.poll("rollcall check gives the advice "+pattern, func() string {
		out, _ := s.try("--socket", n.Socket(), "check")
		if match = regexp.MustCompile(pattern).FindStringSubmatch(out); match == nil {
			return "it says: " + out
		}
		return ""
	})
	return runOn(s.T, s.lab, n.Name, match[1])
}

func TestChangedBaseOfImageHarmsNoDisk(t *testing.T) {
	s := startSite(t, siteOptions{realQEMU: true})
	s.shell("cd %s; qemu-img create -q -f qcow2 -b a.img -F raw site.qcow2; chmod 644 site.qcow2", s.images)
	s.order("vc", "create", "db", "--image", "site.qcow2", "--memory", "32M")
	s.require("db1 runs", func() bool { return s.running("db1") != "" && s.db1().NewestDisk != nil })
	data := s.running("db1")
	s.halt()
	s.shell("qemu-img convert %s %s/before", s.pathOf(data), s.root)
	s.must(os.WriteFile(s.images+"/a.img", bytes.Repeat([]byte{1}, 1<<20), 0o644))
	s.shell("qemu-img compare %s %s/before", s.pathOf(data), s.root)
	s.order("vc", "start", "db1")
	s.require("db1 has its data", func() bool { return s.running("db1") == data })
}

func TestRecordedChecksumProtectsADiskThatWasPutBack(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	before, path, backup := s.db1().NewestDisk.Checksum, s.pathOf(s.running("db1")), t.TempDir()
	home, _ := s.homeAndOther()
	s.must(s.lab.Kill(home.Name))
	s.shell("cp -a %s* %s", path, backup)
	s.empty(dataDir(home))
	s.must(os.WriteFile(s.images+"/a.img", markerImage(7), 0o644)) // The new installation has a newer image.
	s.boot(home)
	s.require("db1 waits", func() bool { return strings.Contains(s.db1().Why, "is missing") })
	s.show()
	s.shell("cp -a %s/disk.qcow2 %s", backup, path)
	s.require("db1 waits", func() bool { return strings.Contains(s.db1().Why, "has no label") })
	s.shell("cp -a %s/disk.qcow2.json %s.json", backup, path)
	s.require("db1 waits", func() bool { return strings.Contains(s.db1().Why, "has changed") })
	if now := s.db1().NewestDisk.Checksum; now != before {
		t.Errorf("the recorded checksum %.8s is now %.8s", before, now)
	}
}

func TestWaitingVMsAndPrivateFiles(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	home, _ := s.homeAndOther()
	s.shell("cd %s; echo '#cloud-config' >private; chmod 600 private; ln -s ../private images/link", s.root)
	if _, err := s.try("--socket", home.Socket(), "vc", "create", "x", "--image", "a.img", "--memory", "32M", "--user-data", "link"); err == nil {
		t.Error("a host accepts a link to a private file")
	}
	s.expectRefusal("no other host", "vc", "create", "x", "--image", "a.img", "--memory", "32M", "--user-data", "link")
	s.expectRefusal("typo.img", "vc", "create", "y", "--image", "typo.img", "--memory", "32M")
	s.shell("chmod 644 %s/private", s.root)
	s.order("vc", "create", "x", "--count", "0", "--image", "a.img", "--memory", "32M", "--user-data", "link")
	s.shell("chmod 600 %s/private", s.root)
	s.order("vc", "scale", "x", "1")
	path := s.pathOf(s.running("db1"))
	s.halt()
	s.must(os.Rename(path, path+".away"))
	s.order("vc", "start", "db1")
	time.Sleep(4 * time.Second)
	_, _ = s.try("vc", "show", "x")
	if s.running("x1") != "" {
		t.Error("a VM has started with a private file")
	}
	_, _ = s.try("vc", "delete", "x,y")
	time.Sleep(time.Second)
	if _, err := s.try("--socket", home.Socket(), "check"); err == nil {
		t.Error("rollcall check reports OK although a VM misses its disk")
	}
	s.must(os.Rename(path+".away", path))
	s.require("db1 runs", func() bool { return s.running("db1") != "" })
}
