// Package ports keeps ordinary users off the daemon's ports while the daemon is down.
//
// A reservation is a socket that is bound to a port on all addresses, and receives nothing. It has SO_REUSEPORT, so the
// kernel lets only sockets of the same user with the same option bind that port. Because it does not listen, a TCP
// connection is refused just as it is without the reservation.
package ports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// probeTimeout limits the wait for a local connection, which takes time only if a firewall drops it. It is short,
// because the daemon's event loop opens a listener when an address changes.
const probeTimeout = 20 * time.Millisecond

// Reserve reserves a TCP port and a UDP port for this process's user, until all copies of the returned file are closed.
//
// The file is a Unix socket, in whose queue the reservations wait. systemd can store that file, whereas it would close
// a TCP socket that is not connected, unless it is told not to poll it (systemd 246).
func Reserve(tcp, udp uint16) (*os.File, error) {
	var sockets []int
	for _, s := range []struct {
		name    string
		kind    int
		address unix.Sockaddr
		family  int
		port    uint16
	}{
		{"TCP", unix.SOCK_STREAM, &unix.SockaddrInet4{Port: int(tcp)}, unix.AF_INET, tcp},
		{"TCP", unix.SOCK_STREAM, &unix.SockaddrInet6{Port: int(tcp)}, unix.AF_INET6, tcp},
		{"UDP", unix.SOCK_DGRAM, &unix.SockaddrInet4{Port: int(udp)}, unix.AF_INET, udp},
		{"UDP", unix.SOCK_DGRAM, &unix.SockaddrInet6{Port: int(udp)}, unix.AF_INET6, udp},
	} {
		fd, err := unix.Socket(s.family, s.kind|unix.SOCK_CLOEXEC, 0)
		if errors.Is(err, unix.EAFNOSUPPORT) { // The kernel has no IPv6.
			continue
		}
		if err == nil {
			defer unix.Close(fd)
			err = reserve(fd, s.kind, s.address)
		}
		if err != nil {
			return nil, fmt.Errorf("reserve %s port %d: %w", s.name, s.port, err)
		}
		sockets = append(sockets, fd)
	}
	return bundle(sockets)
}

// reserve turns a new socket into a reservation.
func reserve(fd, kind int, address unix.Sockaddr) error {
	set := func(option, value int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, value) }
	if _, six := address.(*unix.SockaddrInet6); six {
		if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 1); err != nil {
			return err
		}
	}
	if kind == unix.SOCK_DGRAM {
		return cmp.Or(set(unix.SO_REUSEPORT, 1), set(unix.SO_RCVBUF, 0), unix.Bind(fd, address))
	}
	// SO_REUSEADDR is needed while connections of the previous daemon linger, but it would admit other users. The kernel
	// caches that option for the port until a socket listens.
	return cmp.Or(set(unix.SO_REUSEPORT, 1), set(unix.SO_REUSEADDR, 1), unix.Bind(fd, address),
		unix.Listen(fd, 0), set(unix.SO_REUSEADDR, 0), unix.Shutdown(fd, unix.SHUT_RD))
}

// bundle returns a Unix socket that keeps copies of the descriptors open.
func bundle(fds []int) (*os.File, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(pair[0])
		if err = unix.Sendmsg(pair[0], []byte{0}, unix.UnixRights(fds...), nil, 0); err == nil {
			return os.NewFile(uintptr(pair[1]), "reserved ports"), nil
		}
		unix.Close(pair[1])
	}
	return nil, fmt.Errorf("store the reserved ports: %w", err)
}

// Listen opens a TCP listener with the given control function, which may be nil. The port may be reserved for this
// process's user. It fails with EADDRINUSE if another socket listens on the address.
func Listen(address string, control func(network, address string, c syscall.RawConn) error) (net.Listener, error) {
	l, err := (&net.ListenConfig{Control: control}).Listen(context.Background(), "tcp", address)
	if !errors.Is(err, unix.EADDRINUSE) || hasListener(address) {
		return l, err
	}
	shared := net.ListenConfig{Control: func(network, address string, c syscall.RawConn) error {
		if err := Share(network, address, c); err != nil || control == nil {
			return err
		}
		return control(network, address, c)
	}}
	return shared.Listen(context.Background(), "tcp", address)
}

// hasListener reports whether a local address accepts a connection. The kernel would let two listeners share a reserved
// port, and each would then receive a part of the other's connections.
func hasListener(address string) bool {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return false
	}
	family, to := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: int(at.Port()), Addr: at.Addr().As16()})
	if at.Addr().Is4() {
		family, to = unix.AF_INET, &unix.SockaddrInet4{Port: int(at.Port()), Addr: at.Addr().As4()}
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	// A dialer's deadline would also count the time in which this process waits for a CPU.
	timeout := unix.NsecToTimeval(probeTimeout.Nanoseconds())
	if unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout) != nil {
		return false
	}
	for { // The kernel does not restart a call with a timeout after a signal.
		if err := unix.Connect(fd, to); err != unix.EINTR {
			return err == nil || err == unix.EISCONN
		}
	}
}

// Share is a control function that lets a socket bind a port that is reserved for this process's user.
func Share(_, _ string, c syscall.RawConn) error {
	var err error
	failed := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1) })
	return cmp.Or(failed, os.NewSyscallError("set SO_REUSEPORT", err))
}
