package plane

import (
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
// The error is a MissingError if an interface or an address may still appear.
func LocalEndpoints(opt Options) ([]rules.Endpoint, error) {
	all := make([]rules.Endpoint, len(opt.Rails))
	for i, r := range opt.Rails {
		link, err := FindLink(r.Interface)
		if err != nil {
			return nil, err
		}
		all[i].MAC = link.MAC
		addr, err := localAddress(link, r.Address, r.Known)
		switch {
		case err == nil:
			all[i].UDP = netip.AddrPortFrom(addr, opt.Port)
		case opt.UsesUDP() || r.Address.IsValid():
			return nil, err
		}
	}
	return all, apart(&opt, all)
}

// apart says which rails could not be told from each other by the address that a frame came to.
func apart(opt *Options, all []rules.Endpoint) error {
	for i := range all {
		for j := range i {
			one, other := opt.Rails[j].Interface, opt.Rails[i].Interface
			switch {
			case one == other:
				return fmt.Errorf("interface %s is named twice: each rail is an interface of its own", one)
			case all[i].UDP.IsValid() && all[i].UDP == all[j].UDP:
				return fmt.Errorf("interfaces %s and %s have the same address %s: rails are told apart by it", one, other, all[i].UDP.Addr())
			case opt.Transport == TransportEther && all[i].MAC == all[j].MAC:
				return fmt.Errorf("interfaces %s and %s have the same hardware address: over Ethernet rails are told apart by it, choose transport %q", one, other, TransportUDP)
			}
		}
	}
	return nil
}

// standing is how well an address serves others to reach this node by; of equals the first is taken.
type standing uint8

const (
	useless   standing = iota // from elsewhere, or for now
	ofService                 // it moves to another host with the service that it belongs to
	forAWhile                 // on its way out, for IPv6 privacy, or beside another one of the same network
	bySLAAC                   // the host made it up from a router's prefix, so names rarely resolve to it
	byDHCPv6
	ofHost
	known // the one that others know this node by
)

// standingOf tells an address of the host from one that keepalived, pacemaker or an administrator lends it for a
// service: those are for ever, and have a network of their own alone, or a label of their own. An address that DHCP
// gives may be alone in its network, too, and is not for ever.
func standingOf(a *netlink.Addr) standing {
	ones, bits := a.Mask.Size()
	switch {
	case a.Flags&unix.IFA_F_DADFAILED != 0, a.Scope != unix.RT_SCOPE_UNIVERSE:
		return useless
	case ones == bits && a.Flags&unix.IFA_F_PERMANENT != 0, strings.Contains(a.Label, ":"):
		return ofService
	case a.Flags&(unix.IFA_F_DEPRECATED|unix.IFA_F_TEMPORARY) != 0: // the latter stands for IFA_F_SECONDARY, too
		return forAWhile
	case a.IP.To4() != nil || a.Flags&unix.IFA_F_PERMANENT != 0:
		return ofHost
	case ones == bits:
		return byDHCPv6
	}
	return bySLAAC
}

// localAddress finds the interface's address: want, where that is valid, else its own, IPv4 before IPv6. While the best
// address is tentative, the error is a MissingError, because the node would keep a lesser address that it took now.
func localAddress(link Link, want, home netip.Addr) (netip.Addr, error) {
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		list, err := listAddresses(link, family)
		if err != nil {
			return netip.Addr{}, err
		}
		best, of := bestAddress(slices.DeleteFunc(slices.Clone(list), isTentative), want, home)
		if coming, better := bestAddress(list, want, home); better > of {
			return netip.Addr{}, &MissingError{fmt.Sprintf("address %s of interface %s is still tentative", coming, link.Name),
				"duplicate address detection ends a second or two after the interface has a carrier"}
		}
		if best.IsValid() {
			return best, nil
		}
	}
	if want.IsValid() {
		return netip.Addr{}, &MissingError{fmt.Sprintf("interface %s has no address %s, which the configuration names for this node alone", link.Name, want),
			"leave `address` out of a file for all nodes, or give the interface that one"}
	}
	return netip.Addr{}, &MissingError{fmt.Sprintf("interface %s has no global address", link.Name), "give it one, or choose transport \"" + TransportEther + "\""}
}

// findAddress finds want, or where that is not valid the address of a family that others should use, and tells how well
// it serves. It is not valid where there is none. Home is the one that others know this node by, if any.
func findAddress(link Link, family int, want, home netip.Addr) (best netip.Addr, of standing, err error) {
	list, err := listAddresses(link, family)
	best, of = bestAddress(slices.DeleteFunc(list, isTentative), want, home)
	return best, of, err
}

func listAddresses(link Link, family int) ([]netlink.Addr, error) {
	list, err := Dump(func() ([]netlink.Addr, error) {
		return netlink.AddrList(&netlink.Dummy{LinkAttrs: netlink.LinkAttrs{Index: link.Index}}, family)
	})
	if err != nil {
		return nil, fmt.Errorf("read addresses of interface %s: %w", link.Name, err)
	}
	return list, nil
}

// isTentative reports whether duplicate address detection is running or has failed. No socket can bind to such an
// address.
func isTentative(a netlink.Addr) bool { return a.Flags&unix.IFA_F_TENTATIVE != 0 }

// bestAddress makes the choice of findAddress from a list.
func bestAddress(list []netlink.Addr, want, home netip.Addr) (best netip.Addr, of standing) {
	for i := range list {
		a := &list[i]
		ip, _ := netip.AddrFromSlice(a.IP)
		ip = ip.Unmap()
		is := standingOf(a)
		if want.IsValid() {
			there := want == ip || a.Scope == unix.RT_SCOPE_HOST && a.IPNet.Contains(want.AsSlice()) // as all of 127.0.0.0/8
			if there {
				return want, is
			}
			continue
		}
		if ip == home && is > ofService {
			is = known
		}
		if is > of {
			best, of = ip, is
		}
	}
	return best, of
}

func familyOf(a netip.Addr) int {
	if a.Unmap().Is4() {
		return netlink.FAMILY_V4
	}
	return netlink.FAMILY_V6
}
