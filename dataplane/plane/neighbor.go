package plane

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
)

// ResolveMAC returns the Ethernet address of a neighbor on link. It makes the kernel ask for the address, which needs
// CAP_NET_ADMIN, and waits for the answer until ctx ends.
func ResolveMAC(ctx context.Context, link Link, neighbor netip.Addr) ([6]byte, error) {
	for asked := false; ctx.Err() == nil; asked = true {
		known, err := Dump(func() ([]netlink.Neigh, error) { return netlink.NeighList(link.Index, familyOf(neighbor)) })
		if err != nil {
			return [6]byte{}, fmt.Errorf("list the neighbors on %s: %w", link.Name, err)
		}
		for _, n := range known {
			if n.IP.Equal(neighbor.AsSlice()) && len(n.HardwareAddr) == 6 {
				return [6]byte(n.HardwareAddr), nil
			}
		}
		if !asked {
			if err := netlink.NeighSet(&netlink.Neigh{LinkIndex: link.Index, IP: neighbor.AsSlice(), Flags: netlink.NTF_USE}); err != nil {
				return [6]byte{}, fmt.Errorf("ask for the MAC address of %s on %s: %w", neighbor, link.Name, err)
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	return [6]byte{}, fmt.Errorf("find the MAC address of %s on %s: %w", neighbor, link.Name, ctx.Err())
}
