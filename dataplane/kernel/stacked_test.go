package kernel

import (
	"errors"
	"fmt"
	"net"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// stackRail makes a device on top of the wire the only rail. It skips the test if the kernel lacks that type of device.
// TestInfiniBand in tests/vm runs these tests on kernels that have the types.
func stackRail(t *testing.T, end int, o *plane.Options, device netlink.Link) {
	t.Helper()
	err := netlink.LinkAdd(device)
	if errors.Is(err, unix.EOPNOTSUPP) {
		must.SkipForHost(t, "this kernel has no %s devices", device.Type())
	}
	name := device.Attrs().Name
	must.Do(t, errors.Join(err, planetest.LinkUp(name), planetest.AddAddress(name, fmt.Sprintf("10.98.0.%d/24", end+1))))
	o.Rails = []plane.Rail{{Interface: name}}
}

func TestStackedTunnelIsServed(t *testing.T) {
	w, pair, roster := newPair(t, func(end int, o *plane.Options) {
		stackRail(t, end, o, &netlink.Iptun{
			Name: "ipip0", TxQLen: -1,
			Local: net.IPv4(10, 77, 0, byte(1+end)), Remote: net.IPv4(10, 77, 0, byte(2-end)),
		})
	})
	w.Enter(t, 0)
	pair[0].heartbeat(t, roster)
	pair[0].awaitReply(t, 1, 1)
}

// The wire drops the frames of both ends unless their VLAN tag has the priority that the egress map assigns to 6.
func TestStackedVLANTagHasPriority(t *testing.T) {
	const priority = 5
	w, pair, roster := newPair(t, func(end int, o *plane.Options) {
		o.Transport, o.Attach, o.Pacer = plane.TransportEther, plane.AttachTC, plane.PacerKernel
		stackRail(t, end, o, &netlink.Vlan{
			Name: "vlan7", ParentIndex: linkOf(t, planetest.Interface).Attrs().Index, TxQLen: -1,
			VlanId: 7, EgressQosMap: map[uint32]uint32{6: priority},
		})
		dropUnless(t, skbVLANTag, priority<<13|7)
	})
	w.Enter(t, 0)
	pair[0].Stamp(0)
	must.Do(t, pair[0].Apply(clockHeartbeats(roster)))
	pair[0].awaitCount(t, rules.ReasonReplyTaken, 3)
}
