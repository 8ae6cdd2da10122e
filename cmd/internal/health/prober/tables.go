package prober

import (
	"net/netip"
	"time"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// tables holds the sockets with which one batch of queries reads the kernel's devices, routes and neighbors. Each of
// its methods can wait for the kernel's RTNL lock.
type tables struct {
	neighbors int // neighbors is a netlink socket. It also serves for the ioctls of devices.

	// The remaining fields are set only if the batch needs routes.
	routes  *netlink.Handle
	packets int // packets is a packet socket that receives nothing, or -1.
}

func openTables(needsRoutes bool) (_ querier, err error) {
	t := &tables{packets: -1}
	if t.neighbors, err = openSocket(unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE); err == nil && needsRoutes {
		err = t.openForRoutes()
	}
	if err != nil {
		t.close()
		return nil, err
	}
	return t, nil
}

func (t *tables) openForRoutes() (err error) {
	if t.packets, err = openSocket(unix.AF_PACKET, unix.SOCK_DGRAM, 0); err != nil {
		return err
	}
	if t.routes, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
		return err
	}
	return t.routes.SetSocketTimeout(netlink.GetSocketTimeout())
}

func (t *tables) close() {
	if t.routes != nil {
		t.routes.Close()
	}
	for _, fd := range []int{t.neighbors, t.packets} {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
}

// answer fills in the results of the queries. If it has asked a new peer for its hardware address, it leaves time for
// the reply.
func (t *tables) answer(queries []query) {
	own, usesNeighbors := map[int][6]byte{}, map[int]bool{} // The keys of both maps are devices.
	mustWait := false
	for i := range queries {
		q := &queries[i]
		if _, known := own[q.device]; !known {
			own[q.device] = t.ethernetAddress(q.name)
			usesNeighbors[q.device] = t.routes != nil && t.usesNeighbors(q.device)
		}
		q.fromMAC = own[q.device]
		switch {
		case !q.needsRoute:
			e := readEntry(t.neighbors, neighbor{q.device, q.hop})
			q.state, q.toMAC = e.state, e.mac
		case usesNeighbors[q.device]:
			q.hop, q.err = t.nextHop(q)
			mustWait = t.resolveNewPeer(q) || mustWait
		}
	}
	if mustWait {
		time.Sleep(arpReplyWait)
	}
}

// usesNeighbors reports whether the kernel resolves and verifies the neighbors on a device.
func (t *tables) usesNeighbors(device int) bool {
	link, err := t.routes.LinkByIndex(device)
	return err == nil && link.Attrs().RawFlags&(unix.IFF_NOARP|unix.IFF_POINTOPOINT|unix.IFF_LOOPBACK) == 0
}

// nextHop returns the neighbor to which the kernel sends a query's ping, or the zero address if that neighbor must be
// left to the kernel. With a wrong prefix, the peer's address can be this host's broadcast address, whose entry must
// not change.
func (t *tables) nextHop(q *query) (netip.Addr, error) {
	options := &netlink.RouteGetOptions{SrcAddr: q.from.AsSlice()}
	if q.peer.Is6() && q.peer.IsLinkLocalUnicast() {
		options.OifIndex = q.device
	}
	routes, err := t.routes.RouteGetWithOptions(q.peer.AsSlice(), options)
	if err != nil || len(routes) == 0 {
		return netip.Addr{}, err
	}
	route, hop := &routes[0], q.peer
	if route.Type != unix.RTN_UNICAST || route.LinkIndex != q.device || route.Via != nil {
		return netip.Addr{}, nil
	}
	if gateway, ok := netip.AddrFromSlice(route.Gw); ok {
		hop = gateway.Unmap()
	}
	return hop, nil
}

// resolveNewPeer sends the ARP request that replaces a broadcast, and reports whether it has done so. It first creates
// the unresolved entry that the ping would create, because the kernel ignores a reply for which it has no entry. It
// changes nothing if an entry exists.
func (t *tables) resolveNewPeer(q *query) bool {
	if q.hop != q.peer || !q.hop.Is4() || q.fromMAC == [6]byte{} {
		return false
	}
	empty := &netlink.Neigh{LinkIndex: q.device, IP: q.hop.AsSlice(), State: netlink.NUD_NONE}
	return t.routes.NeighAdd(empty) == nil && sendARP(t.packets, q) == nil
}

// ethernetAddress returns the current address of the named device, or zero if it has no Ethernet address.
func (t *tables) ethernetAddress(device string) [6]byte {
	var request struct { // This is struct ifreq.
		device  [unix.IFNAMSIZ]byte
		kind    uint16
		address [6]byte
		_       [16]byte
	}
	copy(request.device[:], device)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(t.neighbors), unix.SIOCGIFHWADDR, uintptr(unsafe.Pointer(&request)))
	if errno != 0 || request.kind != unix.ARPHRD_ETHER {
		return [6]byte{}
	}
	return request.address
}
