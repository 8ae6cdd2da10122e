package plane

import (
	"fmt"

	"github.com/vishvananda/netlink"
)

// checkNotInVRF returns an error if an interface belongs to a VRF or is one. The daemon's sockets and its route lookups
// use the default routing domain, in which the interface's addresses do not exist.
func checkNotInVRF(link *Link) error {
	l, err := netlink.LinkByIndex(link.Index)
	if err == nil && l.Type() != "vrf" && l.Attrs().MasterIndex != 0 {
		l, err = netlink.LinkByIndex(l.Attrs().MasterIndex)
	}
	if err != nil || l.Type() != "vrf" { // If an interface was removed just now, the search for its address reports that.
		return nil
	}
	return fmt.Errorf("interface %s belongs to the VRF %s, and Rollcall does not support VRFs: list an interface that is in no VRF",
		link.Name, l.Attrs().Name)
}
