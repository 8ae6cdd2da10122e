package qemu

import (
	"os"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"rollcall/tests/must"
)

// TestTap: whatever machines come and go, the host keeps its hardware address at the bridge, and the bridge its MTU.
func TestTap(t *testing.T) {
	runtime.LockOSThread() // until the thread ends with the test, and the namespace with that
	if _, err := netns.New(); err != nil {
		if os.Getenv("ROLLCALL_REQUIRE_BPF") == "1" {
			t.Fatal(err)
		}
		t.Skip("needs root, to make a network namespace: ", err)
	}
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}
	card := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0", MTU: 9000, HardwareAddr: []byte{0xfc, 0, 0, 0, 0, 1}}, PeerName: "cable"}
	must.Do(t, netlink.LinkAdd(bridge))
	must.Do(t, netlink.LinkAdd(card))
	must.Do(t, netlink.LinkSetMaster(card, bridge))
	expect := func(when, address string, mtu int) {
		t.Helper()
		now, err := netlink.LinkByName("br0")
		must.Do(t, err)
		if is := now.Attrs(); is.HardwareAddr.String() != address || is.MTU != mtu {
			t.Errorf("%s the bridge has the address %v and the MTU %d, want %s and %d", when, is.HardwareAddr, is.MTU, address, mtu)
		}
	}
	expect("before", "fc:00:00:00:00:01", 9000)
	first, err := Tap("vm1", "br0")
	must.Do(t, err)
	defer first.Close()
	second, err := Tap("vm2", "br0")
	must.Do(t, err)
	expect("with machines", "fc:00:00:00:00:01", 9000)

	must.Do(t, netlink.LinkDel(card)) // a bridge without a card, as for machines of one host alone
	expect("with machines alone", "fe:ff:ff:ff:ff:ff", 9000)
	second.Close()
	expect("with one of them", "fe:ff:ff:ff:ff:ff", 9000)
}
