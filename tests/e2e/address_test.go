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
	"rollcall/view/publish"
)

// ip runs the command in the namespace of a node.
func (r *rig) ip(node string, args ...string) {
	r.Helper()
	out, err := exec.Command("ip", append([]string{"-n", netlab.Namespace(r.Options().Lab, node)}, args...)...).CombinedOutput()
	if err != nil {
		r.Fatalf("%s: ip %v: %v: %s", node, args, err, out)
	}
}

var addressLine = regexp.MustCompile(`(?m)^address .*\n`)

// standByInterface stands a cluster whose nodes take the addresses that their interfaces have, as DHCP gives them.
func standByInterface(t *testing.T, o cluster.Options) *rig {
	t.Helper()
	r := build(t, o)
	t.Cleanup(r.end)
	for _, n := range r.Nodes() {
		text, err := os.ReadFile(n.Config())
		r.must(errors.Join(err, os.WriteFile(n.Config(), addressLine.ReplaceAll(text, nil), 0o644)))
	}
	r.must(r.Start(r.Names()...))
	r.first = r.agreed(r.Names()...)
	return r
}

// Nodes whose addresses change, a member on each plane and the leader, join anew by themselves under the new ones, and
// say so; then others reach them there.
func TestAddressesChange(t *testing.T) {
	t.Parallel()
	r := standByInterface(t, cluster.Options{Nodes: 5, AttachOf: map[string]string{"n05": "socket"}, Interval: 50 * time.Millisecond, Quarantine: 9})
	for _, name := range []string{"n04", "n05", r.first.Leader} {
		before := incarnations(r.watch.State(r.Names()[0]).View)[name]
		n, err := r.Node(name)
		r.must(err)
		old := n.IPv4.String()
		other := strings.Replace(old, "10.77.0.", "10.77.9.", 1)
		r.ip(name, "address", "del", old+"/16", "dev", "eth0")
		r.ip(name, "address", "add", other+"/16", "dev", "eth0")
		r.eventually(n, "serves its new address", func(d *publish.StatusDocument) bool {
			return d.Valid && d.Address == other+":7746" && len(d.Warnings) == 0
		})
		r.must(r.watch.UntilAll(r.bounded(), "all know it by another incarnation", r.Names(), func(all map[string]cluster.NodeState) bool {
			return cluster.Agree(all, r.Names()) && incarnations(all[r.Names()[0]].View)[name] != before
		}))
		r.until("tells why it left", []string{name}, func(s cluster.NodeState) bool {
			return slices.ContainsFunc(s.Events, func(e publish.EventDocument) bool {
				return (e.Kind == "left" || e.Kind == "removed") && (name == "n05" || strings.Contains(e.Why, other))
			})
		})
	}
	// A node that comes back needs all of them to hold the roster that their daemons are sent.
	r.first = r.agreed(r.Names()...)
	m := r.members(1)[0]
	r.crashOne(m, 1)
	r.reboot(m)
}

// A node of which one address of several changes stays where it is, says what others do not know, and has it told when
// it joins anew.
func TestAddressOfRailChanges(t *testing.T) {
	t.Parallel()
	r := standByInterface(t, cluster.Options{Nodes: 3, Rails: 2, Interval: 50 * time.Millisecond})
	name := r.members(1)[0]
	n, err := r.Node(name)
	r.must(err)
	old := r.status(name).Rails[1].Address
	old, _, _ = strings.Cut(old, ":")
	other := old + "9"
	r.ip(name, "address", "flush", "dev", "eth1")
	r.ip(name, "address", "add", other+"/16", "dev", "eth1")
	const unknown = "others do not know the address of eth1"
	tells := func(d *publish.StatusDocument) bool {
		return slices.ContainsFunc(d.Warnings, func(w string) bool { return strings.Contains(w, unknown) })
	}
	r.eventually(n, "tells that others do not know it", tells)
	if now := r.agreed(r.Names()...); now.Epoch != r.first.Epoch {
		t.Errorf("epoch %d, was %d", now.Epoch, r.first.Epoch)
	}
	for _, order := range []string{"leave", "join"} {
		if out, code := r.rollcall(n, order); code != 0 {
			t.Fatalf("%s: exit code %d: %s", order, code, out)
		}
	}
	r.eventually(n, "is known by its address", func(d *publish.StatusDocument) bool {
		return d.Valid && !tells(d) && d.Rails[1].Address == other+":7746" && len(d.Rails[1].LostTo) == 0
	})
	r.agreed(r.Names()...)
}
