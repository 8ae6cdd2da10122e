package kernel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// peers maintains one rail's entries in rc_peer, which hold the headers that the programs need to send to each slot. It
// looks up a slot's route when the slot appears in a roster and when a route that covers it changes, and it resolves
// unknown hardware addresses. It keeps a hardware address that the kernel has forgotten, because the address is most
// likely still correct.
type peers struct {
	peerMap   *ebpf.Map
	opt       *plane.Options
	rail      int
	own       netip.Addr // this node's address on the rail
	link      plane.Link
	group     [6]byte    // the group's multicast address, or zero
	slots     []peerPath // indexed by level * 256 + slot; ends with the highest level that has had a roster
	written   []peer     // the map's contents for slots, if synced is true; the rest is then empty
	synced    bool
	neighbors *plane.Watcher // neighbor changes, which never wake the daemon
	routes    *plane.Watcher // route changes, which wake the daemon
	stale     bool           // true if changes were lost or could not be applied
	missing   bool           // true if the last resolveMissing found unknown addresses
	checked   rules.Time
	renewed   rules.Time // when routes or neighbors were last refreshed
}

// peerPath describes how frames reach one slot.
type peerPath struct {
	at       rules.Endpoint
	inRoster bool
	routed   bool // true once the route has been looked up
	self     bool
	gateway  bool       // true if hop is a gateway and the kernel has a route through it
	out      plane.Link // the outgoing device
	hop      netip.Addr // the next hop; invalid over Ethernet and for this node
	mac      [6]byte    // the next hop's hardware address, or zero if unknown
	err      error      // why the programs cannot reach the slot, or nil
}

// neighborPollInterval is the minimum time between two reads of neighbor notifications. Those notifications do not wake
// the daemon, because they are too frequent.
const neighborPollInterval = 100 * time.Millisecond

// peerRefreshInterval is the minimum time between two attempts to reread all routes or to resolve unknown neighbors.
const peerRefreshInterval = time.Second

func newPeers(m *ebpf.Map, opt *plane.Options, r *railState) (*peers, error) {
	w, err := plane.NewWatcher(unix.RTMGRP_NEIGH)
	if err != nil {
		return nil, err
	}
	routes, err := plane.NewWatcher(unix.RTMGRP_IPV4_ROUTE | unix.RTMGRP_IPV6_ROUTE)
	if err != nil {
		w.Close()
		return nil, err
	}
	return &peers{peerMap: m, opt: opt, rail: r.number, own: opt.Rails[r.number].Address, link: r.Link, neighbors: w, routes: routes}, nil
}

// setRoster updates the slots of a level.
func (p *peers) setRoster(level uint8, r *rules.Roster) error {
	if more := (int(level)+1)*rules.Slots - len(p.slots); more > 0 { // Most nodes only ever need level 0.
		p.slots, p.written = append(p.slots, make([]peerPath, more)...), append(p.written, make([]peer, more)...)
	}
	own := p.slots[int(level)*rules.Slots:][:rules.Slots]
	for slot := range own {
		switch path, s := &own[slot], r.At(uint16(slot)); {
		case s == nil || len(s.Rails) <= p.rail:
			*path = peerPath{}
		case !path.inRoster || path.at != s.Rails[p.rail]:
			*path = peerPath{at: s.Rails[p.rail], inRoster: true}
		}
	}
	return p.resolve(func(s *peerPath) bool { return !s.routed || s.err != nil })
}

// rebind applies a change of the rail's device or address.
func (p *peers) rebind(to *plane.Binding) error {
	macChanged := p.link.MAC != to.Link.MAC
	p.link, p.own = to.Link, to.Address
	if err := p.reroute(); err != nil {
		return err
	}
	if macChanged {
		p.announce()
	}
	return nil
}

// setMulticast sets the address that reaches all members of the group.
func (p *peers) setMulticast(group [6]byte) error {
	p.group = group
	return p.write()
}

// reroute looks up the route of every slot.
func (p *peers) reroute() error { return p.resolve(func(*peerPath) bool { return true }) }

// resolve looks up the routes of the slots for which needed returns true, and updates the map. It skips the other
// slots, because each lookup is a netlink request that a leader has to wait for.
func (p *peers) resolve(needed func(*peerPath) bool) error {
	var selected []int
	for slot := range p.slots {
		if s := &p.slots[slot]; s.inRoster && needed(s) {
			selected = append(selected, slot)
		}
	}
	if len(selected) > 0 {
		if err := p.readNeighbors(p.routeAll(selected)); err != nil {
			return err
		}
		p.resolveMissing()
	}
	return p.write()
}

// routeAll updates and returns the paths to the given slots. The lookups share a socket, because opening one costs
// several times as much as a lookup, and a joining node looks up its whole group before it confirms the roster.
func (p *peers) routeAll(slots []int) (paths []*peerPath) {
	tables, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		tables = &netlink.Handle{} // Each lookup then opens a socket, and reports its own failure.
	}
	defer tables.Close()
	_ = tables.SetSocketTimeout(netlink.GetSocketTimeout()) // It rejects only a timeout below 1 µs.
	for _, slot := range slots {
		s := &p.slots[slot]
		p.route(tables, s, p.usesEthernet(slot))
		s.routed, paths = true, append(paths, s)
	}
	return paths
}

// usesEthernet reports whether frames to a slot use the Ethernet transport, which only level 0 can.
func (p *peers) usesEthernet(slot int) bool {
	return p.opt.Transport == plane.TransportEther && slot < rules.Slots
}

// route updates the path to a slot. If there is currently no route, for example while an address or a link is down, it
// keeps the previous path, which may still deliver frames.
func (p *peers) route(tables *netlink.Handle, s *peerPath, ether bool) {
	s.gateway = false // Without a route, the kernel could not route for the programs.
	previous := *s
	p.lookUp(tables, s, ether)
	switch known := previous.hop.IsValid() && previous.err == nil; {
	case known && s.err != nil:
		*s = previous
	case known && (s.hop != previous.hop || s.out.Index != previous.out.Index):
		s.mac = [6]byte{} // It belongs to the previous next hop.
	}
}

// lookUp asks the kernel for a slot's outgoing device and next hop.
func (p *peers) lookUp(tables *netlink.Handle, s *peerPath, ether bool) {
	s.self, s.hop, s.out, s.err = false, netip.Addr{}, p.link, nil
	if p.link.Index == 0 { // The rail is absent.
		s.err = plane.ErrNoAddress
		return
	}
	if ether {
		s.self, s.mac = s.at.MAC == p.link.MAC, s.at.MAC
		return
	}
	addr := s.at.UDP.Addr().Unmap()
	if s.self = addr == p.own; s.self {
		return
	}
	if !addr.IsValid() || addr.Is4() != p.own.Is4() {
		s.err = plane.ErrNoAddress
		return
	}
	how := &netlink.RouteGetOptions{SrcAddr: p.own.AsSlice()}
	if addr.IsLinkLocalUnicast() {
		how.OifIndex = p.link.Index
	}
	found, err := tables.RouteGetWithOptions(addr.AsSlice(), how)
	if err != nil || len(found) == 0 {
		s.err = fmt.Errorf("no route to %s: %w", addr, err)
		return
	}
	s.hop = addr
	if gateway, ok := gatewayOf(&found[0]); ok {
		s.hop, s.gateway = gateway, true
	}
	if found[0].LinkIndex == p.link.Index {
		if s.hop == addr && s.mac == [6]byte{} && p.link.Layer().Ethernet {
			s.mac = s.at.MAC // Use the roster's address until the neighbor table has one.
		}
		return
	}
	l, err := tables.LinkByIndex(found[0].LinkIndex)
	if err != nil {
		s.err = fmt.Errorf("route to %s: %w", addr, err)
		return
	}
	s.out = plane.LinkOf(l)
}

// follow applies the neighbor and route changes since the last call. A later call retries anything that fails.
func (p *peers) follow(now rules.Time) {
	if now.Since(p.checked) < neighborPollInterval {
		return
	}
	p.checked = now
	p.followRoutes() // A daemon that is always busy never polls in Wait.
	changed := false
	lost := p.neighbors.Each(func(kind uint16, body []byte) {
		if kind != unix.RTM_NEWNEIGH {
			return
		}
		if n, err := netlink.NeighDeserialize(body); err == nil {
			changed = p.updateNeighbor(n) || changed
		}
	})
	p.stale = p.stale || lost
	if now.Since(p.renewed) >= peerRefreshInterval {
		p.renewed = now
		if p.stale {
			p.stale = p.reroute() != nil
			return
		}
		if p.missing { // Scanning all slots would cost more than the rest of a wake-up.
			p.resolveMissing()
		}
	}
	if changed {
		p.stale = p.write() != nil || p.stale
	}
}

func (p *peers) updateNeighbor(n *netlink.Neigh) (changed bool) {
	addr, mac, ok := neighborAddresses(n)
	if !ok {
		return false
	}
	for slot := range p.slots {
		if s := &p.slots[slot]; s.hop == addr && s.out.Index == n.LinkIndex && s.mac != mac {
			s.mac, changed = mac, true
		}
	}
	return changed
}

// write writes the changed headers to the map.
func (p *peers) write() error {
	for slot := range p.slots {
		now := p.header(&p.slots[slot], p.usesEthernet(slot))
		if p.synced && p.written[slot] == now {
			continue
		}
		p.written[slot] = now
		if err := p.put(slot, &p.written[slot]); err != nil {
			return err
		}
	}
	for slot := len(p.slots); !p.synced && slot < rules.Levels*rules.Slots; slot++ {
		if err := p.put(slot, &peer{}); err != nil {
			return err
		}
	}
	p.synced = true
	return nil
}

// put writes one header to the map. After a failure, the map's contents count as unknown.
func (p *peers) put(slot int, header *peer) error {
	if err := p.peerMap.Put(uint32(slot*rules.RailsMax+p.rail), plane.BytesOf(header)); err != nil {
		p.synced = false
		return fmt.Errorf("write the header of slot %d to the BPF map: %w", slot, err)
	}
	return nil
}

// header builds the header for a slot. Over Ethernet, this node's own slot gets the header for the group's multicast
// address. A UDP header may lack the hardware address, in which case the programs send through the kernel's routing.
func (p *peers) header(s *peerPath, ether bool) peer {
	switch {
	case !s.inRoster || s.err != nil:
		return peer{}
	case ether && s.self:
		if p.group == [6]byte{} {
			return peer{}
		}
		return etherPeer(p.link.Index, p.link.MAC, p.group, p.opt.EtherType)
	case s.self, ether && s.mac == [6]byte{}:
		return peer{}
	case ether:
		return etherPeer(p.link.Index, p.link.MAC, s.mac, p.opt.EtherType)
	}
	from := netip.AddrPortFrom(p.own, p.opt.Port)
	to := udpPeer(s.out.Index, s.out.MAC, s.mac, from, netip.AddrPortFrom(s.at.UDP.Addr().Unmap(), s.at.UDP.Port()), p.opt.DSCP)
	if s.gateway {
		to.header[viaGatewayAt] = 1
	}
	return to
}

func (p *peers) close() error { return errors.Join(p.neighbors.Close(), p.routes.Close()) }

// announce updates the peers' neighbor tables after this node's hardware address has changed. It sends each peer an
// address request, from which the peer learns the sender's address. A peer that misses the request recovers when it
// next resolves this node.
func (p *peers) announce() {
	var others []netip.Addr
	for slot := range p.slots {
		s := &p.slots[slot]
		neighbor := s.hop
		if !neighbor.IsValid() { // RPCs use IP even if frames do not.
			neighbor = s.at.UDP.Addr().Unmap()
		}
		switch {
		case !s.inRoster || s.self || !neighbor.IsValid():
		case neighbor.Is4():
			resolveNeighbor(p.link.Index, neighbor)
		default:
			others = append(others, neighbor)
		}
	}
	_ = solicit(p.link, p.own, others)
}

// solicit sends IPv6 neighbor solicitations (RFC 4861, section 4.3) from the given source address. The kernel's own
// solicitations would use the link-local address, unless a packet is waiting for the answer.
func solicit(link plane.Link, own netip.Addr, neighbors []netip.Addr) error {
	if len(neighbors) == 0 {
		return nil
	}
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_ICMPV6)
	if err != nil {
		return fmt.Errorf("open icmp socket: %w", err)
	}
	defer unix.Close(fd)
	const hops = 255 // Receivers ignore any lower hop limit.
	for option, value := range map[int]int{unix.IPV6_MULTICAST_HOPS: hops, unix.IPV6_MULTICAST_IF: link.Index} {
		if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, option, value); err != nil {
			return fmt.Errorf("set up icmp socket: %w", err)
		}
	}
	if err := unix.Bind(fd, &unix.SockaddrInet6{Addr: own.As16(), ZoneId: uint32(link.Index)}); err != nil {
		return fmt.Errorf("bind icmp socket to %s: %w", own, err)
	}
	for _, neighbor := range neighbors {
		const solicitation, sourceLink = 135, 1
		target := neighbor.As16()
		question := append([]byte{solicitation, 7: 0}, target[:]...) // The kernel fills in the checksum.
		question = append(append(question, sourceLink, 1), link.MAC[:]...)
		node := [16]byte{0xff, 0x02, 11: 1, 12: 0xff, 13: target[13], 14: target[14], 15: target[15]}
		if err := unix.Sendto(fd, question, unix.MSG_DONTWAIT, &unix.SockaddrInet6{Addr: node, ZoneId: uint32(link.Index)}); err != nil {
			return fmt.Errorf("solicit neighbor %s: %w", neighbor, err)
		}
	}
	return nil
}

// peer has the layout of struct rc_peer in bpf/packet/peer.h. It holds the headers for one slot.
type peer struct {
	ifindex   uint32
	transport uint32
	length    uint32
	sum       uint32
	header    [64]byte
}

const (
	ip4Header = 20
	ip6Header = 40
	udpHeader = 8
	hopLimit  = 64

	viaGatewayAt = 63 // the byte of peer.header that rc_via_gateway reads
)

// etherPeer builds the header for the Ethernet transport.
func etherPeer(ifindex int, from, to [6]byte, etherType uint16) peer {
	p := peer{ifindex: uint32(ifindex), transport: transportEther, length: plane.EtherHeader}
	b := append(p.header[:0], to[:]...)
	b = append(b, from[:]...)
	binary.BigEndian.AppendUint16(b, etherType)
	return p
}

// udpPeer builds the Ethernet, IP and UDP headers for the UDP transport.
func udpPeer(ifindex int, fromMAC, toMAC [6]byte, from, to netip.AddrPort, dscp int) peer {
	if from.Addr().Is4() {
		p := etherPeer(ifindex, fromMAC, toMAC, unix.ETH_P_IP)
		p.transport, p.length = transportUDP4, plane.EtherHeader+ip4Header+udpHeader
		b := p.header[plane.EtherHeader:]
		b[0], b[1] = 0x45, byte(dscp<<2)
		binary.BigEndian.PutUint16(b[2:], ip4Header+udpHeader+wire.FrameLen)
		b[6], b[8], b[9] = 0x40, hopLimit, unix.IPPROTO_UDP // 0x40: do not fragment
		put4(b[12:], from.Addr())
		put4(b[16:], to.Addr())
		binary.NativeEndian.PutUint16(b[10:], ^fold(sumOf(b[:ip4Header])))
		putUDP(b[ip4Header:], from, to)
		return p
	}
	p := etherPeer(ifindex, fromMAC, toMAC, unix.ETH_P_IPV6)
	p.transport, p.length = transportUDP6, plane.EtherHeader+ip6Header+udpHeader
	b := p.header[plane.EtherHeader:]
	binary.BigEndian.PutUint32(b, 6<<28|uint32(dscp)<<22)
	binary.BigEndian.PutUint16(b[4:], udpHeader+wire.FrameLen)
	b[6], b[7] = unix.IPPROTO_UDP, hopLimit
	put6(b[8:], from.Addr())
	put6(b[24:], to.Addr())
	putUDP(b[ip6Header:], from, to)
	pseudo := binary.BigEndian.AppendUint32(nil, udpHeader+wire.FrameLen)
	pseudo = binary.BigEndian.AppendUint32(pseudo, unix.IPPROTO_UDP)
	p.sum = uint32(fold(sumOf(b[8:ip6Header+udpHeader]) + sumOf(pseudo)))
	return p
}

func putUDP(b []byte, from, to netip.AddrPort) {
	binary.BigEndian.PutUint16(b, from.Port())
	binary.BigEndian.PutUint16(b[2:], to.Port())
	binary.BigEndian.PutUint16(b[4:], udpHeader+wire.FrameLen)
}

func put4(b []byte, a netip.Addr) { four := a.As4(); copy(b, four[:]) }

func put6(b []byte, a netip.Addr) { six := a.As16(); copy(b, six[:]) }

// sumOf adds 16-bit words in native byte order, as the kernel does.
func sumOf(b []byte) (s uint32) {
	for ; len(b) > 1; b = b[2:] {
		s += uint32(binary.NativeEndian.Uint16(b))
	}
	return s
}

func fold(s uint32) uint16 {
	for s > 0xffff {
		s = s&0xffff + s>>16
	}
	return uint16(s)
}
