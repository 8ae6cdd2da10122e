package prober

import (
	"errors"
	"net/netip"
	"time"
	"unsafe"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// tables holds the sockets with which one batch of queries reads the kernel's devices, routes and neighbors. Each of
// its methods can wait for the kernel's RTNL lock.
type tables struct {
	ioctls int // ioctls is an IPv4 socket that sends nothing.

	// The remaining fields are set only if the batch needs routes.
	routes    *netlink.Handle
	neighbors *nl.NetlinkSocket
	packets   int // packets is a packet socket that receives nothing, or -1.
}

func openTables(needsRoutes bool) (_ querier, err error) {
	t := &tables{packets: -1}
	if t.ioctls, err = openSocket(unix.AF_INET, unix.SOCK_DGRAM, 0); err == nil && needsRoutes {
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
	if t.neighbors, err = nl.Subscribe(unix.NETLINK_ROUTE); err != nil { // Without groups, the socket receives only answers.
		return err
	}
	return errors.Join(t.routes.SetSocketTimeout(netlink.GetSocketTimeout()), t.neighbors.SetReceiveTimeout(&nl.SocketTimeoutTv))
}

func (t *tables) close() {
	if t.routes != nil {
		t.routes.Close()
	}
	if t.neighbors != nil {
		t.neighbors.Close()
	}
	for _, fd := range []int{t.ioctls, t.packets} {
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
		case q.hop.Is4() && q.fromMAC != [6]byte{}: // Before Linux 6.8, SIOCGARP overruns its field with an InfiniBand address.
			q.toMAC = t.dynamicEntry(q.name, q.hop)
		case q.needsRoute && usesNeighbors[q.device]:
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
	if hop.Is6() && t.mayBeStatic(neighbor{q.device, hop}) { // An IPv4 entry is read before each request instead.
		return netip.Addr{}, nil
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

// mayBeStatic returns false only if an IPv6 neighbor has no entry, or one that the kernel verifies.
func (t *tables) mayBeStatic(n neighbor) bool {
	request := nl.NewNetlinkRequest(unix.RTM_GETNEIGH, 0)
	request.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_ROUTE: {Socket: t.neighbors}}
	request.AddData(&netlink.Ndmsg{Family: unix.AF_INET6, Index: uint32(n.device)})
	request.AddData(nl.NewRtAttr(netlink.NDA_DST, n.address.AsSlice()))
	answers, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWNEIGH)
	if err != nil || len(answers) == 0 {
		return !errors.Is(err, unix.ENOENT)
	}
	entry, err := netlink.NeighDeserialize(answers[0])
	return err != nil || entry.State&(netlink.NUD_PERMANENT|netlink.NUD_NOARP) != 0
}

// hardwareAddress has the layout of a struct sockaddr that holds a hardware address.
type hardwareAddress struct {
	kind uint16
	data [14]byte
}

// ethernet returns the address, or zero if it is of another kind.
func (a *hardwareAddress) ethernet() (mac [6]byte) {
	if a.kind == unix.ARPHRD_ETHER {
		copy(mac[:], a.data[:])
	}
	return mac
}

// ethernetAddress returns the current address of the named device, or zero if it has no Ethernet address.
func (t *tables) ethernetAddress(device string) [6]byte {
	var request struct { // This is struct ifreq.
		device  [unix.IFNAMSIZ]byte
		address hardwareAddress
		_       [8]byte
	}
	copy(request.device[:], device)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(t.ioctls), unix.SIOCGIFHWADDR, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return [6]byte{}
	}
	return request.address.ethernet()
}

// dynamicEntry returns the Ethernet address that the kernel has for an IPv4 neighbor. It returns zero if the entry is
// missing, unresolved or static. Unlike a netlink request, the ioctl leaves no garbage to collect.
func (t *tables) dynamicEntry(device string, address netip.Addr) [6]byte {
	const complete, permanent = 0x02, 0x04 // These are ATF_COM and ATF_PERM.
	var request struct {                   // This is struct arpreq.
		neighbor unix.RawSockaddrInet4
		address  hardwareAddress
		flags    int32
		_        unix.RawSockaddrInet4
		device   [unix.IFNAMSIZ]byte
	}
	request.neighbor = unix.RawSockaddrInet4{Family: unix.AF_INET, Addr: address.As4()}
	copy(request.device[:], device)
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(t.ioctls), unix.SIOCGARP, uintptr(unsafe.Pointer(&request)))
	if errno != 0 || request.flags&(complete|permanent) != complete {
		return [6]byte{}
	}
	return request.address.ethernet()
}
