package prober

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// solicit asks the next hop of a query to confirm its hardware address, as the kernel does when it verifies an entry.
// The rail must just have sent a ping. With IPv4, that proves that this host still has the address which the request
// announces.
func (r *rail) solicit(q *query) error {
	if q.hop.Is4() && (q.fromMAC == [6]byte{} || q.toMAC == [6]byte{}) {
		return nil
	}
	s, err := r.socket(neighborSocket)
	switch {
	case err != nil:
		return err
	case q.hop.Is4():
		return sendARP(s.fd, q)
	}
	return sendNeighborSolicitation(s.fd, q)
}

// sendARP sends an ARP request (RFC 826) to the next hop alone.
func sendARP(fd int, q *query) error {
	const macLength, ipLength, operationRequest = 6, 4, 1
	packet := binary.BigEndian.AppendUint16(make([]byte, 0, 8), unix.ARPHRD_ETHER)
	packet = append(binary.BigEndian.AppendUint16(packet, unix.ETH_P_IP), macLength, ipLength)
	packet = binary.BigEndian.AppendUint16(packet, operationRequest)
	packet = slices.Concat(packet, q.fromMAC[:], q.from.AsSlice(), make([]byte, macLength), q.hop.AsSlice())
	return unix.Sendto(fd, packet, 0, linkAddress(unix.ETH_P_ARP, q.device, q.toMAC))
}

// sendNeighborSolicitation sends a unicast solicitation (RFC 4861). The kernel adds the checksum and the hardware
// addresses, and refuses a source address that this host has lost.
func sendNeighborSolicitation(fd int, q *query) error {
	const typeSolicitation, optionSourceAddress = 135, 1
	packet := append([]byte{typeSolicitation, 7: 0}, q.hop.AsSlice()...)
	if q.fromMAC != [6]byte{} { // A neighbor that has forgotten this host can then reply without a multicast.
		packet = append(append(packet, optionSourceAddress, 1), q.fromMAC[:]...)
	}
	source := unix.PktInfo6(&unix.Inet6Pktinfo{Addr: q.from.As16(), Ifindex: uint32(q.device)})
	return unix.Sendmsg(fd, packet, source, &unix.SockaddrInet6{Addr: q.hop.As16()}, 0)
}

// setUpICMPv6 makes a raw socket receive nothing, and send with the hop limit that neighbor discovery requires.
func setUpICMPv6(fd int) error {
	var blockAll unix.ICMPv6Filter
	for i := range blockAll.Data {
		blockAll.Data[i] = 1<<32 - 1
	}
	return cmp.Or(unix.SetsockoptICMPv6Filter(fd, unix.IPPROTO_ICMPV6, unix.ICMPV6_FILTER, &blockAll),
		unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_UNICAST_HOPS, 255))
}

// readTrustedFor returns a time for which Linux certainly trusts a neighbor's reply, which is 12 s by default. The kernel
// picks a random time of at least half of base_reachable_time_ms.
func (r *rail) readTrustedFor() time.Duration {
	family, milliseconds := "ipv6", int64(30_000)
	if r.isIPv4() {
		family = "ipv4"
	}
	text, _ := os.ReadFile(fmt.Sprintf("/proc/sys/net/%s/neigh/%s/base_reachable_time_ms", family, r.Interface))
	_, _ = fmt.Sscan(string(text), &milliseconds) // After any error, Linux's default applies.
	return time.Duration(milliseconds) * time.Millisecond * 2 / 5
}
