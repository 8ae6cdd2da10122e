package kernel

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// followRoutes applies the route changes that the kernel has reported. The BPF programs follow a new next hop on the
// same device without the daemon, but not a route that moves to another device or disappears.
func (k *Plane) followRoutes() {
	for _, r := range k.rails {
		r.peers.followRoutes()
	}
}

// followRoutes looks up the slots again whose address or next hop is covered by a route that changed. Other routes cost
// no lookup, because a host that runs a routing daemon may see many changes.
func (p *peers) followRoutes() {
	var changed []netip.Prefix
	lost := p.routes.Each(func(kind uint16, body []byte) {
		if kind != unix.RTM_NEWROUTE && kind != unix.RTM_DELROUTE {
			return
		}
		if to, ok := routeDestination(body); ok {
			changed = append(changed, to)
		}
	})
	p.stale = p.stale || lost
	if len(changed) == 0 {
		return
	}
	err := p.resolve(func(s *peerPath) bool {
		return slices.ContainsFunc(changed, func(to netip.Prefix) bool {
			return to.Contains(s.at.UDP.Addr().Unmap()) || to.Contains(s.hop) || to.Contains(p.own)
		})
	})
	p.stale = p.stale || err != nil
}

// routeDestination returns the destination of the route in a netlink message, or false if it is no IP route.
func routeDestination(body []byte) (netip.Prefix, bool) {
	if len(body) < unix.SizeofRtMsg {
		return netip.Prefix{}, false
	}
	header := nl.DeserializeRtMsg(body)
	attributes, err := nl.ParseRouteAttr(body[unix.SizeofRtMsg:])
	if err != nil {
		return netip.Prefix{}, false
	}
	var to netip.Addr // a default route has no RTA_DST
	switch header.Family {
	case unix.AF_INET:
		to = netip.IPv4Unspecified()
	case unix.AF_INET6:
		to = netip.IPv6Unspecified()
	}
	for _, a := range attributes {
		if a.Attr.Type == unix.RTA_DST {
			to, _ = netip.AddrFromSlice(a.Value)
		}
	}
	prefix := netip.PrefixFrom(to, int(header.Dst_len))
	return prefix, prefix.IsValid()
}

// gatewayOf returns the gateway of a route, or false if the destination is on the link. An IPv4 route may have an IPv6
// gateway, as with unnumbered BGP.
func gatewayOf(route *netlink.Route) (netip.Addr, bool) {
	ip := route.Gw
	if via, ok := route.Via.(*netlink.Via); ok {
		ip = via.Addr
	}
	gateway, ok := netip.AddrFromSlice(ip)
	return gateway.Unmap(), ok
}
