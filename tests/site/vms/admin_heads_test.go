package vms

import (
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

// These steps work on the head nodes.

// TestGuestsOutlastWorkOnHead checks V8 with real guests on shared disks, which any host could start. The hosts are in
// different racks, so they return one after the other.
func TestGuestsOutlastWorkOnHead(t *testing.T) {
	s := startSiteWithDB(t, siteOptions{hasHead: true, shared: true})
	for _, step := range []cluster.HeadStep{cluster.Reboot, cluster.Reboot, cluster.Reboot, cluster.Crash, cluster.Replace} {
		s.do(string(step), func() { s.keepGuestsDuring(step) })
	}
}

// TestVMsOutlastDiskOfHead checks that a head node which forgets VMs costs none of them its guest or its data.
func TestVMsOutlastDiskOfHead(t *testing.T) {
	for name, shared := range map[string]bool{"local": false, "shared": true} {
		t.Run(name, func(t *testing.T) {
			s := startSite(t, siteOptions{hasHead: true, shared: shared, expires: true, random: rand.New(rand.NewPCG(1, 0))})
			s.do("create", func() { s.create("db", 3, "--ssh-key", s.sshKeyFile()) })
			s.do("stop", func() { s.stop("db3") })
			s.do("rollback", s.rollBackHead)
			before := s.virtualCluster("db").VirtualSpec
			s.do("reinstallation", s.reinstallHead)
			before.SSHKeys = sshKey
			if diff := cmp.Diff(before, s.virtualCluster("db").VirtualSpec); diff != "" {
				t.Errorf("the recovered virtual cluster differs (-before +after):\n%s", diff)
			}
			s.do("start", s.startAll)
		})
	}
}

// TestForgottenGuestIsFencedUntilRecovery follows the manual with a real guest, and with a host that is off at first.
func TestForgottenGuestIsFencedUntilRecovery(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true, realQEMU: true})
	home, other := s.homeAndOther()
	token := func() string {
		text, err := os.ReadFile(dataDir(home) + "/vmd/db1.1/right")
		s.must(err)
		return string(text)
	}
	before := token()
	s.keepGuests(func() {
		s.workOnHead(cluster.Reinstall)
		s.require("rollcall check names the remedy", func() bool {
			out, _ := s.try("--socket", home.Socket(), "check")
			return strings.Contains(out, "db1; run rollcall vc recover")
		})
		s.must(s.lab.Kill(other.Name))
		s.expectRefusal(other.Name+" did not answer", "vc", "recover")
		if token() != before {
			t.Error("the forgotten guest has got a new fencing token")
		}
		s.order("vc", "recover", "--partial")
		s.require("the guest has a new fencing token", func() bool { return token() != before })
		s.boot(other)
		s.awaitView()
	})
}

func (s *site) virtualCluster(name string) *publish.VirtualCluster {
	return s.awaitCluster(name+" exists", name, func(*publish.VirtualCluster) bool { return true })
}

func (s *site) headSteps() []step {
	on := func(work cluster.HeadStep) func() { return func() { s.keepGuestsDuring(work) } }
	steps := []step{
		{"reboot the head", on(cluster.Reboot)},
		{"crash the head", on(cluster.Crash)}, {"crash all heads", s.crashAllHeads},
		{"reinstall the head", s.reinstallHead}, {"reinstall the head", s.reinstallHead},
		{"roll the head back", s.rollBackHead}, {"roll the head back", s.rollBackHead}, {"roll the head back", s.rollBackHead},
	}
	if s.threeHeads {
		return steps
	}
	return append(steps, step{"replace the head", on(cluster.Replace)})
}

// workOnHead keeps any head node off for a moment, or for longer than the grace period.
func (s *site) workOnHead(step cluster.HeadStep) {
	s.Helper()
	head, off := pickFrom(s, s.lab.Heads()...), pickFrom(s, 0, s.longOutage())
	s.Logf("    %s of %s, which is off for %v", step, head, off)
	s.must(s.lab.WorkOnHead(labtest.Within(s.T, waitTimeout), step, head, func() { time.Sleep(off) }))
	s.awaitView()
}

// keepGuests runs a step, and makes the audits demand from now on that no healthy guest restarts.
func (s *site) keepGuests(step func()) {
	s.Helper()
	s.keepsGuests = true
	step()
	s.settle()
	observeWait()
	s.auditGuests()
}

func (s *site) keepGuestsDuring(step cluster.HeadStep) {
	s.Helper()
	s.keepGuests(func() { s.workOnHead(step) })
}

func (s *site) crashAllHeads() {
	s.keepGuests(func() {
		heads := s.lab.Nodes()[:len(s.lab.Heads())]
		s.switchOff(heads...)
		time.Sleep(s.longOutage())
		s.boot(heads...)
		s.awaitView()
	})
}

// reinstallHead makes a cluster with one head node forget all VMs.
func (s *site) reinstallHead() {
	s.keepGuests(func() {
		s.workOnHead(cluster.Reinstall)
		if !s.threeHeads {
			s.continueWithout(slices.Sorted(maps.Keys(s.disposable))...)
		}
	})
}

// rollBackHead returns a head node to a snapshot that lacks the latest changes.
func (s *site) rollBackHead() {
	vm, created := s.anyVM(), s.freeName()
	change := pickFrom(s, []step{
		{"nothing else", func() {}},
		{"a start", func() { s.start(vm) }},
		{"a restart", func() { s.restartVM(vm) }},
		{"a failover", func() { s.crashHost(false) }},
	}...)
	if change.name == "a start" {
		s.stop(vm)
		s.settle()
	}
	s.must(s.lab.Snapshot(s.lab.Heads()...))
	s.do("    after the snapshot: "+change.name, change.run)
	var forgotten []string
	if created != "" {
		s.create(created, 1)
		forgotten = []string{created}
	}
	if s.settle(); s.random.IntN(2) == 0 {
		s.keepGuestsDuring(cluster.Reboot)
	}
	s.keepGuests(func() {
		s.workOnHead(cluster.RollBack)
		if !s.threeHeads {
			s.continueWithout(forgotten...)
		}
	})
}
