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

// These steps work on the head nodes, or on all VM hosts while the head nodes keep running.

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
			s.do("create", func() { s.create("db", 3, "--wait-for-host", "forever") })
			s.do("stop", func() { s.stop("db3") })
			s.do("rollback", s.rollBackHead)
			before := s.virtualCluster("db").VirtualSpec
			s.do("reinstallation", s.reinstallHead)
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
	s.keepGuests("reinstallation", func() {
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
	keepingGuests := func(work cluster.HeadStep) func() { return func() { s.keepGuestsDuring(work) } }
	if s.threeHeads {
		return []step{
			{"reboot the head", keepingGuests(cluster.Reboot)}, {"crash the head", keepingGuests(cluster.Crash)},
			{"reinstall the head", keepingGuests(cluster.Reinstall)}, {"crash all heads", s.crashAllHeads}, {"crash all heads", s.crashAllHeads},
			{"switch all hosts off", s.switchHostsOff},
		}
	}
	return []step{
		{"reboot the head", keepingGuests(cluster.Reboot)}, {"reboot the head", keepingGuests(cluster.Reboot)},
		{"crash the head", keepingGuests(cluster.Crash)}, {"crash the head", keepingGuests(cluster.Crash)},
		{"replace the head", keepingGuests(cluster.Replace)}, {"reinstall the head", s.reinstallHead}, {"roll the head back", s.rollBackHead},
		{"switch all hosts off", s.switchHostsOff},
	}
}

// workOnHead keeps the head node off for a moment, or for longer than the grace period of local disks.
func (s *site) workOnHead(step cluster.HeadStep) {
	s.Helper()
	off := pickFrom(s, 0, siteGrace+2*time.Second)
	s.must(s.lab.WorkOnHead(labtest.Within(s.T, waitTimeout), step, s.name, func() { time.Sleep(off) }))
	s.awaitView()
}

// keepGuests demands that the processes which run VMs before a step still run them afterwards (V8).
func (s *site) keepGuests(what string, step func()) {
	s.Helper()
	before := guestsBelow(s.root)
	step()
	s.settle()
	observeWait()
	isNew := func(g guestProcess) bool {
		return !slices.ContainsFunc(before, func(old guestProcess) bool { return old.name == g.name })
	}
	if diff := cmp.Diff(before, slices.DeleteFunc(guestsBelow(s.root), isNew), cmp.AllowUnexported(guestProcess{})); diff != "" {
		s.Fatalf("GUEST RESTARTED by the %s of the head node (-before +after):\n%s", what, diff)
	}
}

func (s *site) keepGuestsDuring(step cluster.HeadStep) {
	s.Helper()
	s.keepGuests(string(step), func() { s.workOnHead(step) })
}

func (s *site) crashAllHeads() {
	s.keepGuests("crash", func() {
		s.must(s.lab.Kill(s.lab.Heads()...))
		time.Sleep(siteGrace + 2*time.Second)
		s.boot(s.lab.Nodes()[:len(s.lab.Heads())]...)
		s.awaitView()
	})
}

// reinstallHead makes the cluster forget all VMs.
func (s *site) reinstallHead() {
	s.keepGuests("reinstallation", func() {
		s.workOnHead(cluster.Reinstall)
		s.continueWithout(slices.Sorted(maps.Keys(s.waits))...)
	})
}

// rollBackHead returns the head node to a snapshot that lacks the newest virtual cluster.
func (s *site) rollBackHead() {
	name := s.freeName()
	if name == "" {
		return
	}
	s.must(s.lab.Snapshot(s.name))
	s.create(name, 1)
	if s.settle(); s.random.IntN(2) == 0 {
		s.keepGuestsDuring(cluster.Reboot)
	}
	s.keepGuests("rollback", func() {
		s.workOnHead(cluster.RollBack)
		s.continueWithout(name)
	})
}

// switchHostsOff cuts the power of all VM hosts while the head node keeps running. They boot one after the other.
func (s *site) switchHostsOff() {
	s.must(s.lab.Kill(s.hosts[0].Name, s.hosts[1].Name))
	time.Sleep(2 * siteGrace)
	first := s.random.IntN(2)
	s.boot(s.hosts[first])
	s.rollcall("wait", s.names[first], "alive")
	time.Sleep(siteGrace + 2*time.Second)
	s.boot(s.hosts[1-first])
	s.awaitView()
}
