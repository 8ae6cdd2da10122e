package rpc

import (
	"cmp"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// maxSegment is the largest TCP segment of an RPC, in bytes. With its headers it fits into 1,280 bytes, the smallest
// MTU that IPv6 allows. RPCs therefore cross a link that silently drops full-size packets, as heartbeats do. Otherwise
// such a link would keep its nodes in the view, but prevent them from replacing a leader or fetching a view.
const maxSegment = 1200

// limitSegments sets TCP_MAXSEG. The socket announces the limit in its SYN, so the limit applies in both directions
// even if only one end sets it.
func limitSegments(c syscall.RawConn) error {
	return setTCPOption(c, "TCP_MAXSEG", unix.TCP_MAXSEG, maxSegment)
}

// prepareListener sets the options of a listening socket, which its connections inherit. With TCP_DEFER_ACCEPT the
// kernel withholds a connection until the client sends data. A TLS client sends data immediately. A TCP probe never
// does, so it does not wake the daemon.
func prepareListener(_, _ string, c syscall.RawConn) error {
	return cmp.Or(limitSegments(c), setTCPOption(c, "TCP_DEFER_ACCEPT", unix.TCP_DEFER_ACCEPT, 1))
}

// prepareDial sets the options of an outbound socket. If there are several rails, TCP_USER_TIMEOUT makes a connection
// fail soon after its rail does.
func (t *railTable) prepareDial(_, _ string, c syscall.RawConn) error {
	if err := limitSegments(c); err != nil || !t.anyMultiRail() {
		return err
	}
	return setTCPOption(c, "TCP_USER_TIMEOUT", unix.TCP_USER_TIMEOUT, int(stallTimeout.Milliseconds()))
}

// tcpKeepAliveAfter returns the idle time after which the kernel probes an outbound connection. Without probes, a
// stateful firewall could forget a persistent connection, and drop the first message of a failover. With several rails,
// the probes also find a dead rail before a message has to wait for it.
func (t *railTable) tcpKeepAliveAfter() time.Duration {
	if t.anyMultiRail() {
		return 15 * time.Second
	}
	return time.Minute
}

// setTCPKeepAlive turns the kernel's keep-alive probes on or off. Go turns them on for every connection, and they then
// interrupt both hosts every 15 seconds. Most inbound connections do not need them, because every request has a
// deadline and idle connections expire.
func setTCPKeepAlive(c net.Conn, on bool) {
	if tcp, ok := c.(interface{ SetKeepAlive(bool) error }); ok {
		_ = tcp.SetKeepAlive(on) // This fails only if the connection is closed.
	}
}

func setTCPOption(c syscall.RawConn, name string, option, value int) error {
	var err error
	failed := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, option, value) })
	return cmp.Or(failed, os.NewSyscallError("set "+name, err))
}

// hasHungUp reports whether the peer is known to have closed a connection.
func hasHungUp(c net.Conn) bool {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return false
	}
	poll := []unix.PollFd{{Events: unix.POLLRDHUP}}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // After any failure, Revents is 0.
			poll[0].Fd = int32(fd)
			_, _ = unix.Poll(poll, 0)
		})
	}
	return poll[0].Revents&unix.POLLRDHUP != 0
}
