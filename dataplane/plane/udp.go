package plane

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
)

// UDP is the Transport that sends from a socket bound to this node's address and port on one rail.
type UDP struct {
	rail   int
	Socket int
	isIPv4 bool
	scope  uint32 // the interface index for link-local IPv6 peers
	peers  [rules.Levels][rules.Slots]unix.Sockaddr

	fanOuts [rules.Levels]fanOut
}

// ErrNoAddress reports that the roster has no address for a slot that this transport can send to.
var ErrNoAddress = errors.New("the roster has no address for this transport")

// sendBuffer is large enough for the frames that the kernel queues while it resolves neighbors. The kernel charges
// those frames to the socket, about 200 kB per peer. With the default buffer, one dead peer would block the heartbeats
// to all live peers.
const sendBuffer = rules.Slots * 256 << 10

// OpenUDP binds a socket to the address of a rail.
func OpenUDP(opt *Options, rail int) (*UDP, error) {
	address := opt.Rails[rail].Address
	if !address.IsValid() || address.IsUnspecified() || address.IsMulticast() {
		return nil, fmt.Errorf("open udp socket: %q is not a unicast address", address)
	}
	local := netip.AddrPortFrom(address.Unmap(), opt.Port)
	u := &UDP{rail: rail, isIPv4: local.Addr().Is4()}
	if local.Addr().IsLinkLocalUnicast() && !u.isIPv4 {
		name := opt.Rails[rail].Interface
		if zone := address.Zone(); zone != "" {
			name = zone
		}
		link, err := FindLink(name)
		if err != nil {
			return nil, fmt.Errorf("open udp socket on %s: a link-local address needs its interface: %w", local, err)
		}
		u.scope = uint32(link.Index)
	}
	family := unix.AF_INET
	if !u.isIPv4 {
		family = unix.AF_INET6
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_UDP)
	if err != nil {
		return nil, fmt.Errorf("open udp socket on %s: %w", local, err)
	}
	u.Socket = fd
	if err := u.setOptions(opt.DSCP); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("open udp socket on %s: %w", local, err)
	}
	if err := u.bind(local); err != nil {
		unix.Close(fd)
		switch {
		case errors.Is(err, unix.EADDRINUSE):
			err = fmt.Errorf("%w: another rollcalld or another program is using it (see ss -lunp): stop that program or choose another port", err)
		case errors.Is(err, unix.EADDRNOTAVAIL):
			err = fmt.Errorf("%w: no interface of this host has this address", err)
		}
		return nil, fmt.Errorf("bind udp socket to %s: %w", local, err)
	}
	return u, nil
}

// bind binds the socket, even if another socket of the same user reserves the port with SO_REUSEPORT. It then clears
// that option, so that no second daemon can share the address.
func (u *UDP) bind(local netip.AddrPort) error {
	if err := unix.Bind(u.Socket, u.sockaddr(local)); !errors.Is(err, unix.EADDRINUSE) {
		return err
	}
	share := func(on int) error { return unix.SetsockoptInt(u.Socket, unix.SOL_SOCKET, unix.SO_REUSEPORT, on) }
	return cmp.Or(share(1), unix.Bind(u.Socket, u.sockaddr(local)), share(0))
}

// setOptions sets the socket's DSCP, priority and send buffer. Like the BPF programs, the socket never fragments a
// datagram, and ignores the MTU of routes.
func (u *UDP) setOptions(dscp int) error {
	level, class, discovery := unix.IPPROTO_IP, unix.IP_TOS, unix.IP_MTU_DISCOVER
	if !u.isIPv4 {
		level, class, discovery = unix.IPPROTO_IPV6, unix.IPV6_TCLASS, unix.IPV6_MTU_DISCOVER
		if err := unix.SetsockoptInt(u.Socket, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 1); err != nil {
			return fmt.Errorf("set IPV6_V6ONLY: %w", err)
		}
	}
	if err := unix.SetsockoptInt(u.Socket, level, class, dscp<<2); err != nil {
		return fmt.Errorf("set dscp %d: %w", dscp, err)
	}
	// IPV6_PMTUDISC_PROBE has the same value.
	if err := unix.SetsockoptInt(u.Socket, level, discovery, unix.IP_PMTUDISC_PROBE); err != nil {
		return fmt.Errorf("forbid fragmentation: %w", err)
	}
	// This must follow IP_TOS, which also sets the priority.
	if err := unix.SetsockoptInt(u.Socket, unix.SOL_SOCKET, unix.SO_PRIORITY, Priority); err != nil {
		return fmt.Errorf("set priority: %w", err)
	}
	if unix.SetsockoptInt(u.Socket, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, sendBuffer) == nil {
		return nil
	}
	// Without CAP_NET_ADMIN, the kernel caps the size at net.core.wmem_max.
	if err := unix.SetsockoptInt(u.Socket, unix.SOL_SOCKET, unix.SO_SNDBUF, sendBuffer); err != nil {
		return fmt.Errorf("set send buffer: %w", err)
	}
	return nil
}

// dropInput attaches a filter that drops all input, for use when a BPF program receives the frames.
func (u *UDP) dropInput() error {
	return u.attachFilter([]unix.SockFilter{{Code: unix.BPF_RET | unix.BPF_K, K: 0}})
}

// sockaddr converts an address for this socket. It returns nil if the address is invalid or of another family.
func (u *UDP) sockaddr(a netip.AddrPort) unix.Sockaddr {
	addr := a.Addr().Unmap()
	if !a.IsValid() || addr.Is4() != u.isIPv4 {
		return nil
	}
	if u.isIPv4 {
		return &unix.SockaddrInet4{Port: int(a.Port()), Addr: addr.As4()}
	}
	sa := &unix.SockaddrInet6{Port: int(a.Port()), Addr: addr.As16()}
	if addr.IsLinkLocalUnicast() {
		sa.ZoneId = u.scope
	}
	return sa
}

// SetGroup implements Transport.
func (u *UDP) SetGroup(group uint16) error { return nil }

// LeaveGroup implements Transport.
func (u *UDP) LeaveGroup() error { return nil }

// SetPeers implements Transport.
func (u *UDP) SetPeers(level uint8, r *rules.Roster) {
	peers := &u.peers[level]
	clear(peers[:])
	for i := range r.Entries {
		if s := &r.Entries[i]; len(s.Rails) > u.rail {
			peers[s.Slot] = u.sockaddr(s.Rails[u.rail].UDP)
		}
	}
}

// Send implements Transport.
func (u *UDP) Send(level uint8, frame []byte, to rules.Bitmap) error {
	peers := &u.peers[level]
	return u.fanOuts[level].send(to, func(s uint16) error {
		if peers[s] == nil {
			return ErrNoAddress
		}
		return u.Write(frame, peers[s])
	})
}

// Write sends one datagram without blocking. A full queue is an error.
func (u *UDP) Write(frame []byte, to unix.Sockaddr) error {
	return unix.Sendto(u.Socket, frame, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL, to)
}

// Close implements Transport.
func (u *UDP) Close() error { return os.NewSyscallError("close", unix.Close(u.Socket)) }
