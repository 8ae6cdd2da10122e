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

// Need skips a test that needs privileges which are not there; where ROLLCALL_REQUIRE_BPF=1 promises them, it fails.
func Need(t testing.TB, why string, err error) {
	t.Helper()
	if err == nil {
		return
	}
	if os.Getenv("ROLLCALL_REQUIRE_BPF") == "1" {
		t.Fatalf("%s: %v", why, err)
	}
	t.Skipf("%s: %v", why, err)
}

// NeedBPF skips a test that needs BPF where there is none, and fails it where the environment says that there must be.
func NeedBPF(t testing.TB) {
	t.Helper()
	err := rlimit.RemoveMemlock()
	if err == nil {
		var m *ebpf.Map
		if m, err = ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.RingBuf, MaxEntries: uint32(os.Getpagesize())}); err == nil {
			m.Close()
		}
	}
	Need(t, "make a BPF map (needs root, or CAP_BPF and CAP_NET_ADMIN)", err)
}

// PinDir mounts a BPF file system of the test's own and names a directory to be made in it.
func PinDir(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	Need(t, "mount a BPF file system (needs root)", unix.Mount("bpf", dir, "bpf", 0, "mode=0700"))
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	return dir + "/rollcall"
}

// Interface is the name of either end of a Wire.
const Interface = "rc0"

// Wire is two network namespaces joined by a veth pair, an end called rc0 in each.
type Wire struct {
	ends  [2]*Namespace
	Addrs [2]netip.Addr
}

// NewWire makes a wire. From here on the test stays on one thread, which dies with it.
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
	Need(t, "open the own network namespace", err)
	t.Cleanup(func() {
		unix.Setns(home, unix.CLONE_NEWNET)
		unix.Close(home)
	})
}

// Plug makes the veth pair and gives both ends their addresses.
func (w *Wire) Plug(t testing.TB) {
	t.Helper()
	w.Enter(t, 0)
	veth := &netlink.Veth{
		LinkAttrs: netlink.LinkAttrs{Name: Interface}, PeerName: Interface, PeerNamespace: netlink.NsFd(w.ends[1].fd),
	}
	if err := netlink.LinkAdd(veth); err != nil {
		t.Fatal("make veth pair:", err)
	}
	for i := range w.ends {
		w.Enter(t, i)
		err := errors.Join(AddAddress(Interface, w.Addrs[i].String()+"/24"), AddAddress(Interface, w.Six(i).String()+"/64"), LinkUp(Interface))
		must.Do(t, err)
	}
	w.Enter(t, 0)
}

// Six is the IPv6 address of an end.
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

// Namespace is a network namespace of the test's own, with its loopback up.
type Namespace struct{ fd int }

// NewNamespace makes one, or skips the test where that is not allowed.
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
	Need(t, "make a network namespace (needs root)", err)
	t.Cleanup(func() { unix.Close(n.fd) })
	return n
}

// Do calls f on a thread that is in the namespace. Sockets stay where they were opened.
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

// onThread calls f on a thread that ends with it.
func onThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}

// NewSegment makes a bridge with a namespace at each of n ports, where the interface is called eth0.
func NewSegment(t testing.TB, n int) (bridge *Namespace, hosts []*Namespace) {
	t.Helper()
	for range n {
		hosts = append(hosts, NewNamespace(t))
	}
	return NewBridge(t, hosts, "eth0"), hosts
}

// NewBridge makes a bridge with a namespace at each port, where the interface has the name given.
func NewBridge(t testing.TB, hosts []*Namespace, name string) *Namespace {
	t.Helper()
	bridge := NewNamespace(t)
	bridge.Do(t, func() error {
		br := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}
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

// awaitCarrier returns when n ports of this thread's namespace have their carrier: a
// bridge forwards nothing before it was told, a moment after the other end came up.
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

// LinkUp sets an interface of this thread's namespace up.
func LinkUp(name string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return netlink.LinkSetUp(l)
}

// AddAddress gives an interface of this thread's namespace an address.
func AddAddress(name, cidr string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	a := Address(cidr)
	a.Flags = unix.IFA_F_NODAD
	return netlink.AddrReplace(l, a)
}

// AddVeth makes an interface whose other end is in the same namespace.
func AddVeth(name string) error {
	veth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: name}, PeerName: name + "peer"}
	return errors.Join(netlink.LinkAdd(veth), LinkUp(name), LinkUp(veth.PeerName))
}

// Change does something to the interface of the end that the thread is in, which has the name given.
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

// Address is how netlink has an address and its network.
func Address(cidr string) *netlink.Addr {
	a, err := netlink.ParseAddr(cidr)
	if err != nil {
		panic(err)
	}
	return a
}

// Patience bounds how long a test waits for what must come.
const Patience = 10 * time.Second

// freePort finds a port that is free at all of this host's addresses.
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

// AddTun makes a device of packets without Ethernet headers (tun) or with them (tap).
func AddTun(t *testing.T, mode netlink.TuntapMode) plane.Rail {
	t.Helper()
	name := "tun0"
	if err := netlink.LinkAdd(&netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: name}, Mode: mode, Flags: netlink.TUNTAP_DEFAULTS}); err != nil {
		Need(t, "make a tun device", err)
	}
	for _, err := range []error{LinkUp(name), AddAddress(name, "10.99.0.1/24")} {
		must.Do(t, err)
	}
	return plane.Rail{Interface: name, Address: netip.MustParseAddr("10.99.0.1")}
}

// AwaitInput waits until a descriptor has input.
func AwaitInput(t testing.TB, fd int) {
	t.Helper()
	fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	for end := time.Now().Add(Patience); fds[0].Revents == 0; {
		if _, err := unix.Poll(fds, int(Patience.Milliseconds())); err != nil && !errors.Is(err, unix.EINTR) || time.Now().After(end) {
			t.Fatalf("nothing has arrived: %v", err)
		}
	}
}
