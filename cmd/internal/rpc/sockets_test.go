package rpc

import (
	"context"
	"net"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config/key"
	"rollcall/tests/must"
)

// Both ends of an RPC send only packets that fit into the smallest MTU of IPv6, even if one end is a daemon that sets
// no limit.
func TestSegmentsFitTheSmallestMTU(t *testing.T) {
	const smallestMTU, headers = 1280, 40 + 20 + 12 // IPv6, TCP and TCP's timestamp option
	plainListen := func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	for name, ends := range map[string]struct {
		listen func(string) (net.Listener, error)
		dial   func(context.Context, string, string) (net.Conn, error)
	}{
		"only the server sets a limit": {Listen, new(net.Dialer).DialContext},
		"only the client sets a limit": {plainListen, new(railTable).dial},
	} {
		t.Run(name, func(t *testing.T) {
			l, err := ends.listen("127.0.0.1:0")
			must.Do(t, err)
			defer l.Close()
			client, err := ends.dial(t.Context(), "tcp", l.Addr().String())
			must.Do(t, err)
			defer client.Close()
			_, err = client.Write([]byte{0}) // The server accepts a connection only once it has data.
			must.Do(t, err)
			server, err := l.Accept()
			must.Do(t, err)
			defer server.Close()
			if up, down := segmentSize(t, client), segmentSize(t, server); max(up, down)+headers > smallestMTU {
				t.Errorf("the client sends segments of %d bytes and the server of %d, want at most %d", up, down, smallestMTU-headers)
			}
		})
	}
}

func segmentSize(t *testing.T, c net.Conn) (size int) {
	t.Helper()
	raw, err := c.(*net.TCPConn).SyscallConn()
	must.Do(t, err)
	must.Do(t, raw.Control(func(fd uintptr) { size, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) }))
	must.Do(t, err)
	return size
}

// An idle connection causes few packets, but enough that a stateful firewall remembers it.
func TestOnlyClientsSendTCPKeepAlives(t *testing.T) {
	k := key.Generate()
	for multiRail, want := range map[bool]int{false: 60, true: 15} {
		a, b := newTestPeer(t, k, "cn001"), newTestPeer(t, k, "cn002")
		if multiRail {
			a.rails.byAddress = map[string][]string{b.address: {b.address, b.address}}
		}
		a.ConnectBack(b.address)
		a.Flush()
		_, dialed := a.outbound.idle[idlePersistent].oldest()
		b.server.inbound.mu.Lock()
		accepted, _ := b.server.inbound.pools[poolPriority].oldest()
		b.server.inbound.mu.Unlock()
		client, server := keepAliveSeconds(t, dialed.NetConn().(*gatedConn).Conn), keepAliveSeconds(t, accepted.Conn)
		if client != want || server != 0 {
			t.Errorf("several rails: %v; the client probes after %d s and the server after %d s, want %d and 0", multiRail, client, server, want)
		}
	}
}

// keepAliveSeconds returns the idle time before a TCP keep-alive, or 0 if the connection sends none.
func keepAliveSeconds(t *testing.T, c net.Conn) int {
	raw, err := c.(syscall.Conn).SyscallConn()
	must.Do(t, err)
	var on, idle int
	must.Do(t, raw.Control(func(fd uintptr) { on, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_KEEPALIVE) }))
	must.Do(t, err)
	must.Do(t, raw.Control(func(fd uintptr) { idle, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE) }))
	must.Do(t, err)
	return on * idle
}
