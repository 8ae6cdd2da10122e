package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/labtest"
	"rollcall/tests/lab/netlab"
)

// buildWithLegs creates a cluster with one node in each rack, whose head node n01 has a leg in each rack and routes
// between the racks. All nodes list one subnet. The head node's name resolves to its address in the last rack.
func buildWithLegs(t T, racks int, attach string) *rig {
	t.Helper()
	r := build(t, cluster.Options{
		Heads: 1, Groups: racks + 1, PerGroup: 1, Interval: 2 * defaultInterval,
		Attach: "socket", AttachOf: map[string]string{"n01": attach, "n02": "tc", "n03": "native"},
	})
	legIn := func(rack int) string { return fmt.Sprintf("10.77.%d.254", rack) }
	hosts := legIn(racks) + " n01\n"
	for _, n := range r.Nodes()[1:] {
		leg := fmt.Sprintf("port%d", n.Segment)
		r.ip("router", "link", "set", leg, "netns", netlab.Namespace(r.Options().Lab, "n01"))
		r.ip("n01", "address", "add", legIn(n.Segment)+"/24", "dev", leg)
		r.ip("n01", "link", "set", leg, "up")
		hosts += fmt.Sprintln(n.IPv4, n.Name)
	}
	r.must(os.WriteFile(filepath.Join(filepath.Dir(r.KeyFile()), "hosts"), []byte(hosts), 0o644))
	r.must(r.Network().Inside("n01", func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) }))
	for _, n := range r.Nodes() {
		r.rewrite(n, `^interfaces.*\naddress.*`, `interfaces = ["10.77.0.0/16"]`)
		r.rewrite(n, `^contacts.*\n`, "")
	}
	return r
}

// networkVerdicts returns the lines that doctor prints about names and routes on a node.
func (r *rig) networkVerdicts(node string) (lines []string) {
	r.Helper()
	var out strings.Builder
	doctor := exec.CommandContext(r.waitContext(), labtest.Command("rollcall"), "doctor", "--config", r.named(node).Config())
	doctor.Stdout = &out
	r.must(r.StartOn(node, doctor))
	_ = doctor.Wait() // The lines show whether a check has failed.
	for line := range strings.Lines(out.String()) {
		if words := strings.Fields(line); len(words) > 2 && slices.Contains([]string{"names", "routes"}, words[1]) {
			what, _, _ := strings.Cut(strings.Join(words, " "), ";")
			lines = append(lines, what)
		}
	}
	return lines
}

// TestHeadWithLegInEachRack forms a cluster of 16 racks that reach their head node through 16 interfaces, with both
// data planes. When the link of one rack fails, only that rack may leave the view.
func TestHeadWithLegInEachRack(t *testing.T) {
	for _, attach := range []string{"native", "socket"} {
		t.Run(attach, retryOnStall(func(t T) {
			r := buildWithLegs(t, 16, attach)
			r.startAll()
			r.must(r.Network().SetUplink(2, netlab.Closed))
			r.agreed(r.without("n03")...)
			r.must(r.Network().SetUplink(2, netlab.Open))
			before := incarnations(r.first)
			after := incarnations(r.agreed(r.Names()...))
			delete(before, "n03")
			delete(after, "n03")
			if diff := cmp.Diff(before, after); diff != "" {
				t.Errorf("other nodes have rejoined (-before +after):\n%s", diff)
			}
		}))
	}
}

// TestDoctorChecksLegs runs doctor on a head node with a leg in each rack, with a subnet that contains all of its
// interfaces, and with only one interface.
func TestDoctorChecksLegs(t *testing.T) {
	t.Parallel()
	r := buildWithLegs(t, 3, "tc")
	for _, c := range []struct {
		interfaces string
		want       []string
	}{
		{"port1", []string{
			"fail routes the route to n[03-04] uses port2, port3, on which the daemon does not listen",
			"fail names this node's name n01 resolves to 10.77.3.254, where its daemon does not listen",
		}},
		{"10.77.2.0/23", []string{"fail routes the route to n02 uses port1, on which the daemon does not listen"}},
		{"10.77.0.0/16", []string{"ok routes the daemon listens on port1, port2, port3, to which the names of other nodes lead"}},
	} {
		r.rewrite(r.named("n01"), `^interfaces.*`, fmt.Sprintf("interfaces = [%q]", c.interfaces))
		if diff := cmp.Diff(c.want, r.networkVerdicts("n01")); diff != "" {
			t.Errorf("with %s (-want +got):\n%s", c.interfaces, diff)
		}
	}
}

// TestHeadLosesAddressOfFirstLeg removes the address by which all racks know the head node. The other racks must return
// without it, because one of their contacts leads to another leg. The first rack must return with the address.
func TestHeadLosesAddressOfFirstLeg(t *testing.T) {
	for attach, contacts := range map[string]string{"native": `"n01:7746"`, "socket": `"10.77.1.254:7746", "10.77.2.254:7746"`} {
		t.Run(attach, retryOnStall(func(t T) {
			r := buildWithLegs(t, 3, attach)
			r.configure(`^founders`, "contacts = ["+contacts+"]\nfounders")
			r.startAll()
			r.ip("n01", "address", "del", "10.77.1.254/24", "dev", "port1")
			r.agreed(r.without("n02")...)
			r.ip("n01", "address", "add", "10.77.1.254/24", "dev", "port1")
			r.agreed(r.Names()...)
		}))
	}
}
