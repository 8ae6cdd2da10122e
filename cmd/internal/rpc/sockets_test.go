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

// An idle connection causes no packets, unless the client must notice that a rail has failed.
func TestOnlyMultiRailClientsSendTCPKeepAlives(t *testing.T) {
	k := key.Generate()
	for _, multiRail := range []bool{false, true} {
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
		client, server := sendsKeepAlives(t, dialed.NetConn().(*gatedConn).Conn), sendsKeepAlives(t, accepted.Conn)
		if client != multiRail || server {
			t.Errorf("several rails: %v; SO_KEEPALIVE is %v on the client and %v on the server", multiRail, client, server)
		}
	}
}

func sendsKeepAlives(t *testing.T, c net.Conn) bool {
	raw, err := c.(syscall.Conn).SyscallConn()
	must.Do(t, err)
	var on int
	must.Do(t, raw.Control(func(fd uintptr) { on, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_KEEPALIVE) }))
	must.Do(t, err)
	return on != 0
}
