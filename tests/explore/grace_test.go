package explore

import (
	"testing"
	"time"

	"rollcall/tests/must"
	"rollcall/tests/world/vms"
)

// TestWalksWithLocalDisks checks V6 with a grace period that never ends, so no VM may ever start without its disk.
func TestWalksWithLocalDisks(t *testing.T) {
	must.Suite(t, "long")
	t.Parallel()
	withLocalDisks := func(w *World) *World {
		n := len(w.hosts)
		w.ledger.localDisks = true
		for _, h := range w.hosts {
			w.offers = append(w.offers, vms.Offer(h.peer.Name, 2))
		}
		w.bootstrap()
		w.own(1).user = vms.User{Orders: 1, Count: uint8(n), Image: true}
		w.apply(VMCommand, 1)
		w.runUntil(func() bool { return w.hosts[1].runs != nil && len(w.hosts[1].runs.Clusters) == 1 && w.agreed(n) })
		w.packets = nil
		return w
	}
	openings := []*Opening{
		{Name: "3 nodes with VMs on local disks", build: func() *World { return withLocalDisks(New(3, 1)) }},
		{Name: "3 groups of 1 with VMs on local disks", build: func() *World { return withLocalDisks(NewGroups(3, 1, 3)) }},
	}
	tried, r := Walks(openings, 1, 200, time.Hour, "", nil)
	t.Logf("%d walks: %d events, %d views decided", tried, r.Events, r.Views)
	if r.Violation != nil {
		t.Fatalf("seed %d: %v", tried, r.Violation)
	}
}
