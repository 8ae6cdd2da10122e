package e2e

import (
	"net"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
)

// TestSecondInterfaceInSubnet gives every node a second interface in the rail's subnet, and makes all other nodes send
// to that one, as ARP may by default. The cluster must form and elect a new leader, and doctor must report the set-up.
func TestSecondInterfaceInSubnet(t *testing.T) { retryOnStall(testSecondInterfaceInSubnet)(t) }

func testSecondInterfaceInSubnet(t T) {
	t.Parallel()
	r := build(t, cluster.Options{
		Nodes: 4, Attach: "tc", AttachOf: map[string]string{"n03": "native", "n04": "socket"}, Interval: 100 * time.Millisecond,
	})
	for i, n := range r.Nodes() {
		mac := net.HardwareAddr{2, 0x77, 9, 9, 9, byte(i)}.String()
		r.ip(n.Name, "link", "add", "second", "link", "eth0", "address", mac, "up", "type", "macvlan")
		r.ip(n.Name, "address", "add", strings.Replace(n.IPv4.String(), "10.77.0.", "10.77.9.", 1)+"/16", "dev", "second")
		for _, other := range r.without(n.Name) {
			r.ip(other, "neighbor", "replace", n.IPv4.String(), "lladdr", mac, "dev", "eth0")
		}
	}
	r.startAll()

	type finding struct{ Check, Verdict string }
	expect := func(want finding) {
		t.Helper()
		var found []finding
		if r.rollcallOn("n02", &found, "doctor"); !slices.Contains(found, want) {
			t.Errorf("doctor found %v, want %v", found, want)
		}
	}
	expect(finding{"subnet", "note"})
	ignore := exec.Command("sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/second/arp_ignore")
	r.must(r.Network().Start("n02", ignore))
	r.must(ignore.Wait())
	expect(finding{"subnet", "ok"})

	fault, err := r.Crash(r.first.Leader)
	r.must(err)
	if removed := r.removed(fault, r.first.Leader).Record.Removed; !slices.Equal(removed, []string{r.first.Leader}) {
		t.Errorf("removed %v, want only the leader %s", removed, r.first.Leader)
	}
}
