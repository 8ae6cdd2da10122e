package plane

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
)

// LocalEndpoints returns the endpoint at which peers reach this node on each rail. Its address is the configured one,
// or the best global address of the interface, with IPv4 before IPv6. The address may be missing if no level uses UDP.
// The endpoint of an absent rail is zero. If all rails are absent, the error is a MissingError.
func LocalEndpoints(opt Options) ([]rules.Endpoint, error) {
	bindings, err := BindRails(&opt)
	if err != nil {
		return nil, err
	}
	all := make([]rules.Endpoint, len(bindings))
	for i, b := range bindings {
		if all[i].MAC = b.Link.MAC; b.Address.IsValid() {
			all[i].UDP = netip.AddrPortFrom(b.Address, opt.Port)
		}
	}
	return all, checkRailsDistinct(&opt, bindings, all)
}

// FirstEndpoint returns the endpoint of the first rail that is not absent, given the result of LocalEndpoints.
func FirstEndpoint(all []rules.Endpoint) rules.Endpoint { return cmp.Or(all...) }

// checkRailsDistinct returns an error if two rails cannot be distinguished by a frame's destination address.
func checkRailsDistinct(opt *Options, bindings []Binding, all []rules.Endpoint) error {
	for i := range all {
		for j := range i {
			one, other := opt.Rails[j].Interface, opt.Rails[i].Interface
			switch {
			case one == other:
				return fmt.Errorf("interface %s is listed twice: each rail needs its own interface", one)
			case !bindings[i].IsAbsent() && bindings[i].Link.Index == bindings[j].Link.Index:
				return sharedInterfaceError(one, other, &bindings[i].Link)
			case all[i].UDP.IsValid() && all[i].UDP == all[j].UDP:
				return fmt.Errorf("interfaces %s and %s have the same address %s: each rail needs its own address", one, other, all[i].UDP.Addr())
			case opt.Transport == TransportEther && all[i].MAC == all[j].MAC && all[i] != rules.Endpoint{}:
				return fmt.Errorf(
					"interfaces %s and %s have the same hardware address, but over Ethernet each rail needs its own: choose transport %q",
					one, other, TransportUDP)
			}
		}
	}
	return nil
}

func sharedInterfaceError(one, other string, link *Link) error {
	return fmt.Errorf("the entries %s and %s of interfaces both select %s: each rail needs its own interface", one, other, link.Name)
}

// addressRank rates how suitable an address is as this node's address. Higher is better, and the first of equal
// addresses wins.
type addressRank uint8

const (
	rankUnusable  addressRank = iota // not global, or duplicate address detection failed
	rankService                      // a service address, which may move to another host
	rankTemporary                    // deprecated, temporary (IPv6 privacy) or secondary
	rankSLAAC                        // generated from a router's prefix, so names rarely resolve to it
	rankDHCPv6
	rankHost
	rankKnown // the address that peers already know this node by
)

// rankOf rates an address. It recognizes a service address, such as one from keepalived, pacemaker or an administrator,
// by its label or because it is a permanent address with a full-length prefix. An address from DHCP may also have a
// full-length prefix, but is not permanent.
func rankOf(a *netlink.Addr) addressRank {
	ones, bits := a.Mask.Size()
	switch {
	case a.Flags&unix.IFA_F_DADFAILED != 0, a.Scope != unix.RT_SCOPE_UNIVERSE:
		return rankUnusable
	case ones == bits && a.Flags&unix.IFA_F_PERMANENT != 0, strings.Contains(a.Label, ":"):
		return rankService
	// IFA_F_TEMPORARY has the same value as IFA_F_SECONDARY.
	case a.Flags&(unix.IFA_F_DEPRECATED|unix.IFA_F_TEMPORARY) != 0:
		return rankTemporary
	case a.IP.To4() != nil || a.Flags&unix.IFA_F_PERMANENT != 0:
		return rankHost
	case ones == bits:
		return rankDHCPv6
	}
	return rankSLAAC
}

// localAddress returns want if it is valid and the interface has it. If want is not valid, it returns the interface's
// best address, preferring IPv4 to IPv6. While the best address is tentative, the error is a MissingError, because the
// node would otherwise keep a worse address.
func (b *Binding) localAddress(want, home netip.Addr) (netip.Addr, error) {
	link := &b.Link
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		list, err := b.listAddresses(family)
		if err != nil {
			return netip.Addr{}, err
		}
		best, rank := bestAddress(slices.DeleteFunc(slices.Clone(list), isTentative), want, home)
		if pending, pendingRank := bestAddress(list, want, home); pendingRank > rank {
			return netip.Addr{}, &MissingError{fmt.Sprintf("address %s of interface %s is still tentative", pending, link.Name),
				"duplicate address detection ends a second or two after the interface has a carrier"}
		}
		if best.IsValid() {
			return best, nil
		}
	}
	if want.IsValid() {
		return netip.Addr{}, &MissingError{fmt.Sprintf("interface %s has no address %s, which the configuration requires", link.Name, want),
			"add the address to the interface, or remove `address` if the file is shared by all nodes"}
	}
	return netip.Addr{}, &MissingError{
		fmt.Sprintf("interface %s has no global address", link.Name), "add one, or choose transport \"" + TransportEther + "\"",
	}
}

// findAddress returns want, or the best address of the family if want is not valid, together with its rank. The result
// is invalid if there is no such address. home is the address that peers know this node by, if any.
func (b *Binding) findAddress(family int, want, home netip.Addr) (best netip.Addr, rank addressRank, err error) {
	list, err := b.listAddresses(family)
	best, rank = bestAddress(slices.DeleteFunc(list, isTentative), want, home)
	return best, rank, err
}

// listAddresses returns the addresses of the device among which the rail may choose.
func (b *Binding) listAddresses(family int) ([]netlink.Addr, error) {
	list, err := Dump(func() ([]netlink.Addr, error) {
		return netlink.AddrList(&netlink.Dummy{Index: b.Link.Index}, family)
	})
	if err != nil {
		return nil, fmt.Errorf("read addresses of interface %s: %w", b.Link.Name, err)
	}
	return slices.DeleteFunc(list, func(a netlink.Addr) bool { return b.subnet.IsValid() && !b.subnet.Contains(ipOf(&a)) }), nil
}

func ipOf(a *netlink.Addr) netip.Addr {
	ip, _ := netip.AddrFromSlice(a.IP)
	return ip.Unmap()
}

// isTentative reports whether duplicate address detection is running or has failed. No socket can bind to such an
// address.
func isTentative(a netlink.Addr) bool { return a.Flags&unix.IFA_F_TENTATIVE != 0 }

// bestAddress makes the choice of findAddress from a list.
func bestAddress(list []netlink.Addr, want, home netip.Addr) (best netip.Addr, bestRank addressRank) {
	for i := range list {
		a := &list[i]
		ip, rank := ipOf(a), rankOf(a)
		if want.IsValid() {
			// The loopback interface has every address in 127.0.0.0/8.
			found := want == ip || a.Scope == unix.RT_SCOPE_HOST && a.IPNet.Contains(want.AsSlice())
			if found {
				return want, rank
			}
			continue
		}
		if ip == home && rank > rankService {
			rank = rankKnown
		}
		if rank > bestRank {
			best, bestRank = ip, rank
		}
	}
	return best, bestRank
}

func familyOf(a netip.Addr) int {
	if a.Unmap().Is4() {
		return netlink.FAMILY_V4
	}
	return netlink.FAMILY_V6
}
