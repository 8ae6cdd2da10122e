package e2e

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// ip runs ip(8) in a node's namespace.
func (r *rig) ip(node string, args ...string) {
	r.Helper()
	must.NeedIP(r)
	out, err := exec.Command("ip", append([]string{"-n", netlab.Namespace(r.Options().Lab, node)}, args...)...).CombinedOutput()
	if err != nil {
		r.Fatalf("%s: ip %v: %v: %s", node, args, err, out)
	}
}

var addressLine = regexp.MustCompile(`(?m)^address .*\n`)

// startWithoutAddresses starts a cluster whose configuration has no address setting, so that each node uses the address
// of its interface, as it would with DHCP.
func startWithoutAddresses(t *testing.T, o cluster.Options) *rig {
	t.Helper()
	r := build(t, o)
	for _, n := range r.Nodes() {
		text, err := os.ReadFile(n.Config())
		r.must(errors.Join(err, os.WriteFile(n.Config(), addressLine.ReplaceAll(text, nil), 0o644)))
	}
	r.startAll()
	return r
}

// TestAddressesChange changes the address of a member on each data plane and of the leader. Each must report the
// change, rejoin by itself, and be reachable at its new address.
func TestAddressesChange(t *testing.T) {
	t.Parallel()
	r := startWithoutAddresses(t, cluster.Options{
		Nodes: 5, AttachOf: map[string]string{"n05": "socket"}, Interval: 50 * time.Millisecond, Quarantine: 9,
	})
	for _, name := range []string{"n04", "n05", r.first.Leader} {
		before := incarnations(r.watch.State(r.Names()[0]).View)[name]
		n := r.named(name)
		old := n.IPv4.String()
		other := strings.Replace(old, "10.77.0.", "10.77.9.", 1)
		r.ip(name, "address", "del", old+"/16", "dev", "eth0")
		r.ip(name, "address", "add", other+"/16", "dev", "eth0")
		r.eventually(n, "the node serves its new address", func(d *publish.StatusDocument) bool {
			return d.Valid && d.Address == other+":7746" && len(d.Warnings) == 0
		})
		r.must(r.watch.UntilAll(r.waitContext(), "all nodes see the node's new incarnation", r.Names(), func(all map[string]cluster.NodeState) bool {
			return cluster.Agree(all, r.Names()) && incarnations(all[r.Names()[0]].View)[name] != before
		}))
		r.until("the node reports why it left", []string{name}, func(s cluster.NodeState) bool {
			return slices.ContainsFunc(s.Events, func(e publish.EventDocument) bool {
				return (e.Kind == "left" || e.Kind == "removed") && (name == "n05" || strings.Contains(e.Why, other))
			})
		})
	}
	// A node can only rejoin if every member has received the new roster, which requires working RPCs.
	r.first = r.agreed(r.Names()...)
	m := r.members(1)[0]
	r.crashOne(m, 1)
	r.reboot(m)
}

// TestAddressOfRailChanges changes one of a node's two addresses. The node must stay in the view and warn that its
// peers do not know the new address, which they learn when it rejoins.
func TestAddressOfRailChanges(t *testing.T) {
	t.Parallel()
	r := startWithoutAddresses(t, cluster.Options{Nodes: 3, Rails: 2, Interval: 50 * time.Millisecond})
	name := r.members(1)[0]
	n := r.named(name)
	old := r.status(name).Rails[1].Address
	old, _, _ = strings.Cut(old, ":")
	other := old + "9"
	r.ip(name, "address", "flush", "dev", "eth1")
	r.ip(name, "address", "add", other+"/16", "dev", "eth1")
	const unknown = "other nodes do not know the new address of eth1"
	warns := func(d *publish.StatusDocument) bool {
		return slices.ContainsFunc(d.Warnings, func(w string) bool { return strings.Contains(w, unknown) })
	}
	r.eventually(n, "the node warns that its peers do not know the address", warns)
	if now := r.agreed(r.Names()...); now.Epoch != r.first.Epoch {
		t.Errorf("the epoch is %d, want it unchanged at %d", now.Epoch, r.first.Epoch)
	}
	r.adviser().followWarning(name, unknown)
	r.eventually(n, "the peers reach the node at its new address", func(d *publish.StatusDocument) bool {
		return d.Valid && !warns(d) && d.Rails[1].Address == other+":7746" && len(d.Rails[1].LostTo) == 0
	})
	r.agreed(r.Names()...)
}
