package e2e

import (
	"bytes"
	"maps"
	"os"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
)

// Nodes on devices without Ethernet headers move from the socket to the kernel and back, one after the other, and keep
// their incarnations. The timeout of 5 s leaves a daemon time to restart on a busy host.
func TestNodesChangePlaneInPlace(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Nodes: 3, Attach: "socket", Interval: 500 * time.Millisecond, Rounds: 10})
	r.useTunDevices()
	type step struct{ attach, plane string }
	steps := []step{{"socket", "socket"}, {"auto", "kernel"}, {"socket", "socket"}}
	attach := "socket"
	prepare := func(n *cluster.Node, s step) {
		config, err := os.ReadFile(n.Config())
		r.must(err)
		r.must(os.WriteFile(n.Config(), bytes.Replace(config, []byte(`= "`+attach+`"`), []byte(`= "`+s.attach+`"`), 1), 0))
	}
	for _, n := range r.Nodes() {
		prepare(n, steps[0])
	}
	r.must(r.Start(r.Names()...))
	previous := incarnations(r.agreed(r.Names()...))
	for i, s := range steps[1:] {
		attach = steps[i].attach
		for _, n := range r.Nodes() {
			prepare(n, s)
			began := time.Now()
			r.must(r.Restart(n.Name))
			r.must(r.WaitForAPI(r.waitContext(), n.Name))
			t.Logf("%s restarted on the %s plane in %v", n.Name, s.plane, time.Since(began))
			if d := r.status(n.Name); d.Plane != s.plane || !d.Adopted {
				t.Fatalf("%s: plane %s, adopted %v; want %s with the previous registers", n.Name, d.Plane, d.Adopted, s.plane)
			}
			if got := incarnations(r.agreed(r.Names()...)); !maps.Equal(got, previous) {
				t.Fatalf("after %s moved to the %s plane, the incarnations are %v, were %v", n.Name, s.plane, got, previous)
			}
		}
	}
}
