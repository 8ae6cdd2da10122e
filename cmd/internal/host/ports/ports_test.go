package ports

import (
	"errors"
	"net"
	"net/netip"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/tests/must"
)

const (
	port    = 7746
	address = "127.0.0.1:7746"
	user    = 65534
)

// enterNewNetwork moves the test to a network namespace of its own, which ends with the test's thread.
func enterNewNetwork(t *testing.T) {
	runtime.LockOSThread()
	must.Need(t, "needs root to create a network namespace", unix.Unshare(unix.CLONE_NEWNET))
	must.Do(t, netlink.LinkSetUp(&netlink.Device{Index: 1}))
}

// userCanBind reports whether an ordinary user can bind the port, with any of the options that share a port.
func userCanBind(t *testing.T, kind int) bool {
	for _, options := range [][]int{nil, {unix.SO_REUSEADDR}, {unix.SO_REUSEPORT}, {unix.SO_REUSEADDR, unix.SO_REUSEPORT}} {
		for family, at := range map[int]unix.Sockaddr{
			unix.AF_INET:  &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}},
			unix.AF_INET6: &unix.SockaddrInet6{Port: port},
		} {
			must.Do(t, unix.Setfsuid(user)) // A socket belongs to the file system user of its thread.
			fd, err := unix.Socket(family, kind|unix.SOCK_CLOEXEC, 0)
			must.Do(t, unix.Setfsuid(0))
			if errors.Is(err, unix.EAFNOSUPPORT) {
				continue
			}
			must.Do(t, err)
			for _, option := range options {
				must.Do(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, 1))
			}
			err = unix.Bind(fd, at)
			if unix.Close(fd); err == nil {
				return true
			}
		}
	}
	return false
}

func expectUserBinds(t *testing.T, when string, want bool) {
	t.Helper()
	if tcp, udp := userCanBind(t, unix.SOCK_STREAM), userCanBind(t, unix.SOCK_DGRAM); tcp != want || udp != want {
		t.Errorf("%s, a user can bind the TCP port: %v, and the UDP port: %v", when, tcp, udp)
	}
}

// runDaemon opens the daemon's sockets, and serves one connection. It closes that first, so that it lingers.
func runDaemon(t *testing.T) {
	t.Helper()
	l, err := Listen(address, nil)
	must.Do(t, err)
	defer l.Close()
	opt := &plane.Options{Port: port, Rails: []plane.Rail{{Address: netip.MustParseAddrPort(address).Addr()}}}
	frames, err := plane.OpenUDP(opt, 0)
	must.Do(t, err)
	defer frames.Close()
	if _, err := plane.OpenUDP(opt, 0); !errors.Is(err, unix.EADDRINUSE) {
		t.Errorf("a second daemon on the same address gives %v", err)
	}

	client, err := net.Dial("tcp", address)
	must.Do(t, err)
	defer client.Close()
	server, err := l.Accept()
	must.Do(t, err)
	server.Close()
	if second, err := Listen(address, nil); !errors.Is(err, unix.EADDRINUSE) {
		t.Errorf("a second listener on the same address gives %v", err)
		if err == nil {
			second.Close()
		}
	}

	sender, err := net.Dial("udp", address)
	must.Do(t, err)
	defer sender.Close()
	_, err = sender.Write([]byte{0})
	must.Do(t, err)
	for n := 0; n != 1; {
		if n, err = unix.Poll([]unix.PollFd{{Fd: int32(frames.Socket), Events: unix.POLLIN}}, 10_000); n == 0 && err == nil {
			t.Fatal("the daemon does not receive a frame")
		}
	}
}

func TestReservedPortsAdmitOnlyTheDaemon(t *testing.T) {
	enterNewNetwork(t)
	runDaemon(t)
	expectUserBinds(t, "without a reservation", true)
	reserved, err := Reserve(port, port)
	must.Do(t, err)
	defer reserved.Close()
	expectUserBinds(t, "before the daemon starts", false)
	for range 2 {
		runDaemon(t)
		expectUserBinds(t, "after the daemon has stopped", false)
	}
	if _, err := net.Dial("tcp", address); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("a probe of the stopped daemon gives %v", err)
	}
}

func TestListenerIsExclusiveWithoutReservation(t *testing.T) {
	l, err := Listen("127.0.0.1:0", nil)
	must.Do(t, err)
	defer l.Close()
	if _, err := Listen(l.Addr().String(), nil); !errors.Is(err, unix.EADDRINUSE) {
		t.Errorf("a second listener gives %v", err)
	}
}
