package qemu

import (
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"rollcall/tests/must"
)

// TestTapLeavesBridgeUnchanged checks that adding and removing tap devices changes neither the MAC address nor the MTU
// of the bridge.
func TestTapLeavesBridgeUnchanged(t *testing.T) {
	runtime.LockOSThread() // The thread is never unlocked, so it and its namespace end with the test.
	_, err := netns.New()
	must.Need(t, "needs root to create a network namespace", err)
	bridge := &netlink.Bridge{Name: "br0"}
	card := &netlink.Veth{Name: "eth0", MTU: 9000, HardwareAddr: []byte{0xfc, 0, 0, 0, 0, 1}, PeerName: "cable"}
	must.Do(t, netlink.LinkAdd(bridge))
	must.Do(t, netlink.LinkAdd(card))
	must.Do(t, netlink.LinkSetMaster(card, bridge))
	expect := func(when, address string, mtu int) {
		t.Helper()
		now, err := netlink.LinkByName("br0")
		must.Do(t, err)
		if attrs := now.Attrs(); attrs.HardwareAddr.String() != address || attrs.MTU != mtu {
			t.Errorf("%s: the bridge has address %v and MTU %d, want %s and %d", when, attrs.HardwareAddr, attrs.MTU, address, mtu)
		}
	}
	expect("before", "fc:00:00:00:00:01", 9000)
	first, err := Tap("vm1", "br0")
	must.Do(t, err)
	defer first.Close()
	second, err := Tap("vm2", "br0")
	must.Do(t, err)
	expect("with taps", "fc:00:00:00:00:01", 9000)

	must.Do(t, netlink.LinkDel(card)) // A bridge that only connects the VMs of one host has no uplink.
	expect("with taps and no uplink", "fe:ff:ff:ff:ff:ff", 9000)
	second.Close()
	expect("with one tap left", "fe:ff:ff:ff:ff:ff", 9000)
}
