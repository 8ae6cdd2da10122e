package plane

// This file checks the devices above and below a rail's interface. Only a setup in which the daemon cannot run prevents
// its start. Any other doubtful setup causes a fallback or a warning.

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// CheckStacking returns an error if the interface is a part of a setup that may lose frames in every attach mode.
func (l *Link) CheckStacking() error {
	if l.Index == 0 {
		return nil
	}
	return cmp.Or(l.checkNotInVRF(), l.checkBonds(checkRepliesArrive))
}

// CheckXDP returns an error if XDP would lose frames on the interface that TC receives.
func (l *Link) CheckXDP() error { return l.checkBonds(checkHasOneAddress) }

// WarnOfStacking sets or clears the warning for the result of CheckStacking.
func WarnOfStacking(rail int, l *Link, warn func(cause string, err error)) {
	warn(fmt.Sprint("stacking of rail ", rail), l.CheckStacking())
}

// checkNotInVRF returns an error if an interface belongs to a VRF or is one. The daemon's sockets and its route lookups
// use the default routing domain, in which the interface's addresses do not exist.
func (l *Link) checkNotInVRF() error {
	vrf, err := netlink.LinkByIndex(l.Index)
	if err == nil && vrf.Type() != "vrf" && vrf.Attrs().MasterIndex != 0 {
		vrf, err = netlink.LinkByIndex(vrf.Attrs().MasterIndex)
	}
	if err != nil || vrf.Type() != "vrf" { // The search for its address reports an interface that was just removed.
		return nil
	}
	return fmt.Errorf("interface %s belongs to the VRF %s, and Rollcall does not support VRFs: list an interface that is in no VRF",
		l.Name, vrf.Attrs().Name)
}

// checkAddressIsUsable returns an error if a VRF hides the interface's address from this process. It does not if the
// process runs in that VRF.
func (l *Link) checkAddressIsUsable(address netip.Addr) error {
	inVRF := l.checkNotInVRF()
	if inVRF == nil {
		return nil
	}
	socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(address, 0)))
	if err == nil {
		socket.Close()
	} else if errors.Is(err, unix.EADDRNOTAVAIL) {
		return inVRF
	}
	return nil
}

// checkRepliesArrive returns an error if a bond sends with the MAC addresses of all ports but receives on only one. A
// peer's kernel replies to the address from which a frame came.
func checkRepliesArrive(bond *netlink.Bond) error {
	if bond.Mode != netlink.BOND_MODE_BALANCE_TLB || bond.AllSlavesActive == 1 {
		return nil
	}
	return fmt.Errorf("the balance-tlb bond %s drops the replies that arrive at its inactive ports, so this node may fail as a leader: "+
		"run `ip link set %[1]s type bond all_slaves_active 1`, and add that option to the bond's configuration", bond.Name)
}

// checkHasOneAddress returns an error if a bond receives at the MAC addresses of all its ports. Only a TC program
// learns that they are this host's.
func checkHasOneAddress(bond *netlink.Bond) error {
	if bond.Mode != netlink.BOND_MODE_BALANCE_ALB {
		return nil
	}
	return fmt.Errorf("XDP cannot recognize the addresses of the ports of the balance-alb bond %s, so the node uses TC: set attach to %q",
		bond.Name, AttachAuto)
}

// checkBonds returns the first error that check finds among the bonds that carry the interface's packets.
func (l *Link) checkBonds(check func(*netlink.Bond) error) error {
	if !slices.Contains([]string{"bond", "bridge", "vlan", "macvlan"}, l.Kind) {
		return nil
	}
	all, err := Dump(netlink.LinkList)
	if err != nil {
		return fmt.Errorf("list the interfaces below %s: %w", l.Name, err)
	}
	for _, bond := range bondsBelow(l.Index, all) {
		if err := check(bond); err != nil {
			return fmt.Errorf("interface %s: %w", l.Name, err)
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
