package vms

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/lab/labtest"
	"rollcall/tests/must"
)

var debPackage = flag.String("deb", "", "the `package` that TestCloudImage installs in its guests")

// cloudBootTimeout limits the boot of Debian under emulation, on a busy computer.
const cloudBootTimeout = 15 * time.Minute

// cloudGuest is what a user sees after logging in.
type cloudGuest struct {
	Name, Address, HostKey string
	Setups                 int // Setups counts the instances for which cloud-init has set the disk up.
}

// TestCloudImage follows the guide with the real cloud-init. The guest must follow a change of the network, and a
// restored disk must not be set up again.
func TestCloudImage(t *testing.T) {
	must.Suite(t, "cloud-image")
	s := startSite(t, siteOptions{realQEMU: true, largeDisks: true})
	build := exec.CommandContext(t.Context(), "testdata/cloud-image.sh", *debPackage, s.images+"/debian.qcow2")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the image: %v: %s", err, out)
	}
	key := filepath.Join(t.TempDir(), "key")
	s.shell("ssh-keygen -q -t ed25519 -N '' -f %s", key)
	create := func(name string) {
		s.order("vc", "create", name, "--image", "debian.qcow2", "--memory", "512M", "--disk", "2G", "--ssh-key", key+".pub")
	}
	expect := func(after string, want cloudGuest) {
		t.Helper()
		if diff := cmp.Diff(want, s.logIn(want.Name, key)); diff != "" {
			t.Fatalf("after %s (-want +got):\n%s", after, diff)
		}
	}

	create("db")
	first := s.logIn("db1", key)
	expect("the first boot", cloudGuest{"db1", "10.79.0.1/24", first.HostKey, 1})
	s.order("vc", "wait", "db", "-t", "2m")

	s.set("addresses", "10.79.1.0/24")
	s.restartServices()
	s.halt()
	s.order("vc", "start", "db1")
	expect("a change of the network", cloudGuest{"db1", "10.79.1.1/24", first.HostKey, 1})

	s.apply("name = \"db\"\ncount = 0\n")
	s.require("the disk is retained", func() bool { return len(s.retained().Disks) == 1 })
	disk := s.retained().Disks[0].Name
	create("web")
	s.order("vc", "disks", "restore", disk, "--to", "web1")
	expect("a restore", cloudGuest{"web1", "10.79.1.2/24", first.HostKey, 1})
}

// logIn waits until cloud-init has finished in a VM, and describes that VM through SSH from one of the hosts.
func (s *site) logIn(name, key string) (g cloudGuest) {
	s.Helper()
	const script = `test -e /run/cloud-init/result.json && sync && hostname && ip -4 -brief address show eth0 | awk '{print $3}' &&
		cut -d' ' -f2 /etc/ssh/ssh_host_ed25519_key.pub && ls /var/lib/cloud/instances | wc -l`
	n := s.hosts[0]
	from := &host{T: s.T, Network: s.Network, name: n.Name, dir: n.Dir}
	from.mustRun("ip", "address", "replace", "10.79.1.250/24", "dev", "machines")
	labtest.Poll(s, cloudBootTimeout, "a user can log in to "+name, func() string {
		time.Sleep(5 * time.Second) // Each attempt takes CPU time from the boot.
		address, _, _ := strings.Cut(s.describe()[name].Address, "/")
		out, err := from.run("ssh", "-F", "none", "-i", key, "-o", "BatchMode=yes", "-o", "ConnectTimeout=60", "-o", "LogLevel=error",
			"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "debian@"+address, script)
		if _, scanErr := fmt.Sscan(out, &g.Name, &g.Address, &g.HostKey, &g.Setups); err != nil || scanErr != nil {
			console, _ := s.run(labtest.Command("rollcall"), "vc", "console", name, "--log")
			return fmt.Sprintf("%v: %s\n%s", err, out, console)
		}
		return ""
	})
	s.Logf("%s: logged in to %+v", time.Now().Format(time.TimeOnly), g)
	return g
}
