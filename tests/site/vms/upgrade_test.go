package vms

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

var previous = flag.String("previous", "", "the `directory` with the commands of the release for the tests of upgrades")

// TestUpgradeKeepsDisks rolls a site from an older release to this one, back, and forward again.
func TestUpgradeKeepsDisks(t *testing.T) {
	needPrevious(t)
	for name, shared := range map[string]bool{"local": false, "shared": true} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 0))
			s := startSite(t, siteOptions{shared: shared, expires: true, realQEMU: true, firstCommands: *previous, random: random})
			s.do("create", func() { s.create("db", 3) })
			s.do("stop", func() { s.stop("db3") })
			s.rollTo(labtest.Dir())
			s.do("rename", func() { s.renameHosts("new1", "new2") })
			s.do("delete a VM that has not run since the upgrade", func() { s.order("vc", "scale", "db", "2"); s.resize("db", 2, deleted) })
			s.do("add an SSH key", func() { s.apply(fmt.Sprintf("name = 'db'\nssh_key = %q\n", s.sshKeyFile())) })
			s.rollTo(*previous)
			s.do("power failure", func() { s.failPower(false) })
			s.do("create", func() { s.create("web", 1) })
			s.rollTo(labtest.Dir())
			if got := s.virtualCluster("db").SSHKeys; got != sshKey {
				t.Errorf("after the rollback and the second upgrade, the SSH keys are %q, want %q", got, sshKey)
			}
			s.do("replaced image", s.replaceImage)
			s.do("delete", func() { s.delete("web") })
		})
	}
}

// TestUpgradeWithRebootKeepsUnlabeledDisk lets a VM fail over to a host of an older release, which gives it a disk
// without a label. After that host's upgrade with a reboot, the VM must wait, and then continue with that disk.
func TestUpgradeWithRebootKeepsUnlabeledDisk(t *testing.T) {
	needPrevious(t)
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
		s.awaitCluster("db1 has left its disk", "db", func(c *publish.VirtualCluster) bool {
			return c.Machines[0].Host == second.Name && c.Machines[0].Disk == ""
		})
		s.boot(first)
		s.awaitView()
	})
	rebootWith(labtest.Dir())
	s.awaitCluster("db1 waits", "db", func(c *publish.VirtualCluster) bool { return strings.Contains(c.Machines[0].Why, "has no label") })
	s.do("accept the disk", func() { s.order("vc", "move", "db1") })
}

// TestOlderRootCreatesNoVMWithoutItsSSHKey sends commands through an upgraded host to a root that knows no SSH keys.
func TestOlderRootCreatesNoVMWithoutItsSSHKey(t *testing.T) {
	needPrevious(t)
	s := startSite(t, siteOptions{firstCommands: *previous})
	s.install(labtest.Dir(), s.hosts...)
	create := []string{"--socket", s.hosts[0].Socket(), "vc", "create", "db", "--image", "a.img", "--memory", "32M"}
	if out, err := s.try(append(create, "--ssh-key", s.sshKeyFile())...); err == nil || len(s.describe()) > 0 {
		t.Errorf("the command printed %q, and these VMs exist: %v", out, s.describe())
	}
	s.order(create...)
}

// rollTo installs the commands in dir on one node after another, and restarts and migrates a VM after each.
func (s *site) rollTo(dir string) {
	s.hasOldNodes = true
	for _, n := range s.lab.Nodes() {
		s.do("install "+dir+" on "+n.Name, func() {
			n.SetBinary(dir + "/rollcalld")
			s.must(s.lab.Restart(n.Name))
			if s.must(s.lab.WaitForAPI(s.Context(), n.Name)); n.Name != s.name {
				s.must(s.lab.StopVMD(n.Name))
				s.must(s.lab.StartVMD(n.Name))
			}
			s.awaitView()
		})
		s.do("restart", func() { s.restartVM("db1") })
		s.do("migrate", s.migrateAny)
	}
	if s.hasOldNodes = dir != labtest.Dir(); !s.hasOldNodes {
		s.poll("all disks are recorded", func() string {
			for name, m := range s.describe() {
				if m.NewestDisk == nil || m.NewestDisk.Checksum == "" {
					return name
				}
			}
			return ""
		})
	}
}
