package e2e

import (
	"net"
	"testing"
	"time"

	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// TestDaemonWakesWatchers checks that the daemon gives readers its settings, and wakes watchers when the lease ends. A
// node that is cut off installs no view, so only the lease can be the cause.
func TestDaemonWakesWatchers(t *testing.T) {
	must.Suite(t, "mechanisms") // It covers publishing the view.
	retryOnStall(testDaemonWakesWatchers)(t)
}

func testDaemonWakesWatchers(t T) {
	r := sharedCluster(t)
	n := r.named(r.members(1)[0])
	reader, err := publish.Open(n.Socket())
	r.must(err)
	defer reader.Close()
	if name, err := reader.Node(); name != n.Name {
		t.Errorf("the node's name is %q, want %s: %v", name, n.Name, err)
	}
	if grace, err := reader.GracePeriod(); grace != r.first.GracePeriod() || err != nil {
		t.Errorf("the grace period is %v, want %v: %v", grace, r.first.GracePeriod(), err)
	}
	wake, err := net.Dial("unix", publish.WakeSocket(n.Socket()))
	r.must(err)
	defer wake.Close()
	r.must(wake.SetDeadline(time.Now().Add(waitTimeout)))
	awaitWake := func() {
		_, err := wake.Read(make([]byte, 64))
		r.must(err)
	}
	awaitWake()

	r.must(r.Cut(netlab.Closed, n.Name))
	for awaitWake(); reader.Valid(); {
		awaitWake()
	}
	r.agreed(r.without(n.Name)...)
	r.must(r.Heal(n.Name))
	for awaitWake(); !reader.Alive(n.Name); {
		awaitWake()
	}
	r.agreed(r.Names()...)
}
