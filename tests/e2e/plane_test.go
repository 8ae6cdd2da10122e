package e2e

import (
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/tests/must"
)

// checkPlanes starts a cluster and checks each node's data plane and attach mode. Then it crashes and reboots a member
// and the leader.
func checkPlanes(t T, o cluster.Options, attach func(node string) string) *rig {
	t.Helper()
	o.Interval = 50 * time.Millisecond
	r := startCluster(t, o)
	for _, n := range r.Nodes() {
		d, err := n.Client().Status(r.waitContext())
		r.must(err)
		plane := "kernel"
		if attach(n.Name) == "socket" {
			plane = "socket"
		}
		if d.Attach != attach(n.Name) || d.Plane != plane || d.Transport != r.Options().Transport {
			t.Errorf("%s: plane %s, attach %s, transport %s, want attach %s", n.Name, d.Plane, d.Attach, d.Transport, attach(n.Name))
		}
	}
	member := r.members(1)[0]
	r.crashOne(member, 1)
	r.reboot(member)
	_, err := r.Crash(r.first.Leader)
	r.must(err)
	r.agreed(r.without(r.first.Leader)...)
	r.reboot(r.first.Leader)
	return r
}

func always(attach string) func(string) string { return func(string) string { return attach } }

// TestPlanesMix checks that nodes with the kernel data plane and the socket data plane can form one group.
func TestPlanesMix(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers the ways to attach, and the socket data plane.
	retryOnStall(testPlanesMix)(t)
}

func testPlanesMix(t T) {
	of := map[string]string{"n01": "native", "n02": "socket", "n03": "tc", "n04": "socket", "n05": "native"}
	checkPlanes(t, cluster.Options{Nodes: 5, AttachOf: of}, func(node string) string { return of[node] })
}

func TestTC(t *testing.T) { retryOnStall(testTC)(t) }

func testTC(t T) {
	t.Parallel()
	checkPlanes(t, cluster.Options{Nodes: 4, Attach: "tc"}, always("tc"))
}

func TestGeneric(t *testing.T) { retryOnStall(testGeneric)(t) }

func testGeneric(t T) {
	t.Parallel()
	checkPlanes(t, cluster.Options{Nodes: 4, Attach: "generic"}, always("generic"))
}

func TestSocket(t *testing.T) { retryOnStall(testSocket)(t) }

func testSocket(t T) {
	checkPlanes(t, cluster.Options{Nodes: 4, Attach: "socket"}, always("socket"))
}

func TestEther(t *testing.T) { retryOnStall(testEther)(t) }

func testEther(t T) {
	t.Parallel()
	r := checkPlanes(t, cluster.Options{Nodes: 5, Transport: "ether"}, always("native"))
	r.first = r.agreed(r.Names()...)
	r.lossKeepsNode()
}

func TestIPv6(t *testing.T) { retryOnStall(testIPv6)(t) }

func testIPv6(t T) {
	t.Parallel()
	checkPlanes(t, cluster.Options{Nodes: 4, IPv6: true}, always("native"))
}
