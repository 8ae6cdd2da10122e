package prober

import (
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
)

const (
	// neighborLife is the time after which Linux may forget an unused neighbor (the default of gc_stale_time).
	neighborLife = time.Minute
	// arpReplyWait is the time that pings leave for the replies to ARP requests.
	arpReplyWait = 2 * time.Millisecond
	// resolveTimeout is the longest time for which pings wait for the resolver.
	resolveTimeout = 250 * time.Millisecond
)

// resolver makes the kernel learn the hardware addresses of new peers without broadcasts. The kernel would broadcast
// one ARP request for each pair of nodes, so a full group that starts would send 32,640 of them to every host. The
// resolver instead sends each request to the hardware address in the peer's endpoint.
//
// The resolver writes no hardware address to the neighbor table, because a wrong one would cut off jobs. The kernel
// learns it from the peer's reply. After any failure, the kernel broadcasts as usual, so errors are ignored.
//
// IPv6 needs no resolver, because it solicits a neighbor through a multicast group that few hosts join.
type resolver struct {
	pinged map[neighbor]time.Time // pinged holds the time of the last ping to each recent peer.
	busy   atomic.Bool            // busy is true while a goroutine sends requests.
}

// neighbor identifies a peer by the index of a device and an IPv4 address.
type neighbor struct {
	device  int
	address [4]byte
}

// arpRequest asks a peer for its hardware address.
type arpRequest struct {
	device int
	from   netip.Addr
	to     rules.Endpoint
}

// requestsFor records the peers of a batch, and returns a request for each one that has not been pinged recently.
func (r *resolver) requestsFor(rails []rail, pings []Ping, now time.Time) (requests []arpRequest) {
	for _, p := range pings {
		address := p.To.UDP.Addr().Unmap()
		if p.Rail < 0 || p.Rail >= len(rails) || !rails[p.Rail].usesUDP || !rails[p.Rail].isIPv4() {
			continue
		}
		if !address.Is4() || p.To.MAC == [6]byte{} {
			continue
		}
		peer := neighbor{rails[p.Rail].device.index, address.As4()}
		if now.Sub(r.pinged[peer]) >= neighborLife {
			requests = append(requests, arpRequest{peer.device, rails[p.Rail].Address.Unmap(), p.To})
		}
		r.pinged[peer] = now
	}
	if len(requests) > 0 {
		maps.DeleteFunc(r.pinged, func(_ neighbor, at time.Time) bool { return now.Sub(at) >= neighborLife })
	}
	return requests
}

// resolve sends the requests and leaves time for the replies. Netlink takes the kernel's RTNL lock, which a stuck
// driver can hold, so a goroutine does the work. While that goroutine is stuck, resolve returns immediately.
func (r *resolver) resolve(requests []arpRequest) {
	if len(requests) == 0 || r.busy.Load() {
		return
	}
	sender, err := openARPSender()
	if err != nil {
		return
	}
	r.busy.Store(true)
	done := make(chan struct{})
	go func() {
		defer sender.close() // Closing a packet socket takes milliseconds, so it comes last.
		defer close(done)
		defer r.busy.Store(false)
		if sender.sendAll(requests) {
			time.Sleep(arpReplyWait)
		}
	}()
	select {
	case <-done:
	case <-time.After(resolveTimeout):
	}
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

// isOnLink reports whether the kernel would send a ping straight to the peer, through the request's device.
func (s arpSender) isOnLink(q arpRequest) bool {
	routes, err := s.tables.RouteGetWithOptions(q.to.UDP.Addr().Unmap().AsSlice(), &netlink.RouteGetOptions{SrcAddr: q.from.AsSlice()})
	return err == nil && len(routes) > 0 && routes[0].LinkIndex == q.device && routes[0].Gw == nil && routes[0].Via == nil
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
