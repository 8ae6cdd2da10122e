package netlab

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"

	"github.com/vishvananda/netlink"
)

// SimulatedPrefix contains the addresses of nodes that one process simulates in the router's namespace. Real nodes
// reach them through their default route, so the addresses need no entries in the neighbor table, which all namespaces
// of a host share.
var SimulatedPrefix = netip.MustParsePrefix("10.78.0.0/16")

// StartSimulator assigns all of SimulatedPrefix to the router and starts a command in the router's namespace. Only a
// network with several segments has a router.
func (n *Network) StartSimulator(c *exec.Cmd) error {
	err := inside(Namespace(n.config.Lab, routerName), func() error {
		lo, err := netlink.LinkByName("lo")
		if err != nil {
			return err
		}
		all := &net.IPNet{IP: SimulatedPrefix.Addr().AsSlice(), Mask: net.CIDRMask(SimulatedPrefix.Bits(), 32)}
		// On the loopback interface, the whole prefix becomes local.
		return netlink.AddrReplace(lo, &netlink.Addr{IPNet: all})
	})
	if err != nil {
		return fmt.Errorf("assign %s to the router of lab %s: %w", SimulatedPrefix, n.config.Lab, err)
	}
	return n.start(routerName, c.Start)
}
