package vms

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"
	"time"

	"rollcall/tests/must"
)

var (
	adminSeed  = flag.Uint64("seed", 1, "the first seed of TestRandomAdministrator")
	adminSeeds = flag.Uint64("seeds", 3, "how many seeds TestRandomAdministrator runs with the stand-in for QEMU")
	adminSteps = flag.Int("steps", 8, "the number of random steps for each seed")
	only       = flag.String("only", "", "choose only among the steps whose names match this `pattern`")
	fullFor    = flag.Duration("full-for", 2*time.Second, "how long a full directory stays full")
)

// TestRandomAdministrator applies random procedures of the manual to real daemons with the default settings for VMs,
// and audits the disks after each. Each guest's data must stay readable until a command names its disk. A VM may run
// without its data only after rollcall vc disks abandon, or if it has a wait_for_host and its host was away. No guest
// may restart unless its host was away or a command named it. The site has one head node or three. A seed mostly waits,
// so -parallel may exceed the CPUs.
func TestRandomAdministrator(t *testing.T) {
	must.Suite(t, "site", "vms-debian13")
	for seed := *adminSeed; seed < *adminSeed+*adminSeeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { administer(t, seed, false) })
	}
}

// TestRandomAdministratorWithQEMU is a shorter run with real guests, once with local and once with shared disks.
func TestRandomAdministratorWithQEMU(t *testing.T) {
	for seed := *adminSeed; seed < *adminSeed+2; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { administer(t, seed, true) })
	}
}

func administer(t *testing.T, seed uint64, realQEMU bool) {
	random := rand.New(rand.NewPCG(seed, 0))
	s := startSite(t, siteOptions{
		hasHead: true, threeHeads: seed%3 == 0, threeHosts: true, defaultGrace: true,
		shared: seed%2 == 0, realQEMU: realQEMU, random: random,
	})
	s.keepsGuests = true
	s.do("create", s.createAny)
	steps := slices.DeleteFunc(s.steps(), func(s step) bool { return !regexp.MustCompile(*only).MatchString(s.name) })
	for range *adminSteps {
		step := steps[random.IntN(len(steps))]
		s.do(step.name, step.run)
	}
	s.do("start all VMs", s.startAll)
}

// The remaining tests run one procedure each, with real guests.

func startSiteWithDB(t *testing.T, o siteOptions, args ...string) *site {
	o.realQEMU, o.random = true, rand.New(rand.NewPCG(1, 0))
	s := startSite(t, o)
	s.do("create", func() { s.create("db", 2, args...) })
	return s
}

func TestApplyKeepsOmittedKeysAndDisks(t *testing.T) {
	s := startSiteWithDB(t, siteOptions{shared: true})
	s.do("apply", func() {
		const file = "name = \"db\"\nimage = \"b.img\"\nmemory = \"64M\"\n"
		const want = "changes image from %q to %q, effective only for new disks\nchanges memory from 32M to 64M, effective when a VM next starts\n"
		for _, flags := range [][]string{{"--dry-run"}, nil} {
			if got := s.apply(file, flags...); got != fmt.Sprintf(want, s.images+"/a.img", s.images+"/b.img") {
				t.Errorf("vc apply %v prints %q", flags, got)
			}
		}
	})
	s.do("restart", func() { s.restartVM("db1") })
	if d := s.describe()["db1"].NewestDisk; d.Bytes != 1<<20 || len(d.Checksum) != 64 {
		t.Errorf("the disk of db1 is described as %+v", d)
	}
	s.do("remove", func() { s.applyCount("db", "name = \"db\"\n", 1) })
	s.do("restore", s.restoreDisk)
}

func TestLocalDisksSurviveProcedures(t *testing.T) {
	s := startSiteWithDB(t, siteOptions{expires: true})
	s.do("stop", func() { s.stop("db1") })
	s.do("rename", func() { s.renameHosts("old1", "old2") })
	s.do("swap the names", func() { s.renameHosts("old2", "old1") })
	s.do("start", s.startAll)
	s.do("slow boot", func() { s.failPower(true) })
	s.do("full directory", s.fillDirectory)
	s.do("new dir", s.changeDir)
	s.do("start on a drained host", s.startOnDrainedHost)
	s.do("new bridge", s.recreateBridge)
	s.do("larger network", s.enlargeNetwork)
	s.do("replaced image", s.replaceImages)
	s.do("reinstall", s.reinstallHost)
}

func TestForgottenVMsKeepTheirSharedDisks(t *testing.T) {
	s := startSiteWithDB(t, siteOptions{shared: true, expires: true})
	s.do("older table", s.returnToOlderTable)
	s.do("no table", s.loseTable)
	s.do("restore", s.restoreDisk)
}
