package fence

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// TestBridgeLearnsFromAnnouncement puts the fences of two copies of one VM on a bridge. The bridge must learn the port
// of the copy that is announced, and the fence of the other copy must not repeat the announcement.
func TestBridgeLearnsFromAnnouncement(t *testing.T) {
	planetest.NeedBPF(t)
	planetest.NewWire(t)
	bridge := &netlink.Bridge{Name: "bridge0"}
	must.Do(t, netlink.LinkAdd(bridge))
	must.Do(t, netlink.LinkSetUp(bridge))
	var taps []*netlink.Tuntap
	for _, name := range []string{"old", "new"} {
		tap := &netlink.Tuntap{Name: name, Mode: netlink.TUNTAP_MODE_TAP, NonPersist: true, Queues: 1}
		must.Do(t, netlink.LinkAdd(tap))
		defer tap.Fds[0].Close()
		must.Do(t, errors.Join(netlink.LinkSetMaster(tap, bridge), netlink.LinkSetUp(tap)))
		must.Do(t, (&Fence{MAC: fencedMAC, Address: fencedIP}).Hang(name))
		taps = append(taps, tap)
	}
	for _, tap := range taps {
		must.Do(t, Announce(tap.Name, fencedMAC))
		for deadline := time.Now().Add(10 * time.Second); learnedPort(t) != tap.Index; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("the bridge has the VM at port %d, want %s at %d", learnedPort(t), tap.Name, tap.Index)
			}
		}
	}
	for _, tap := range taps {
		if c, err := Count(tap.Name); err != nil || c != (Counts{Passed: 1}) {
			t.Errorf("the fence on %s counted %+v, %v; want only its own announcement", tap.Name, c, err)
		}
	}
}

// learnedPort returns the index of the bridge port that has the fenced VM's MAC address, or 0.
func learnedPort(t *testing.T) int {
	t.Helper()
	entries, err := netlink.NeighList(0, unix.AF_BRIDGE)
	must.Do(t, err)
	for _, e := range entries {
		if bytes.Equal(e.HardwareAddr, fencedMAC) {
			return e.LinkIndex
		}
	}
	return 0
}
