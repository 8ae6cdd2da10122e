package vms

import (
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

// These tests check that routine work and short outages cost no data and no guest with the default settings. The audit
// after each step of a site demands that.

func startDefaultSite(t *testing.T, shared bool) *site {
	s := startWithDB1(t, siteOptions{hasHead: true, defaultGrace: true, shared: shared})
	s.keepsGuests = true
	s.outlastReturnTime() // The hosts of a cluster that has just started get extra time.
	return s
}

func TestServicedHostKeepsItsVM(t *testing.T) {
	s := startDefaultSite(t, false)
	home, _ := s.homeAndOther()
	s.do("service", func() { s.service(home, home.Name, false, 25*time.Second) })
	if m := s.db1(); m.Host != home.Name || m.LostData {
		t.Errorf("db1 has not returned to %s with its data: %+v", home.Name, m)
	}
}

func TestLostDataExpiresOnlyAfterDismissal(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true, expires: true}, asDisposable...)
	home, _ := s.homeAndOther()
	data := s.running("db1")
	s.outlastReturnTime()
	s.switchOff(home)
	s.require("db1 starts elsewhere by itself", func() bool { return s.db1().LostData })
	s.boot(home)
	s.awaitView()
	hasExpired := func() bool { return s.isGone(data) }
	if within(int(20*siteRetention/time.Second), hasExpired) {
		t.Fatal("the only copy of the data has expired, although the loss is not dismissed")
	}
	s.expectRetained(publish.RetainedLost, "db1")
	s.order("vc", "disks", "dismiss", "db1")
	s.require("the disk has expired", hasExpired)
}

// expectRetained checks that exactly the named VMs have a retained disk, which has the reason and does not expire.
func (s *site) expectRetained(reason publish.RetentionReason, machines ...string) {
	s.Helper()
	type disk struct {
		Reason  publish.RetentionReason
		Expires time.Time
	}
	want := map[string][]disk{}
	for _, name := range machines {
		want[name] = []disk{{Reason: reason}}
	}
	labtest.Poll(s, 30*time.Second, "the disks are retained", func() string {
		got := map[string][]disk{}
		for _, d := range s.retained().Disks {
			got[d.Machine] = append(got[d.Machine], disk{d.Reason, d.Expires})
		}
		return cmp.Diff(want, got)
	})
}

func TestOnlyDisksDeleteDestroysData(t *testing.T) {
	for name, shared := range map[string]bool{"local": false, "shared": true} {
		t.Run(name, func(t *testing.T) {
			s := startSite(t, siteOptions{hasHead: true, defaultGrace: true, shared: shared, random: rand.New(rand.NewPCG(1, 0))})
			s.do("create", func() { s.create("db", 3) })
			first, second := s.vms["db1"].marker, s.vms["db2"].marker
			s.do("apply", func() { s.applyCount("db", "name = 'db'\n", 2) })
			s.do("scale", func() { s.order("vc", "scale", "db", "1"); s.resize("db", 1, mustExist) })
			s.do("delete", func() { s.delete("db") })
			s.expectRetained(publish.RetainedRemoved, "db1", "db2", "db3")
			s.do("delete a disk", func() { s.order("vc", "disks", "delete", s.retainedName(first)); s.fates[first] = deleted })
			s.expectRetained(publish.RetainedRemoved, "db2", "db3")
			s.do("create", func() { s.create("web", 1) })
			s.do("restore", func() { s.restore(&publish.RetainedDisk{Name: s.retainedName(second)}, second, false) })
		})
	}
}

func TestMoveNeverGivesUpALocalDisk(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true, defaultGrace: true}, "--wait-for-host", "forever")
	s.keepsGuests = true
	home, other := s.homeAndOther()
	move := func() {
		for _, args := range [][]string{{"vc", "move", "db1"}, {"vc", "move", "db1", other.Name}} {
			if _, err := s.try(args...); err == nil {
				t.Errorf("rollcall %v is not refused", args)
			}
		}
		observeWait()
	}
	s.do("move a running VM", move)
	s.do("move a waiting VM", func() {
		s.switchOff(home)
		s.require("db1 waits", func() bool { return s.db1().Host == "" })
		move()
		s.boot(home)
	})
}

func TestShortOutageRestartsNoGuest(t *testing.T) {
	s := startDefaultSite(t, true)
	home, _ := s.homeAndOther()
	s.do("a short outage", func() { s.cutBriefly(home) })
	if events := s.rollcall("events"); !strings.Contains(events, " -"+home.Name+" ") {
		t.Errorf("%s has never left the view:\n%s", home.Name, events)
	}
}

func TestIsolatedHeadTakesNoVMs(t *testing.T) {
	hosts := []string{"n01", "n02", "n03"}
	h := startLabWithoutImages(t, cluster.Options{
		Heads: 1, Nodes: 3, VMHosts: hosts, Disks: true, FoundWait: 4 * time.Second, Programs: standInPrograms(t),
	})
	s := newSite(siteOptions{shared: true, defaultGrace: true})
	s.host, s.root, s.hosts, s.names, s.keepsGuests = h, filepath.Dir(h.dir), h.lab.Nodes(), hosts, true
	s.writeImages(false)
	s.startVMD(hosts...)
	s.do("create", func() { s.create("db", 3) })
	s.outlastReturnTime()
	s.do("the head node's link fails", func() {
		s.must(s.lab.Cut(netlab.Closed, s.name))
		s.healAfter(3*s.longOutage(), s.hosts[0])
	})
}

// TestTiedGuestStaysOnNetworkWithoutHead also checks that a VM that could start elsewhere is fenced meanwhile.
func TestTiedGuestStaysOnNetworkWithoutHead(t *testing.T) {
	h := startLab(t, cluster.Options{Heads: 1, Nodes: 3, VMHosts: []string{"n02", "n03"}})
	h.must(os.WriteFile(h.images+"/empty.img", make([]byte, 1<<20), 0o644))
	h.startVMD("n02", "n03")
	boot := []string{"--kernel", "vmlinuz", "--initrd", "node.img", "--memory", "320M"}
	h.rollcall(append([]string{"vc", "create", "db", "--image", "empty.img"}, boot...)...)
	tied := h.awaitCluster("the VM with a local disk runs", "db", hasViewOf(1)).Machines[0]
	h.rollcall(append([]string{"vc", "create", "web"}, boot...)...)
	free := h.awaitCluster("the VM without a disk runs", "web", hasViewOf(1)).Machines[0]
	isReachable := func(m *publish.VirtualMachine) bool {
		address, _, _ := strings.Cut(m.Address, "/")
		return h.Inside("n02", func() error {
			c, err := net.DialTimeout("tcp", address+":7747", 5*time.Second)
			if err != nil {
				return err
			}
			return c.Close()
		}) == nil
	}
	if !isReachable(&tied) || !isReachable(&free) {
		t.Fatal("a guest is unreachable in a healthy cluster")
	}
	h.rollcall("expect", "down", h.name, "--for", "1h", "--reason", "new kernel", "--force")
	h.must(h.lab.Leave(labtest.Within(t, waitTimeout), h.name))
	if !within(30, func() bool { return !isReachable(&free) }) {
		t.Error("the VM without a disk is not fenced")
	}
	if within(10, func() bool { return !isReachable(&tied) }) {
		t.Error("the VM with a local disk is cut off")
	}
}

func TestReturningHostStopsAbandonedCopy(t *testing.T) {
	s := startWithDB1(t, siteOptions{hasHead: true, defaultGrace: true, realQEMU: true})
	home, _ := s.homeAndOther()
	data := s.running("db1")
	s.must(s.lab.CutRail(0, netlab.Closed, home.Name))
	s.abandonHost(home)
	if guests := guestsBelow(s.root); len(guests) != 2 {
		t.Fatalf("the host that is cut off should still run its copy: %+v", guests)
	}
	s.must(s.lab.Heal(home.Name))
	s.awaitView()
	if !within(int(secondCopyTimeout/time.Second), func() bool { return len(guestsBelow(s.root)) == 1 }) || s.running("db1") == data {
		t.Fatalf("%s has not stopped its copy: %+v", home.Name, guestsBelow(s.root))
	}
	s.expectRetained(publish.RetainedLost, "db1")
	s.order("vc", "disks", "restore", s.retainedName(data))
	s.require("db1 has its data", func() bool { return s.running("db1") == data && !s.db1().LostData })
}
