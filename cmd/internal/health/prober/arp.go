package prober

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
)

// arpRequest asks a peer for its hardware address.
type arpRequest struct {
	device int
	from   netip.Addr
	to     rules.Endpoint
}

// arpSender holds the sockets for one batch of requests.
type arpSender struct {
	tables  *netlink.Handle
	packets int // packets is a packet socket that receives nothing.
}

func openARPSender() (s arpSender, err error) {
	if s.tables, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
		return s, err
	}
	_ = s.tables.SetSocketTimeout(netlink.GetSocketTimeout()) // It rejects only a timeout below 1 µs.
	if s.packets, err = openSocket(unix.AF_PACKET); err != nil {
		s.tables.Close()
	}
	return s, err
}

func (s arpSender) close() {
	s.tables.Close()
	unix.Close(s.packets)
}

// sendAll sends the requests that replace a broadcast, and reports whether it has sent any.
func (s arpSender) sendAll(requests []arpRequest) (sent bool) {
	own := map[int][]byte{} // own holds the result of hardwareAddress for each device.
	for _, q := range requests {
		if _, known := own[q.device]; !known {
			own[q.device] = s.hardwareAddress(q.device)
		}
		if own[q.device] != nil && s.isOnLink(q) && s.addEmptyEntry(q) {
			sent = s.send(q, own[q.device]) == nil || sent
		}
	}
	return sent
}

// hardwareAddress returns the address of a device that broadcasts ARP requests over Ethernet, and otherwise nil.
func (s arpSender) hardwareAddress(device int) []byte {
	link, err := s.tables.LinkByIndex(device)
	if err != nil || link.Attrs().EncapType != "ether" || link.Attrs().RawFlags&(unix.IFF_NOARP|unix.IFF_POINTOPOINT) != 0 {
		return nil
	}
	return link.Attrs().HardwareAddr
}

// isOnLink reports whether the kernel would send a ping straight to the peer, through the request's device. With a
// wrong prefix, the peer's address can be this host's broadcast address, whose entry must not change.
func (s arpSender) isOnLink(q arpRequest) bool {
	routes, err := s.tables.RouteGetWithOptions(q.to.UDP.Addr().Unmap().AsSlice(), &netlink.RouteGetOptions{SrcAddr: q.from.AsSlice()})
	if err != nil || len(routes) == 0 {
		return false
	}
	route := &routes[0]
	return route.Type == unix.RTN_UNICAST && route.LinkIndex == q.device && route.Gw == nil && route.Via == nil
}

// addEmptyEntry creates the unresolved neighbor entry that the ping would create, because the kernel ignores a reply
// for which it has no entry. It returns false, and changes nothing, if an entry exists.
func (s arpSender) addEmptyEntry(q arpRequest) bool {
	return s.tables.NeighAdd(&netlink.Neigh{LinkIndex: q.device, IP: q.to.UDP.Addr().Unmap().AsSlice(), State: netlink.NUD_NONE}) == nil
}

// send sends an ARP request (RFC 826) to the peer alone, as the kernel does when it verifies an entry.
func (s arpSender) send(q arpRequest, own []byte) error {
	const macLength, ipLength, operationRequest = 6, 4, 1
	packet := binary.BigEndian.AppendUint16(nil, unix.ARPHRD_ETHER)
	packet = append(binary.BigEndian.AppendUint16(packet, unix.ETH_P_IP), macLength, ipLength)
	packet = binary.BigEndian.AppendUint16(packet, operationRequest)
	packet = slices.Concat(packet, own, q.from.AsSlice(), make([]byte, macLength), q.to.UDP.Addr().Unmap().AsSlice())
	return unix.Sendto(s.packets, packet, 0, linkAddress(unix.ETH_P_ARP, q.device, q.to.MAC))
}
