package plane

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Leg is a further interface of a rail that is given as a subnet. It has an address in that subnet, but in another
// network than the rail's own address. A head node with an interface in each rack has a leg for each rack but one.
// Peers know the node by the rail's address alone, and their frames for that address arrive at the legs too.
type Leg struct {
	Link    Link
	Address netip.Addr // Address is the leg's best address in the subnet.
}

// Legs returns the legs of a rail that uses the given interface and address, in the order of their indexes. There are
// none if the subnet or the address is invalid.
func Legs(subnet netip.Prefix, link Link, address netip.Addr) ([]Leg, error) {
	if !subnet.IsValid() || !address.IsValid() {
		return nil, nil
	}
	all, err := Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, familyOf(address)) })
	if err != nil {
		return nil, fmt.Errorf("list the addresses of this host: %w", err)
	}
	siblings := siblingsAmong(all, link, address)
	byLink := map[int][]netlink.Addr{}
	for _, a := range all {
		isSibling := slices.ContainsFunc(siblings, func(l Link) bool { return l.Index == a.LinkIndex })
		if a.LinkIndex != link.Index && !isSibling && subnet.Contains(ipOf(&a)) && !isTentative(a) {
			byLink[a.LinkIndex] = append(byLink[a.LinkIndex], a)
		}
	}
	var legs []Leg
	for _, index := range slices.Sorted(maps.Keys(byLink)) {
		best, _ := bestAddress(byLink[index], netip.Addr{}, netip.Addr{})
		if l, err := netlink.LinkByIndex(index); err == nil && best.IsValid() && receivesFromPeers(l) { // It may be gone by now.
			legs = append(legs, Leg{LinkOf(l), best})
		}
	}
	return legs, nil
}

// receivesFromPeers reports whether packets of other hosts can enter this host's network stack at an interface. Those
// of a port go to its bond or bridge.
func receivesFromPeers(l netlink.Link) bool {
	return l.Attrs().MasterIndex == 0 && l.Attrs().Flags&net.FlagLoopback == 0 && l.Type() != "dummy"
}

// InterfaceTo returns the interface through which the kernel sends packets to another host, or "" if there is none.
// from is the source address, and may be invalid.
func InterfaceTo(address, from netip.Addr) string {
	routes, err := netlink.RouteGetWithOptions(address.AsSlice(), &netlink.RouteGetOptions{SrcAddr: from.AsSlice()})
	if err != nil || len(routes) == 0 || routes[0].Type != unix.RTN_UNICAST {
		return ""
	}
	link, err := netlink.LinkByIndex(routes[0].LinkIndex)
	if err != nil {
		return ""
	}
	return link.Attrs().Name
}
