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

// checkBonds returns an error if a bond that carries an interface's packets would lose frames under the options.
func checkBonds(link *Link, opt *Options) error {
	if opt.Attach == AttachSocket || link.Kind == "device" {
		return nil
	}
	all, err := Dump(netlink.LinkList)
	if err != nil {
		return fmt.Errorf("list the interfaces below %s: %w", link.Name, err)
	}
	for _, bond := range bondsBelow(link.Index, all) {
		switch {
		// Such a bond sends with the MAC addresses of all ports but receives on only one, and a peer's kernel replies
		// to the address from which a frame came.
		case bond.Mode == netlink.BOND_MODE_BALANCE_TLB && bond.AllSlavesActive != 1:
			return fmt.Errorf("interface %s: the balance-tlb bond %s drops the replies that arrive at its inactive ports: "+
				"set its option all_slaves_active to 1, or choose another bonding mode", link.Name, bond.Name)
		// Such a bond receives at the MAC addresses of all ports, and only a TC program learns that they are this
		// host's.
		case bond.Mode == netlink.BOND_MODE_BALANCE_ALB && (opt.Attach == AttachNative || opt.Attach == AttachGeneric):
			return fmt.Errorf("interface %s: attach %q does not work on the balance-alb bond %s: choose attach %q",
				link.Name, opt.Attach, bond.Name, AttachTC)
		}
	}
	return nil
}

// bondsBelow returns the interface with the given index if it is a bond. Otherwise it returns the bonds below its
// parent or, for a bridge, below its ports. The kernel allows no cycle among stacked interfaces.
func bondsBelow(index int, all []netlink.Link) (bonds []*netlink.Bond) {
	for _, l := range all {
		a := l.Attrs()
		if bond, ok := l.(*netlink.Bond); ok && a.Index == index {
			return []*netlink.Bond{bond}
		}
		switch {
		case a.MasterIndex == index:
			bonds = append(bonds, bondsBelow(a.Index, all)...)
		case a.Index == index && (l.Type() == "vlan" || l.Type() == "macvlan") && a.NetNsID < 0:
			bonds = append(bonds, bondsBelow(a.ParentIndex, all)...)
		}
	}
	return bonds
}
