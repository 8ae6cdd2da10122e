package planetest

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/rlimit"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/tests/must"
)

// Need skips the test if err is not nil, because a privilege is missing. If ROLLCALL_REQUIRE_BPF is 1, it fails the
// test instead.
func Need(t testing.TB, why string, err error) {
	t.Helper()
	must.Need(t, why, err)
}

// NeedBPF calls Need with the result of creating a BPF map.
func NeedBPF(t testing.TB) {
	t.Helper()
	err := rlimit.RemoveMemlock()
	if err == nil {
		var m *ebpf.Map
		if m, err = ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.RingBuf, MaxEntries: uint32(os.Getpagesize())}); err == nil {
			m.Close()
		}
	}
	Need(t, "create a BPF map (needs root, or CAP_BPF and CAP_NET_ADMIN)", err)
}

// PinDir mounts a private BPF file system, and returns the path of a directory in it that does not exist yet.
func PinDir(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	Need(t, "mount a BPF file system (needs root)", unix.Mount("bpf", dir, "bpf", 0, "mode=0700"))
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	return dir + "/rollcall"
}

// Interface is the name of either end of a Wire.
const Interface = "rc0"

// Wire is two network namespaces that are joined by a veth pair. Both ends are named rc0.
type Wire struct {
	ends  [2]*Namespace
	Addrs [2]netip.Addr
}

// NewWire creates a Wire. From then on the test stays on one thread, which starts in the namespace of end 0.
func NewWire(t testing.TB) *Wire {
	t.Helper()
	lockThread(t)
	w := &Wire{
		ends:  [2]*Namespace{NewNamespace(t), NewNamespace(t)},
		Addrs: [2]netip.Addr{netip.MustParseAddr("10.77.0.1"), netip.MustParseAddr("10.77.0.2")},
	}
	w.Plug(t)
	return w
}

// lockThread keeps the test on one thread, which returns to its own network namespace when the test ends.
func lockThread(t testing.TB) {
	t.Helper()
	runtime.LockOSThread()
	home, err := unix.Open(ownNamespace, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	Need(t, "open the test's network namespace", err)
	t.Cleanup(func() {
		unix.Setns(home, unix.CLONE_NEWNET)
		unix.Close(home)
	})
}

// Plug creates the veth pair and assigns the addresses of both ends.
func (w *Wire) Plug(t testing.TB) {
	t.Helper()
	w.Enter(t, 0)
	veth := &netlink.Veth{
		Name: Interface, PeerName: Interface, PeerNamespace: netlink.NsFd(w.ends[1].fd),
	}
	if err := netlink.LinkAdd(veth); err != nil {
		t.Fatal("create veth pair:", err)
	}
	for i := range w.ends {
		w.Enter(t, i)
		err := errors.Join(AddAddress(Interface, w.Addrs[i].String()+"/24"), AddAddress(Interface, w.Six(i).String()+"/64"), LinkUp(Interface))
		must.Do(t, err)
	}
	w.Enter(t, 0)
}

// Six returns the IPv6 address of an end.
func (w *Wire) Six(i int) netip.Addr {
	return netip.AddrFrom16([16]byte{0xfd, 0x77, 15: byte(i + 1)})
}

// Enter moves the test's thread to one end.
func (w *Wire) Enter(t testing.TB, i int) {
	t.Helper()
	if err := unix.Setns(w.ends[i].fd, unix.CLONE_NEWNET); err != nil {
		t.Fatal("enter namespace:", err)
	}
}

const ownNamespace = "/proc/thread-self/ns/net"

// Namespace is a private network namespace whose loopback interface is up.
type Namespace struct{ fd int }

// NewNamespace creates a namespace, or skips the test if that is not permitted.
func NewNamespace(t testing.TB) *Namespace {
	t.Helper()
	n := &Namespace{fd: -1}
	err := onThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		fd, err := unix.Open(ownNamespace, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return os.NewSyscallError("open", err)
		}
		n.fd = fd
		return LinkUp("lo")
	})
	Need(t, "create a network namespace (needs root)", err)
	t.Cleanup(func() { unix.Close(n.fd) })
	return n
}

// Do calls f on a thread in the namespace. Sockets that f opens stay in that namespace.
func (n *Namespace) Do(t testing.TB, f func() error) {
	t.Helper()
	err := onThread(func() error {
		if err := unix.Setns(n.fd, unix.CLONE_NEWNET); err != nil {
			return os.NewSyscallError("setns", err)
		}
		return f()
	})
	must.Do(t, err)
}

// onThread calls f on a new thread, which exits afterwards.
func onThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}

// NewSegment creates n namespaces and connects them to a bridge, each through an interface named eth0.
func NewSegment(t testing.TB, n int) (bridge *Namespace, hosts []*Namespace) {
	t.Helper()
	for range n {
		hosts = append(hosts, NewNamespace(t))
	}
	return NewBridge(t, hosts, "eth0"), hosts
}

// NewBridge creates a bridge and connects each namespace to it through an interface with the given name.
func NewBridge(t testing.TB, hosts []*Namespace, name string) *Namespace {
	t.Helper()
	bridge := NewNamespace(t)
	bridge.Do(t, func() error {
		br := &netlink.Bridge{Name: "br0"}
		if err := errors.Join(netlink.LinkAdd(br), LinkUp("br0")); err != nil {
			return err
		}
		for i, host := range hosts {
			port := netlink.LinkAttrs{Name: "port" + string(rune('a'+i)), MasterIndex: br.Index}
			veth := &netlink.Veth{LinkAttrs: port, PeerName: name, PeerNamespace: netlink.NsFd(host.fd)}
			if err := errors.Join(netlink.LinkAdd(veth), LinkUp(port.Name)); err != nil {
				return err
			}
		}
		return nil
	})
	for _, host := range hosts {
		host.Do(t, func() error { return LinkUp(name) })
	}
	bridge.Do(t, func() error { return awaitCarrier(len(hosts)) })
	return bridge
}

// awaitCarrier waits until n bridge ports in this thread's namespace have a carrier. The bridge starts to forward only
// then, a moment after the other end comes up.
func awaitCarrier(n int) error {
	updates, done := make(chan netlink.LinkUpdate, 64), make(chan struct{})
	defer close(done)
	if err := netlink.LinkSubscribeWithOptions(updates, done, netlink.LinkSubscribeOptions{ListExisting: true}); err != nil {
		return err
	}
	ready := map[string]bool{}
	for len(ready) < n {
		select {
		case u := <-updates:
			if a := u.Attrs(); strings.HasPrefix(a.Name, "port") && a.OperState == netlink.OperUp {
				ready[a.Name] = true
			}
		case <-time.After(Patience):
			return fmt.Errorf("%d of %d ports came up", len(ready), n)
		}
	}
	return nil
}

// LinkUp brings up an interface in this thread's namespace.
func LinkUp(name string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return netlink.LinkSetUp(l)
}

// AddAddress adds an address to an interface in this thread's namespace.
func AddAddress(name, cidr string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	a := Address(cidr)
	a.Flags = unix.IFA_F_NODAD
	return netlink.AddrReplace(l, a)
}

// AddVeth creates a veth pair with both ends in this thread's namespace.
func AddVeth(name string) error {
	veth := &netlink.Veth{Name: name, PeerName: name + "peer"}
	return errors.Join(netlink.LinkAdd(veth), LinkUp(name), LinkUp(veth.PeerName))
}

// Change calls how for the named interface in this thread's namespace.
func Change(t *testing.T, name string, how func(netlink.Link) error) {
	t.Helper()
	l, err := netlink.LinkByName(name)
	if err == nil {
		err = how(l)
	}
	if err != nil {
		t.Fatalf("change interface %s: %v", name, err)
	}
}

// Address parses an address in CIDR notation, and panics if it is invalid.
func Address(cidr string) *netlink.Addr {
	a, err := netlink.ParseAddr(cidr)
	if err != nil {
		panic(err)
	}
	return a
}

// Patience is the timeout for events that a test expects.
const Patience = 10 * time.Second

// freePort returns a UDP port that is free on all of this host's addresses.
func freePort(t testing.TB) uint16 {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	must.Do(t, err)
	defer unix.Close(fd)
	must.Do(t, unix.Bind(fd, &unix.SockaddrInet6{}))
	sa, err := unix.Getsockname(fd)
	must.Do(t, err)
	return uint16(sa.(*unix.SockaddrInet6).Port)
}

// AddTun creates a tun device (without Ethernet headers) or a tap device (with them).
func AddTun(t *testing.T, mode netlink.TuntapMode) plane.Rail {
	t.Helper()
	name := "tun0"
	if err := netlink.LinkAdd(&netlink.Tuntap{Name: name, Mode: mode, Flags: netlink.TUNTAP_DEFAULTS}); err != nil {
		Need(t, "create a tun device", err)
	}
	for _, err := range []error{LinkUp(name), AddAddress(name, "10.99.0.1/24")} {
		must.Do(t, err)
	}
	return plane.Rail{Interface: name, Address: netip.MustParseAddr("10.99.0.1")}
}

// AwaitInput waits until a descriptor is readable.
func AwaitInput(t testing.TB, fd int) {
	t.Helper()
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for end := time.Now().Add(Patience); fds[0].Revents == 0; {
		if _, err := unix.Poll(fds, int(Patience.Milliseconds())); err != nil && !errors.Is(err, unix.EINTR) || time.Now().After(end) {
			t.Fatalf("no input arrived: %v", err)
		}
	}
}
