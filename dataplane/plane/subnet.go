package plane

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
)

// Subnet returns the subnet that selects the rail's interface. It is invalid if the rail names its interface. The two
// forms cannot be confused, because the name of an interface contains no slash.
func (r *Rail) Subnet() netip.Prefix {
	subnet, _ := netip.ParsePrefix(r.Interface)
	return subnet.Masked()
}

// FindLink looks up the rail's interface. If several interfaces have an address in the rail's subnet, it returns the
// one with the best address, or the oldest one among equals. The error is a MissingError if there is no such interface.
func (r *Rail) FindLink() (Link, error) {
	subnet := r.Subnet()
	if !subnet.IsValid() {
		return FindLink(r.Interface)
	}
	all, err := Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, familyOf(subnet.Addr())) })
	if err != nil {
		return Link{}, fmt.Errorf("list the addresses of this host: %w", err)
	}
	all = slices.DeleteFunc(all, func(a netlink.Addr) bool { return !subnet.Contains(ipOf(&a)) })
	slices.SortStableFunc(all, func(a, b netlink.Addr) int { return cmp.Compare(a.LinkIndex, b.LinkIndex) })
	best, _ := bestAddress(all, r.Address, r.Known)
	if i := slices.IndexFunc(all, func(a netlink.Addr) bool { return ipOf(&a) == best }); i >= 0 {
		if l, err := netlink.LinkByIndex(all[i].LinkIndex); err == nil { // Otherwise the interface was removed just now.
			return LinkOf(l), nil
		}
	}
	what := "no interface has an address in " + subnet.String()
	if r.Address.IsValid() {
		what = fmt.Sprintf("no interface has the address %s in %s", r.Address, subnet)
	}
	return Link{}, &MissingError{what, "choose a subnet that `ip -br address` lists"}
}

// currentLink looks up the device of a rail that is not absent. A rail with a subnet follows its address to another
// device, such as a new bridge. While no device has that address, the rail keeps its device for as long as it exists.
func (b *Binding) currentLink(name string) (Link, error) {
	link, err := (&Rail{Interface: name, Address: b.Address}).FindLink()
	if !b.subnet.IsValid() || !isMissing(err) {
		return link, err
	}
	if l, err := netlink.LinkByIndex(b.Link.Index); err == nil {
		return LinkOf(l), nil
	}
	return (&Rail{Interface: name, Known: b.home}).FindLink()
}
