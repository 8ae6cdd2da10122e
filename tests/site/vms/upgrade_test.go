package vms

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

var previous = flag.String("previous", "", "the `directory` with the commands of the release for the tests of upgrades")

// TestUpgradeMakesDefaultsSafe lets the older release create running, stopped and retained disks with its defaults, and
// upgrades one node after another. No guest may restart, and all disks must be safe without any command.
func TestUpgradeMakesDefaultsSafe(t *testing.T) {
	must.Suite(t, "vms-debian13")
	for name, shared := range map[string]bool{"local": false, "shared": true} {
		t.Run(name, func(t *testing.T) {
			s := startSite(t, siteOptions{
				hasHead: true, defaultGrace: true, shared: shared, realQEMU: true, firstCommands: *previous, random: rand.New(rand.NewPCG(1, 0)),
			})
			s.keepsGuests = true
			s.do("create", func() { s.create("db", 3); s.create("old", 1) })
			removed := s.vms["old1"].marker
			s.do("stop and remove", func() { s.stop("db3"); s.applyCount("old", "name = 'old'\n", 0) })
			s.require("the older release lets a disk expire", func() bool { return len(s.expiringDisks()) == 1 })
			for _, n := range s.lab.Nodes() {
				s.do("upgrade "+n.Name, func() { s.install(labtest.Dir(), n) })
			}
			s.hasOldNodes = false
			if expiring := s.expiringDisks(); expiring != nil {
				t.Errorf("%v still expire", expiring)
			}

			home, _ := s.homeAndOther()
			s.outlastReturnTime()
			s.do("a short outage", func() { s.cutBriefly(home) })
			s.do("a reboot", func() { s.service(home, home.Name, false, 2*s.longOutage()) })
			s.do("new images", s.replaceImagesOfOldGuests)
			s.do("scale", func() { s.order("vc", "scale", "db", "2"); s.resize("db", 2, mustExist) })
			s.do("restore", func() { s.restore(&publish.RetainedDisk{Name: s.retainedName(removed)}, removed, false) })
		})
	}
}

// replaceImagesOfOldGuests replaces the images, and restarts all VMs. It audits nothing in between, because a disk that
// an older release has started names its kept image only after the next start.
func (s *site) replaceImagesOfOldGuests() {
	s.writeImages(false)
	for name := range s.vms {
		s.stop(name)
	}
	s.require("all VMs are off", func() bool { return guestsBelow(s.root) == nil })
	s.startAll()
}

// expiringDisks returns the names of the retained disks that have a time of expiry.
func (s *site) expiringDisks() (names []string) {
	for _, d := range s.retained().Disks {
		if !d.Expires.IsZero() {
			names = append(names, d.Name)
		}
	}
	return names
}

// TestUpgradeKeepsDisks rolls a site from the previous release to this one.
func TestUpgradeKeepsDisks(t *testing.T) {
	must.Suite(t, "vms-debian13")
	for name, shared := range map[string]bool{"local": false, "shared": true} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 0))
			s := startSite(t, siteOptions{shared: shared, expires: true, realQEMU: true, firstCommands: *previous, random: random})
			s.do("create", func() { s.create("db", 3) })
			s.do("stop", func() { s.stop("db3") })
			s.roll()
			s.do("rename", func() { s.renameHosts("new1", "new2") })
			s.do("delete a VM that has not run since the upgrade", func() { s.order("vc", "scale", "db", "2"); s.resize("db", 2, mayExpire) })
			s.do("add an SSH key", func() { s.apply(fmt.Sprintf("name = 'db'\nssh_key = %q\n", s.sshKeyFile())) })
			s.do("power failure", func() { s.failPower(false) })
			s.do("create", func() { s.create("web", 1) })
			if got := s.virtualCluster("db").SSHKeys; got != sshKey {
				t.Errorf("after the power failure, the SSH keys are %q, want %q", got, sshKey)
			}
			s.do("new images", s.replaceImagesOfOldGuests)
			s.do("delete", func() { s.delete("web") })
		})
	}
}

// roll upgrades one node after another. After each, it restarts a VM, and migrates it to the other host and back.
func (s *site) roll() {
	for _, n := range s.lab.Nodes() {
		s.do("upgrade "+n.Name, func() { s.install(labtest.Dir(), n) })
		s.do("restart", func() { s.restartVM("db1") })
		s.do("migrate", s.migrateDB1)
		s.do("migrate back", s.migrateDB1)
	}
	s.hasOldNodes = false
	s.poll("all disks are recorded", func() string {
		for name, m := range s.describe() {
			if m.NewestDisk == nil || m.NewestDisk.Checksum == "" {
				return name
			}
		}
		return ""
	})
}

func (s *site) migrateDB1() {
	if _, other := s.homeAndOther(); s.shared {
		s.migrate("vc", "move", "db1", s.names[slices.Index(s.hosts, other)])
	}
}
