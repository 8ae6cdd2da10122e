package prober

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// The lengths of the IP and UDP headers, in bytes.
const (
	headersUDP4 = 28
	headersUDP6 = 48
)

// bufferSize is the size in bytes of a socket's send buffer and of its receive buffer. Pings to a dead peer occupy the
// send buffer while the kernel tries to resolve the peer's address.
const bufferSize = 4 << 20

var errTooMany = fmt.Errorf("%d pings await a reply already: send fewer, or collect the results more often", PendingMax)

// isUnreachable reports whether a send error means that a job's packet would not have reached the peer either.
func isUnreachable(err error) bool {
	return errors.Is(err, unix.ENETUNREACH) || errors.Is(err, unix.EHOSTUNREACH) || errors.Is(err, unix.ENETDOWN) ||
		errors.Is(err, unix.EADDRNOTAVAIL) || // A device loses its IPv6 addresses when it goes down.
		err == unix.EPERM // A firewall rule of this host dropped the packet. A refusal to open a socket is wrapped.
}

// socket sends the pings of one flow and receives their replies.
type socket struct {
	fd      int
	headers int    // headers is the length in bytes of the headers that count against the MTU.
	pending int    // pending counts the pings that await a reply.
	drops   uint32 // drops is the kernel's count of dropped replies, as last read.
}

// The indexes of rail.sockets that follow those of the flows.
const (
	etherSocket    = Flows + iota // This socket sends raw Ethernet frames.
	routeSocket                   // This socket sends nothing, and serves to look up routes.
	deviceSocket                  // This socket sends nothing, and serves to read the device.
	neighborSocket                // This socket sends ARP requests or neighbor solicitations, and receives nothing.
	socketCount
)

// rail owns the sockets of one rail. It makes no request that takes the kernel's RTNL lock, so a stuck driver cannot
// block it.
type rail struct {
	plane.Rail
	usesUDP   bool
	etherType uint16
	device    device               // device is read once for each batch.
	sockets   [socketCount]*socket // An entry is nil until it is needed.
	hasSent   bool                 // hasSent is true if the rail has sent a ping of the current batch.
	// trustedFor is the time after a request for which a neighbor's entry is not read. It is read together with new routes.
	trustedFor time.Duration
}

func (r *rail) isIPv4() bool { return r.Address.Unmap().Is4() }

// socketFor returns the socket that sends a ping.
func (r *rail) socketFor(p *Ping) (*socket, error) {
	switch {
	case r.usesUDP && r.Address.IsValid() && p.To.UDP.IsValid() && p.To.UDP.Addr().Unmap().Is4() == r.isIPv4():
		return r.socket(int(p.Flow % Flows))
	case !r.usesUDP && p.To.MAC != [6]byte{}:
		return r.socket(etherSocket)
	}
	return nil, plane.ErrNoAddress
}

// socket returns one of r.sockets, and opens it if necessary.
func (r *rail) socket(index int) (*socket, error) {
	if s := r.sockets[index]; s != nil {
		return s, nil
	}
	family, headers, setUp := unix.AF_INET6, headersUDP6, r.setUpUDP
	kind, protocol := unix.SOCK_DGRAM, 0
	switch {
	case index == neighborSocket && r.isIPv4():
		family, setUp = unix.AF_PACKET, func(int) error { return nil }
	case index == neighborSocket:
		kind, protocol, setUp = unix.SOCK_RAW, unix.IPPROTO_ICMPV6, setUpICMPv6
	case index == etherSocket:
		family, headers, setUp = unix.AF_PACKET, 0, r.setUpEther
	case index == deviceSocket:
		family, setUp = unix.AF_INET, func(int) error { return nil }
	case r.isIPv4():
		family, headers = unix.AF_INET, headersUDP4
	}
	fd, err := openSocket(family, kind, protocol)
	if err == nil {
		if err = cmp.Or(enlargeBuffers(fd), setUp(fd)); err != nil {
			unix.Close(fd)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open a socket for pings on %s: %w", r.Interface, err)
	}
	r.sockets[index] = &socket{fd: fd, headers: headers}
	return r.sockets[index], nil
}

// enlargeBuffers sets both buffers to bufferSize. Without CAP_NET_ADMIN, the kernel applies its own limits.
func enlargeBuffers(fd int) error {
	set := func(option int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, bufferSize) }
	if set(unix.SO_RCVBUFFORCE) == nil {
		return set(unix.SO_SNDBUFFORCE)
	}
	return cmp.Or(set(unix.SO_RCVBUF), set(unix.SO_SNDBUF))
}

// setUpUDP forbids fragmentation, and binds the socket to the rail's address and an ephemeral port.
func (r *rail) setUpUDP(fd int) error {
	level, option, value := unix.IPPROTO_IPV6, unix.IPV6_DONTFRAG, 1
	if r.isIPv4() {
		level, option, value = unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DO
	}
	return cmp.Or(unix.SetsockoptInt(fd, level, option, value), unix.Bind(fd, r.sockaddr(netip.AddrPortFrom(r.Address, 0))))
}

// setUpEther makes a packet socket receive only the replies to pings. It listens on all devices, so it keeps working
// if the rail's device is created again.
func (r *rail) setUpEther(fd int) error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: wire.AtFlags},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(rules.FlagPing), Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: wire.AtKind},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(rules.KindAnswer), Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: wire.PaddedLenMax},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	return cmp.Or(unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, program),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: networkOrder(r.etherType)}))
}

// networkOrder returns an EtherType in network byte order.
func networkOrder(etherType uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, etherType))
}

// linkAddress returns the destination of a frame that a packet socket sends through the device with the given index.
func linkAddress(etherType uint16, device int, mac [6]byte) *unix.SockaddrLinklayer {
	to := &unix.SockaddrLinklayer{Protocol: networkOrder(etherType), Ifindex: device, Halen: uint8(len(mac))}
	copy(to.Addr[:], mac[:])
	return to
}

// device is the state of a rail's network device. It is zero if the device is missing or has not been read.
type device struct {
	index int
	mtu   int // mtu is in bytes.
}

// readDevice returns the current state of the rail's device. Its requests can wait for a rename, or for modprobe if the
// name is missing, so they must be ordinary system calls.
func (r *rail) readDevice() device {
	s, err := r.socket(deviceSocket)
	if err != nil {
		return device{}
	}
	req, err := unix.NewIfreq(r.Interface)
	if err != nil || unix.IoctlIfreq(s.fd, unix.SIOCGIFINDEX, req) != nil {
		return device{}
	}
	index := int(req.Uint32())
	if unix.IoctlIfreq(s.fd, unix.SIOCGIFMTU, req) != nil {
		return device{}
	}
	return device{index: index, mtu: int(req.Uint32())}
}

// scope returns the device's index if the rail's address is a link-local IPv6 address, and otherwise 0.
func (r *rail) scope() uint32 {
	if r.usesUDP && !r.isIPv4() && r.Address.IsLinkLocalUnicast() {
		return uint32(r.device.index)
	}
	return 0
}

// sockaddr converts an address of the rail's family.
func (r *rail) sockaddr(a netip.AddrPort) unix.Sockaddr {
	if r.isIPv4() {
		return &unix.SockaddrInet4{Port: int(a.Port()), Addr: a.Addr().As4()}
	}
	return &unix.SockaddrInet6{Port: int(a.Port()), Addr: a.Addr().As16(), ZoneId: r.scope()}
}

// pathMTU returns the size of the largest packet that this host would send to a peer. Over UDP, that takes account of
// the route's MTU and of the reports of routers.
func (r *rail) pathMTU(to rules.Endpoint) (int, error) {
	if !r.usesUDP {
		return r.device.mtu, nil
	}
	s, err := r.socket(routeSocket)
	if err != nil {
		return 0, err
	}
	if err := unix.Connect(s.fd, r.sockaddr(to.UDP)); err != nil {
		return 0, err
	}
	if r.isIPv4() {
		return unix.GetsockoptInt(s.fd, unix.IPPROTO_IP, unix.IP_MTU)
	}
	return unix.GetsockoptInt(s.fd, unix.IPPROTO_IPV6, unix.IPV6_MTU)
}

// send sends the payload of a ping through the socket that socketFor returned.
func (r *rail) send(s *socket, payload []byte, p *Ping) error {
	if r.usesUDP {
		return unix.Sendmsg(s.fd, payload, plane.DSCPMessage(r.isIPv4(), p.DSCP), r.sockaddr(p.To.UDP), 0)
	}
	if r.device.index == 0 {
		return fmt.Errorf("send a ping on %s: %w", r.Interface, unix.ENODEV)
	}
	if err := unix.Sendmsg(s.fd, payload, nil, linkAddress(r.etherType, r.device.index, p.To.MAC), 0); err != unix.ENOBUFS {
		return err
	}
	return nil // The device or its queue dropped the frame. That is loss, as it is for a UDP socket, which gets no error.
}

func (r *rail) close() {
	for i, s := range r.sockets {
		if s != nil {
			unix.Close(s.fd)
			r.sockets[i] = nil
		}
	}
}
