package vms

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/view/publish"
)

// These tests check that a VM keeps its data if its host, its storage or its image is away for a while.

func TestPowerFailureOfAllHostsCostsNoDisk(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true})
	home, other := s.homeAndOther()
	s.do("power failure", func() {
		s.must(s.lab.Kill(home.Name, other.Name))
		s.require("db1 has no host", func() bool { return s.db1().Host == "" })
		time.Sleep(2 * siteGrace)
		s.boot(other)
		s.rollcall("wait", other.Name, "alive")
		time.Sleep(3*s.lab.Options().FoundWait + siteGrace)
		if m := s.db1(); m.Host != "" || m.WaitsFor != publish.WaitHost {
			t.Fatalf("db1 does not wait for its host: %+v", m)
		}
		s.boot(home)
	})
}

func TestStartWaitsForHostOfDisk(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true})
	home, _ := s.homeAndOther()
	s.do("start", func() {
		s.halt()
		s.must(s.lab.Kill(home.Name))
		s.rollcall("wait", home.Name, "gone")
		time.Sleep(2 * siteGrace)
		if out, err := s.try("vc", "start", "db1"); err != nil || !strings.Contains(out, "cannot start without the disks on "+home.Name) {
			t.Errorf("vc start does not mention the wait: %v: %s", err, out)
		}
		observeWait()
		if m := s.db1(); m.Host != "" || m.WaitsFor != publish.WaitHost {
			t.Fatalf("db1 does not wait for its host: %+v", m)
		}
		s.boot(home)
	})
}

func TestOlderSharedDiskDoesNotBoot(t *testing.T) {
	s := startWithDB1(t, siteOptions{shared: true})
	path, replica := s.pathOf(s.running("db1")), t.TempDir()
	s.halt()
	s.shell("cp -a %s* %s", path, replica)
	s.do("start", func() { s.start("db1") })
	s.require("the revision is recorded", func() bool { return s.db1().NewestDisk.Revision > 0 })
	s.halt()
	s.shell("cp -a %s/* %s", replica, filepath.Dir(path))
	s.start("db1")
	s.decideAfter("is older than", "accept")
	s.require("db1 runs and shows the loss", func() bool { return s.running("db1") != "" && s.db1().LostData })
}

func TestLateMountOfDirIsFollowed(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	home, _ := s.homeAndOther()
	s.do("create", func() { s.create("web", 1, "--hosts", home.Name) })
	s.do("stop", func() { s.stop("web1") })
	dir := dataDir(home) + "/vmd"
	s.do("late mount", func() {
		s.must(s.lab.Kill(home.Name))
		s.shell("mv %s %[1]s.fs; mkdir -m 711 %[1]s", dir)
		s.boot(home)
		s.require("db1 misses its disk", func() bool { return strings.Contains(s.db1().Why, "is missing") })
		s.shell("mv %s %[1]s.below; mv %[1]s.fs %[1]s", dir) // The lab's services would not see a real mount.
	})
	s.require("rollcall-vmd has locked the mounted directory", func() bool {
		_, err := s.run("flock", "--nonblock", "--shared", dir, "true")
		return err != nil
	})
	s.do("start", s.startAll)
}

// seedOf returns the instance ID and the address that cloud-init gets in a VM on the given host.
func (s *site) seedOf(n *cluster.Node, name string) (instance, address string) {
	paths, _ := filepath.Glob(dataDir(n) + "/vmd/" + name + ".*/seed.iso")
	if len(paths) != 1 {
		s.Fatalf("%s has the seeds %v", name, paths)
	}
	text, err := os.ReadFile(paths[0])
	s.must(err)
	value := func(key string) string {
		return string(regexp.MustCompile(`"` + key + `":"([^"]*)"`).FindSubmatch(text)[1])
	}
	return value("instance-id"), value("address")
}

func TestRestoredDiskKeepsItsInstanceID(t *testing.T) {
	s := startWithDB1(t, siteOptions{})
	data := s.running("db1")
	home, _ := s.homeAndOther()
	instance, address := s.seedOf(home, "db1")
	s.do("remove", func() { s.create("web", 1); s.applyCount("db", "name = \"db\"\n", 0) })
	s.order("vc", "disks", "restore", s.retainedName(data), "--to", "web1")
	s.require("web1 has the disk", func() bool { return s.running("web1") == data })
	if newInstance, newAddress := s.seedOf(home, "web1"); newInstance != instance || newAddress == address {
		t.Errorf("the seed has changed from %s at %s to %s at %s", instance, address, newInstance, newAddress)
	}
}
