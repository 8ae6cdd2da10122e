package vms

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/view/publish"
)

var alwaysQEMU = flag.Bool("qemu", false, "use real guests in the tests of disks that otherwise use the stand-in")

// startWithDB1 starts a site with the VM db1. args are further flags of rollcall vc create.
func startWithDB1(t *testing.T, o siteOptions, args ...string) *site {
	o.random, o.realQEMU = rand.New(rand.NewPCG(1, 0)), o.realQEMU || *alwaysQEMU
	s := startSite(t, o)
	s.do("create", func() { s.create("db", 1, args...) })
	return s
}

// within reports whether cond becomes true in the given number of seconds.
func within(seconds int, cond func() bool) bool {
	for end := time.Now().Add(time.Duration(seconds) * time.Second); !cond(); time.Sleep(300 * time.Millisecond) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}

func (s *site) require(what string, cond func() bool) {
	s.Helper()
	if !within(40, cond) {
		s.show()
		s.Fatalf("timed out until %s", what)
	}
}

// try runs a command that may fail, and logs all its output.
func (s *site) try(args ...string) (string, error) {
	out, err := s.run("sh", append([]string{"-c", `exec "$@" 2>&1`, "sh", labtest.Command("rollcall")}, args...)...)
	s.Logf("$ rollcall %s (%v)\n%s", strings.Join(args, " "), err, out)
	return out, err
}

func (s *site) show() {
	_, _ = s.try("vc", "show", "db1")
	_, _ = s.try("vc", "disks", "-o", "wide")
}

func (s *site) db1() publish.VirtualMachine { return s.describe()["db1"] }

// homeAndOther returns the host that has db1 or its disk, and the other host.
func (s *site) homeAndOther() (home, other *cluster.Node) {
	m := s.db1()
	i := max(slices.Index(s.names, m.Host), slices.Index(s.names, m.Disk))
	return s.hosts[i], s.hosts[1-i]
}

// running returns the marker with which a VM runs, or "".
func (s *site) running(name string) string {
	for _, g := range guestsBelow(s.root) {
		if g.name == name {
			return g.marker
		}
	}
	return ""
}

func (s *site) halt() {
	s.order("vc", "stop", "db1")
	s.require("db1 is released", func() bool { return s.db1().Host == "" })
}

// decideAfter waits until db1 waits for the given reason, and then runs rollcall vc disks with the verb.
func (s *site) decideAfter(why, verb string) {
	s.require("db1 waits because "+why, func() bool { return strings.Contains(s.db1().Why, why) })
	time.Sleep(2 * time.Second) // The cluster records the reason meanwhile.
	s.order("vc", "disks", verb, "db1")
}

// abandonHost lets db1 start elsewhere after it has lost the host home, and waits until it runs.
func (s *site) abandonHost(home *cluster.Node) {
	s.Helper()
	isFree := s.shared
	s.require("db1 starts elsewhere", func() bool {
		m := s.db1()
		if m.Host == "" && !isFree {
			_, err := s.try("vc", "disks", "abandon", "db1")
			isFree = err == nil
		}
		return m.Host != s.names[slices.Index(s.hosts, home)] && m.State == publish.MachineRuns && m.Disk == ""
	})
}

// loseKeptImages deletes the hosts' copies of the images, so that the disks depend on the image directory.
func (s *site) loseKeptImages() { s.shell("find %s -name kept-images -prune -exec rm -r {} +", s.root) }

func (s *site) pathOf(marker string) string { return filesByMarker(s.root)[marker] }

func (s *site) retainedName(marker string) (name string) {
	s.require("the disk is retained", func() bool {
		for _, d := range s.retained().Disks {
			if markerIn(d.Path) == marker {
				name = d.Name
			}
		}
		return name != ""
	})
	return name
}

func (s *site) shell(format string, args ...any) {
	s.Helper()
	if out, err := exec.Command("sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput(); err != nil {
		s.Fatalf("%v: %s", err, out)
	}
}

// failOver crashes the host of db1 until db1 runs elsewhere, boots that host, and returns the marker.
func (s *site) failOver() (marker string) {
	home, _ := s.homeAndOther()
	s.must(s.lab.Kill(home.Name))
	s.abandonHost(home)
	s.require("db1 has marked its disk", func() bool { marker = s.running("db1"); return marker != "" })
	time.Sleep(2 * time.Second)
	s.boot(home)
	s.awaitView()
	return marker
}

func (s *site) restartVMD(n *cluster.Node) {
	s.must(s.lab.StopVMD(n.Name))
	s.must(s.lab.StartVMD(n.Name))
}

func (s *site) install(dir string, nodes ...*cluster.Node) {
	for _, n := range nodes {
		n.SetBinary(dir + "/rollcalld")
		s.must(s.lab.Restart(n.Name))
		if s.must(s.lab.WaitForAPI(s.Context(), n.Name)); n.Name != s.name {
			s.restartVMD(n)
		}
		s.awaitView()
	}
}

func (s *site) retainFor(period string) {
	s.editConfigs(func(_ *cluster.Node, text string) string { return text + fmt.Sprintf("retain_disks = %q\n", period) })
	s.restartServices()
}

// sshKey is a public key whose private key no longer exists.
const sshKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINW7H9JgEZTHOEPnKGAn3Y6y5zx/I08JVQfajCe7mgDO"

// sshKeyFile returns the path of a file that contains sshKey.
func (s *site) sshKeyFile() string {
	path := filepath.Join(s.TempDir(), "key.pub")
	s.must(os.WriteFile(path, []byte(sshKey+"\n"), 0o644))
	return path
}
