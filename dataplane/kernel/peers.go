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

// peers keeps one rail's part of rc_peer up to date: for every slot the header that leads a frame there, so that
// programs can send. It looks up the route to a slot when a roster names the slot and when a route that covers it
// changes, and it resolves hardware addresses that are not known. An address that is no longer known stays: it is most
// probably still right.
type peers struct {
	to      *ebpf.Map
	opt     *plane.Options
	rail    int
	own     netip.Addr // this node's address on the rail
	link    plane.Link
	group   [6]byte                           // multicast address of the own group; zero: none, or not over Ethernet
	slots   [rules.Levels * rules.Slots]reach // level * 256 + slot
	written [rules.Levels * rules.Slots]peer  // what the map holds, once all was written
	wrote   bool
	changes *plane.Watcher // of neighbours; it never wakes the daemon
	routes  *plane.Watcher // wakes the daemon, which then calls followRoutes
	stale   bool           // changes were lost, or could not be applied
	missing bool           // hardware addresses, when they were asked for last
	checked rules.Time
	renewed rules.Time // when routes were read, or neighbours asked for, last
}

// reach is how a slot is reached.
type reach struct {
	at      rules.Endpoint
	named   bool
	routed  bool // since it was named
	self    bool
	gateway bool       // hop is a gateway, and the kernel has a route through it
	out     plane.Link // device that frames leave by
	hop     netip.Addr // whose hardware address they need; invalid: the slot's own, or nobody's
	mac     [6]byte    // zero: not known
	why     error      // it is not reached by programs
}

// checkPeers is how often at most what the kernel learnt is looked at. It wakes nobody:
// neighbours come and go all the time.
const checkPeers = 100 * time.Millisecond

// renewPeers is how often at most routes are read, and unknown neighbours asked for.
const renewPeers = time.Second

func newPeers(m *ebpf.Map, opt *plane.Options, r *ownRail) (*peers, error) {
	w, err := plane.NewWatcher(unix.RTMGRP_NEIGH)
	if err != nil {
		return nil, err
	}
	routes, err := plane.NewWatcher(unix.RTMGRP_IPV4_ROUTE | unix.RTMGRP_IPV6_ROUTE)
	if err != nil {
		w.Close()
		return nil, err
	}
	return &peers{to: m, opt: opt, rail: r.number, own: opt.Rails[r.number].Address, link: r.Link, changes: w, routes: routes}, nil
}

// name says who has which slot of a level.
func (p *peers) name(level uint8, r *rules.Roster) error {
	own := p.slots[int(level)*rules.Slots:][:rules.Slots]
	for slot := range own {
		switch was, s := &own[slot], r.At(uint16(slot)); {
		case s == nil || len(s.Rails) <= p.rail:
			*was = reach{}
		case !was.named || was.at != s.Rails[p.rail]:
			*was = reach{at: s.Rails[p.rail], named: true}
		}
	}
	return p.find(func(s *reach) bool { return !s.routed || s.why != nil })
}

// rebind says that the rail is tied to another device, or address, or to what its device has become.
func (p *peers) rebind(to *plane.Binding) error {
	other := p.link.MAC != to.Link.MAC
	p.link, p.own = to.Link, to.Address
	if err := p.reroute(); err != nil {
		return err
	}
	if other {
		p.announce()
	}
	return nil
}

// join says what address leads to all members of the group.
func (p *peers) join(group [6]byte) error {
	p.group = group
	return p.write()
}

// reroute finds out for every slot where frames leave, and for whom.
func (p *peers) reroute() error { return p.find(func(*reach) bool { return true }) }

// find does so for the slots that need it. A leader waits for that, and each takes a question to the kernel.
func (p *peers) find(needed func(*reach) bool) error {
	found := false
	for slot := range p.slots {
		if s := &p.slots[slot]; s.named && needed(s) {
			p.route(s, p.ether(slot))
			s.routed, found = true, true
		}
	}
	if found {
		if err := p.learn(); err != nil {
			return err
		}
		p.ask()
	}
	return p.write()
}

// ether reports whether frames to a slot go over Ethernet, as those to the own group may.
func (p *peers) ether(slot int) bool {
	return p.opt.Transport == plane.TransportEther && slot < rules.Slots
}

// route finds the way to a slot. Where there is none any more, as while an address or a link is away, the last one
// stays: what the kernel sends by it may arrive all the same.
func (p *peers) route(s *reach, ether bool) {
	s.gateway = false // without a route, the kernel could not send for us
	was := *s
	p.lookUp(s, ether)
	switch known := was.hop.IsValid() && was.why == nil; {
	case known && s.why != nil:
		*s = was
	case known && (s.hop != was.hop || s.out.Index != was.out.Index):
		s.mac = [6]byte{} // that of the previous next hop
	}
}

// lookUp asks the kernel for the device and the next hop by which a slot is reached.
func (p *peers) lookUp(s *reach, ether bool) {
	s.self, s.hop, s.out, s.why = false, netip.Addr{}, p.link, nil
	if ether {
		s.self, s.mac = s.at.MAC == p.link.MAC, s.at.MAC
		return
	}
	addr := s.at.UDP.Addr().Unmap()
	if s.self = addr == p.own; s.self {
		return
	}
	if !addr.IsValid() || addr.Is4() != p.own.Is4() {
		s.why = plane.ErrNoAddress
		return
	}
	how := &netlink.RouteGetOptions{SrcAddr: p.own.AsSlice()}
	if addr.IsLinkLocalUnicast() {
		how.OifIndex = p.link.Index
	}
	found, err := netlink.RouteGetWithOptions(addr.AsSlice(), how)
	if err != nil || len(found) == 0 {
		s.why = fmt.Errorf("no route to %s: %w", addr, err)
		return
	}
	s.hop = addr
	if gateway, ok := gatewayOf(&found[0]); ok {
		s.hop, s.gateway = gateway, true
	}
	if found[0].LinkIndex == p.link.Index {
		if s.hop == addr && s.mac == [6]byte{} && p.link.Layer().Ethernet {
			s.mac = s.at.MAC // until the kernel's own word
		}
		return
	}
	l, err := netlink.LinkByIndex(found[0].LinkIndex)
	if err != nil {
		s.why = fmt.Errorf("route to %s: %w", addr, err)
		return
	}
	s.out = plane.LinkOf(l)
}

// learn takes the hardware addresses that the kernel knows.
func (p *peers) learn() error {
	if !p.opt.UsesUDP() {
		return nil
	}
	list, err := netlink.NeighList(0, netlink.FAMILY_ALL) // an IPv4 route may have an IPv6 gateway
	if err != nil {
		return fmt.Errorf("read neighbours: %w", err)
	}
	type neighbour struct {
		link int
		addr netip.Addr
	}
	known := make(map[neighbour][6]byte, len(list))
	for i := range list {
		if addr, mac, ok := knownAs(&list[i]); ok {
			known[neighbour{list[i].LinkIndex, addr}] = mac
		}
	}
	for slot := range p.slots {
		s := &p.slots[slot]
		if mac, ok := known[neighbour{s.out.Index, s.hop}]; ok {
			s.mac = mac
		}
	}
	return nil
}

// knownAs returns a neighbour's two addresses; false where the kernel does not know one.
func knownAs(n *netlink.Neigh) (netip.Addr, [6]byte, bool) {
	const known = netlink.NUD_REACHABLE | netlink.NUD_STALE | netlink.NUD_DELAY | netlink.NUD_PROBE | netlink.NUD_PERMANENT
	addr, ok := netip.AddrFromSlice(n.IP)
	if !ok || n.State&known == 0 || len(n.HardwareAddr) != 6 {
		return netip.Addr{}, [6]byte{}, false
	}
	return addr.Unmap(), [6]byte(n.HardwareAddr), true
}

// ask has the kernel ask for the hardware addresses that are missing. The answers come as changes of neighbours.
func (p *peers) ask() {
	p.missing = false
	for slot := range p.slots {
		if s := &p.slots[slot]; s.hop.IsValid() && s.why == nil && s.mac == [6]byte{} && s.out.Layer().Ethernet {
			p.missing = true
			askFor(s.out.Index, s.hop)
		}
	}
}

// askFor has the kernel ask for a neighbour. It fails where that is done already.
func askFor(link int, neighbour netip.Addr) {
	netlink.NeighSet(&netlink.Neigh{LinkIndex: link, IP: neighbour.AsSlice(), State: netlink.NUD_NONE, Flags: netlink.NTF_USE})
}

// follow takes in what the kernel learnt of neighbours and routes since the last time. What goes wrong is tried again.
func (p *peers) follow(now rules.Time) {
	if now.Since(p.checked) < checkPeers {
		return
	}
	p.checked = now
	p.followRoutes() // a daemon that is always busy never waits
	news := false
	lost := p.changes.Each(func(kind uint16, body []byte) {
		if kind != unix.RTM_NEWNEIGH {
			return
		}
		if n, err := netlink.NeighDeserialize(body); err == nil {
			news = p.learnt(n) || news
		}
	})
	p.stale = p.stale || lost
	if now.Since(p.renewed) >= renewPeers {
		p.renewed = now
		if p.stale {
			p.stale = p.reroute() != nil
			return
		}
		if p.missing { // else a daemon that wakes would go through all slots, more than it looks at otherwise
			p.ask()
		}
	}
	if news {
		p.stale = p.write() != nil || p.stale
	}
}

func (p *peers) learnt(n *netlink.Neigh) (news bool) {
	addr, mac, ok := knownAs(n)
	if !ok {
		return false
	}
	for slot := range p.slots {
		if s := &p.slots[slot]; s.hop == addr && s.out.Index == n.LinkIndex && s.mac != mac {
			s.mac, news = mac, true
		}
	}
	return news
}

// write gives the programs what has changed.
func (p *peers) write() error {
	for slot := range p.slots {
		now := p.header(&p.slots[slot], p.ether(slot))
		if p.wrote && p.written[slot] == now {
			continue
		}
		p.written[slot] = now
		if err := p.to.Put(uint32(slot*rules.RailsMax+p.rail), plane.BytesOf(&p.written[slot])); err != nil {
			p.wrote = false
			return fmt.Errorf("tell the kernel how slot %d is reached: %w", slot, err)
		}
	}
	p.wrote = true
	return nil
}

// header is what leads frames to the slot. That of the own slot, which nobody has to send to,
// leads to all of the group. Over UDP it may lack the hardware address: programs then have the kernel find that.
func (p *peers) header(s *reach, ether bool) peer {
	switch {
	case !s.named || s.why != nil:
		return peer{}
	case ether && s.self:
		if p.group == [6]byte{} {
			return peer{}
		}
		return byEther(p.link.Index, p.link.MAC, p.group, p.opt.EtherType)
	case s.self, ether && s.mac == [6]byte{}:
		return peer{}
	case ether:
		return byEther(p.link.Index, p.link.MAC, s.mac, p.opt.EtherType)
	}
	from := netip.AddrPortFrom(p.own, p.opt.Port)
	to := byUDP(s.out.Index, s.out.MAC, s.mac, from, netip.AddrPortFrom(s.at.UDP.Addr().Unmap(), s.at.UDP.Port()), p.opt.DSCP)
	if s.gateway {
		to.header[viaGatewayAt] = 1
	}
	return to
}

func (p *peers) close() error { return errors.Join(p.changes.Close(), p.routes.Close()) }

// announce has the others learn the hardware address of this node, which is another by now: they take it from whoever
// asks them for theirs. What is lost they find out when they look for this node.
func (p *peers) announce() {
	var others []netip.Addr
	for slot := range p.slots {
		s := &p.slots[slot]
		neighbour := s.hop
		if !neighbour.IsValid() { // daemons call each other also where frames need no address
			neighbour = s.at.UDP.Addr().Unmap()
		}
		switch {
		case !s.named || s.self || !neighbour.IsValid():
		case neighbour.Is4():
			askFor(p.link.Index, neighbour)
		default:
			others = append(others, neighbour)
		}
	}
	_ = solicit(p.link, p.own, others)
}

// solicit asks neighbours for their hardware addresses as the kernel does (RFC 4861, 4.3), but from an address of one's
// own choice. The kernel's questions come from the link-local one where nothing waits for the answer.
func solicit(link plane.Link, own netip.Addr, neighbours []netip.Addr) error {
	if len(neighbours) == 0 {
		return nil
	}
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_ICMPV6)
	if err != nil {
		return fmt.Errorf("open icmp socket: %w", err)
	}
	defer unix.Close(fd)
	const hops = 255 // less is not believed
	for option, value := range map[int]int{unix.IPV6_MULTICAST_HOPS: hops, unix.IPV6_MULTICAST_IF: link.Index} {
		if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, option, value); err != nil {
			return fmt.Errorf("set up icmp socket: %w", err)
		}
	}
	if err := unix.Bind(fd, &unix.SockaddrInet6{Addr: own.As16(), ZoneId: uint32(link.Index)}); err != nil {
		return fmt.Errorf("bind icmp socket to %s: %w", own, err)
	}
	for _, neighbour := range neighbours {
		const solicitation, sourceLink = 135, 1
		target := neighbour.As16()
		question := append([]byte{solicitation, 7: 0}, target[:]...) // the kernel fills in the sum
		question = append(append(question, sourceLink, 1), link.MAC[:]...)
		node := [16]byte{0xff, 0x02, 11: 1, 12: 0xff, 13: target[13], 14: target[14], 15: target[15]}
		if err := unix.Sendto(fd, question, unix.MSG_DONTWAIT, &unix.SockaddrInet6{Addr: node, ZoneId: uint32(link.Index)}); err != nil {
			return fmt.Errorf("ask for %s: %w", neighbour, err)
		}
	}
	return nil
}

// peer is struct rc_peer of bpf/peer.h: what leads a frame to a slot.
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

// byEther leads a frame to a hardware address.
func byEther(ifindex int, from, to [6]byte, etherType uint16) peer {
	p := peer{ifindex: uint32(ifindex), transport: transportEther, length: plane.EtherHeader}
	b := append(p.header[:0], to[:]...)
	b = append(b, from[:]...)
	binary.BigEndian.AppendUint16(b, etherType)
	return p
}

// byUDP leads a frame to an address and port, by way of a hardware address.
func byUDP(ifindex int, fromMAC, toMAC [6]byte, from, to netip.AddrPort, dscp int) peer {
	if from.Addr().Is4() {
		p := byEther(ifindex, fromMAC, toMAC, unix.ETH_P_IP)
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
	p := byEther(ifindex, fromMAC, toMAC, unix.ETH_P_IPV6)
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

// sumOf adds up 16-bit words as they lie in memory, which is how the kernel does.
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
