package plane

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
)

// Subnet returns the subnet that selects the rail's interface. It is invalid if the rail names its interface. The two
// forms cannot be confused, because the name of an interface contains no slash.
func (r *Rail) Subnet() netip.Prefix {
	subnet, _ := netip.ParsePrefix(r.Interface)
	return subnet.Masked()
}

// FindLink looks up the rail's interface. If several interfaces have an address in the rail's subnet, it returns the
// one with the best address. Among equals it prefers one that can carry packets, and then the oldest. The error is a
// MissingError if there is no such interface.
func (r *Rail) FindLink() (Link, error) {
	if !r.Subnet().IsValid() {
		return FindLink(r.Interface)
	}
	link, _, err := r.findLinkInSubnet()
	return link, err
}

// findLinkInSubnet implements FindLink for a rail with a subnet. It also returns the rank of the best address.
func (r *Rail) findLinkInSubnet() (Link, addressRank, error) {
	subnet := r.Subnet()
	all, err := Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, familyOf(subnet.Addr())) })
	if err != nil {
		return Link{}, rankUnusable, fmt.Errorf("list the addresses of this host: %w", err)
	}
	var candidates []netlink.Addr
	links := map[int]netlink.Link{}
	for _, a := range all {
		if !subnet.Contains(ipOf(&a)) {
			continue
		}
		if l, err := netlink.LinkByIndex(a.LinkIndex); err == nil { // Otherwise the interface was removed just now.
			candidates, links[a.LinkIndex] = append(candidates, a), l
		}
	}
	slices.SortStableFunc(candidates, func(a, b netlink.Addr) int {
		return cmp.Or(cmp.Compare(fitnessOf(links[b.LinkIndex]), fitnessOf(links[a.LinkIndex])), cmp.Compare(a.LinkIndex, b.LinkIndex))
	})
	best, rank := bestAddress(candidates, r.Address, r.Known)
	if i := slices.IndexFunc(candidates, func(a netlink.Addr) bool { return ipOf(&a) == best }); i >= 0 {
		return LinkOf(links[candidates[i].LinkIndex]), rank, nil
	}
	what := "no interface has an address in " + subnet.String()
	if r.Address.IsValid() {
		what = fmt.Sprintf("no interface has the address %s in %s", r.Address, subnet)
	}
	return Link{}, rankUnusable, &MissingError{what, "choose a subnet that `ip -br address` lists"}
}

// fitnessOf rates whether an interface can carry a rail. Higher is better. A port of a bond or bridge may keep an old
// address, but its packets go to its master.
func fitnessOf(l netlink.Link) int {
	switch link := LinkOf(l); {
	case l.Attrs().MasterIndex != 0:
		return 0
	case !link.Up:
		return 1
	case !link.Carrier:
		return 2
	}
	return 3
}

// adoptKnownAddress makes the address that peers knew the home of a rail with a subnet, once the host has that address.
// The daemon may have started while only another interface had an address in the subnet.
func (b *Binding) adoptKnownAddress(name string) {
	if b.configured || b.home == b.known || !b.subnet.Contains(b.known) {
		return
	}
	if _, ok := workingLinkWith(name, b.known); ok {
		b.home = b.known
	}
}

// workingLinkWith returns the device that has an address of a subnet, and reports whether it exists and has a carrier.
func workingLinkWith(subnet string, address netip.Addr) (Link, bool) {
	link, rank, err := (&Rail{Interface: subnet, Known: address}).findLinkInSubnet()
	return link, err == nil && rank == rankKnown && link.Carrier
}

// currentLink looks up the device of a rail that is not absent. A rail with a subnet follows its address to another
// device, such as a new bridge. If no device has had that address for addressGrace, the rail moves to the device of an
// address that may replace it, until its home address returns. Otherwise it keeps its device.
func (b *Binding) currentLink(name string, now rules.Time) (Link, error) {
	if b.subnet.IsValid() && b.home.IsValid() && b.home != b.Address {
		if link, ok := workingLinkWith(name, b.home); ok {
			return link, nil
		}
	}
	link, err := (&Rail{Interface: name, Address: b.Address}).FindLink()
	if !b.subnet.IsValid() || !isMissing(err) {
		return link, err
	}
	if !b.configured && b.lostAt != 0 && now.Since(b.lostAt) >= addressGrace {
		link, rank, err := (&Rail{Interface: name, Known: b.home}).findLinkInSubnet()
		if err == nil && (rank > rankService || !b.home.IsValid()) {
			return link, nil
		}
	}
	if l, err := netlink.LinkByIndex(b.Link.Index); err == nil {
		return LinkOf(l), nil
	}
	return link, err
}
