package scale

import (
	"testing"
	"time"

	"rollcall/tests/must"
)

// TestSlowBootSharesEpochs boots 300 nodes one by one over a minute. They must share epochs and group views, and that
// must delay neither a removal nor the return of the removed node.
func TestSlowBootSharesEpochs(t *testing.T) {
	const groups, perGroup, mostViews = 3, 101, 30
	w := New(Options{Shape: Shape{1, groups, perGroup}, Seed: *seed})
	converge := func(what string, limit time.Duration) {
		t.Helper()
		if !w.Run(limit, func() bool { return w.watch.converged }) {
			t.Fatalf("%s took more than %v: %v", what, limit, w.failure)
		}
	}
	for i := range groups * (perGroup - 1) { // A complete group would need no join window.
		w.Run(200*time.Millisecond, nil)
		w.hosts[i%groups*perGroup+i/groups].boot()
	}
	converge("the last join", 10*time.Second)
	node := &w.hosts[perGroup/2]
	if epochs, views := node.view.Epoch(), node.view.Group(0).Seq; epochs > mostViews || views > mostViews {
		t.Errorf("the boot took %d epochs and %d views of a group, want at most %d of each", epochs, views, mostViews)
	}
	t.Logf("%d epochs, %d views of a group", node.view.Epoch(), node.view.Group(0).Seq)
	node.crash()
	converge("the removal", time.Second)
	node.boot()
	converge("the return", 2*time.Second)
	must.Do(t, w.failure)
}

// TestGroupThatFailsDuringSlowBootIsRemovedPromptly crashes a group whose newest members still wait for an epoch. The
// root needs their addresses too, because it otherwise cannot show that the group is gone.
func TestGroupThatFailsDuringSlowBootIsRemovedPromptly(t *testing.T) {
	const groups, perGroup, booted = 5, 20, 86
	w := New(Options{Shape: Shape{1, groups, perGroup}, Seed: 1})
	for i := range booted {
		w.Run(400*time.Millisecond, nil)
		w.hosts[i%groups*perGroup+i/groups].boot()
	}
	w.Run(100*time.Millisecond, nil)
	const last = groups - 1
	for i := range perGroup {
		w.hosts[last*perGroup+i].crash()
	}
	if !w.Run(2*time.Second, func() bool { return w.hosts[0].view.Group(last) == nil }) {
		t.Error("the group is still in the view 2 s after its crash")
	}
	must.Do(t, w.failure)
}
