package plane

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
)

// Siblings returns the other interfaces of this host that have the same link type as link and an address in the same
// subnet as address. Packets for address may arrive at any of them: by default Linux answers ARP requests for any local
// address on any interface, and it may route outgoing packets through a sibling, to which the replies then return.
func Siblings(link Link, address netip.Addr) ([]Link, error) {
	if !address.IsValid() || address.IsLinkLocalUnicast() {
		return nil, nil
	}
	all, err := Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, familyOf(address)) })
	if err != nil {
		return nil, fmt.Errorf("list the addresses of this host: %w", err)
	}
	return siblingsAmong(all, link, address), nil
}

// siblingsAmong implements Siblings, given all addresses of the host.
func siblingsAmong(all []netlink.Addr, link Link, address netip.Addr) []Link {
	own := slices.IndexFunc(all, func(a netlink.Addr) bool { return a.LinkIndex == link.Index && a.IP.Equal(address.AsSlice()) })
	if own < 0 {
		return nil
	}
	var siblings []Link
	for _, a := range all {
		shared := a.Contains(all[own].IP) || all[own].Contains(a.IP)
		if !shared || a.LinkIndex == link.Index || slices.ContainsFunc(siblings, func(l Link) bool { return l.Index == a.LinkIndex }) {
			continue
		}
		l, err := netlink.LinkByIndex(a.LinkIndex)
		if err != nil {
			continue // it was removed just now
		}
		if s := LinkOf(l); s.Header == link.Header && s.Kind != "dummy" {
			siblings = append(siblings, s)
		}
	}
	return siblings
}

// Dump calls list, which reads a table from the kernel, and repeats the call if the table changed meanwhile. After ten
// tries it accepts the last result, which may lack entries that were changing.
func Dump[T any](list func() ([]T, error)) (all []T, err error) {
	for range 10 {
		if all, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			return all, err
		}
	}
	return all, nil
}
