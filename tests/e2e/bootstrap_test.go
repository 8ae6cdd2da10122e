package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/cluster"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// TestFoundersStartLast checks that a cluster with several groups forms even if the founders start last. Until then
// every node must report which founders it is waiting for, and a single founder must not bootstrap the cluster.
func TestFoundersStartLast(t *testing.T) {
	t.Parallel()
	r := build(t, cluster.Options{Groups: 3, PerGroup: 3, Interval: 50 * time.Millisecond})
	var founders, others []string
	for _, names := range r.Groups() {
		founders, others = append(founders, names[0]), append(others, names[1:]...)
	}
	slices.Reverse(others)
	awaits := func(name string, missing []string) {
		n := r.named(name)
		r.eventually(n, fmt.Sprintf("%s waits for the founders %v", name, missing), func(d *publish.StatusDocument) bool {
			return d.AwaitingCode == "founders" && strings.Contains(d.Awaiting, hostlist.Fold(missing))
		})
	}
	r.must(r.Start(others...))
	for _, name := range others {
		awaits(name, founders)
	}
	r.must(r.Start(founders[2]))
	for _, name := range []string{founders[2], others[0], others[1]} { // These nodes are in different groups.
		awaits(name, founders[:2])
	}
	if _, code := r.rollcall(r.Nodes()[1], "view"); code != 2 {
		t.Errorf("view exited with code %d before the cluster formed, want 2", code)
	}
	r.must(r.Start(founders[1]))
	d := r.agreed(r.without(founders[0])...)
	r.must(r.Start(founders[0]))
	if all := r.agreed(r.Names()...); all.Instance != d.Instance {
		t.Errorf("the first founder has replaced instance %d with instance %d", d.Instance, all.Instance)
	}
}
