package vms

import (
	"flag"
	"math/rand/v2"
	"testing"
)

var previous = flag.String("previous", "", "the `directory` with the commands of the release for TestUpgradeKeepsDisks")

// TestUpgradeKeepsDisks rolls a site from an older release to this one, back, and forward again.
func TestUpgradeKeepsDisks(t *testing.T) {
	if *previous == "" {
		t.Skip("requires an older release; pass -previous")
	}
	for name, shared := range map[string]bool{"local": false, "shared": true} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 0))
			s := startSite(t, siteOptions{shared: shared, expires: true, realQEMU: true, firstCommands: *previous, random: random})
			s.do("create", func() { s.create("db", 3) })
			s.do("stop", func() { s.stop("db3") })
			s.rollTo(binDir)
			s.do("rename", func() { s.renameHosts("new1", "new2") })
			s.do("delete a VM that has not run since the upgrade", func() { s.order("vc", "scale", "db", "2"); s.resize("db", 2, deleted) })
			s.rollTo(*previous)
			s.do("power failure", func() { s.failPower(false) })
			s.do("create", func() { s.create("web", 1) })
			s.rollTo(binDir)
			s.do("replaced image", s.replaceImage)
			s.do("delete", func() { s.delete("web") })
		})
	}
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
	if s.hasOldNodes = dir != binDir; !s.hasOldNodes {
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
