package prober

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// The transports of the tests.
const (
	udp4  = "udp4"
	udp6  = "udp6"
	ether = "ether"
)

// network connects a prober to a peer. The test's thread stays in the prober's namespace.
type network struct {
	*Prober
	transport string
	hosts     interface{ Enter(testing.TB, int) }
	router    *planetest.Namespace // router is nil if the hosts are connected directly.
	addresses [2]netip.Addr
	peer      rules.Endpoint
}

// newDirect connects the two hosts with one link.
func newDirect(t testing.TB, transport string, mtu int) *network {
	w := planetest.NewWire(t)
	n := &network{transport: transport, hosts: w}
	for _, end := range []int{1, 0} {
		n.hosts.Enter(t, end)
		must.Do(t, setMTU(planetest.Interface, mtu))
		if n.addresses[end] = w.Addrs[end]; transport == udp6 {
			n.addresses[end] = w.Six(end)
		}
	}
	return n
}

// newRouted connects the two hosts through a router, whose ports are port0 and port1. mtus are those of the two links.
func newRouted(t testing.TB, transport string, mtus [2]int) *network {
	n := &network{transport: transport, hosts: planetest.NewWire(t), router: planetest.NewNamespace(t)}
	must.Do(t, netlink.LinkDel(&netlink.Veth{Name: planetest.Interface}))
	format, prefix, forwarding := "10.78.%d.%d", "/24", "/proc/sys/net/ipv4/ip_forward"
	if transport == udp6 {
		format, prefix, forwarding = "fd78:%d::%d", "/64", "/proc/sys/net/ipv6/conf/all/forwarding"
	}
	for _, end := range []int{1, 0} {
		n.hosts.Enter(t, end)
		host, err := netns.Get()
		must.Do(t, err)
		port, own, gateway := fmt.Sprint("port", end), fmt.Sprintf(format, end, 2), fmt.Sprintf(format, end, 1)
		n.router.Do(t, func() error {
			veth := &netlink.Veth{
				Name: port, MTU: mtus[end], PeerName: planetest.Interface, PeerNamespace: netlink.NsFd(host),
			}
			return errors.Join(os.WriteFile(forwarding, []byte("1"), 0), netlink.LinkAdd(veth), planetest.LinkUp(port),
				planetest.AddAddress(port, gateway+prefix), planetest.AddAddress(port, "fe80::1/64"))
		})
		must.Do(t, errors.Join(host.Close(), planetest.LinkUp(planetest.Interface), planetest.AddAddress(planetest.Interface, own+prefix),
			netlink.RouteAdd(&netlink.Route{Gw: net.ParseIP(gateway)})))
		n.addresses[end] = netip.MustParseAddr(own)
	}
	return n
}

func setMTU(name string, mtu int) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	return netlink.LinkSetMTU(l, mtu)
}

// options returns the options of the data plane at one end.
func (n *network) options(t testing.TB, end int) plane.Options {
	opt := planetest.Options("")
	if opt.Rails[0].Address = n.addresses[end]; n.transport == ether {
		opt.Transport = plane.TransportEther
	}
	opt, err := opt.WithDefaults()
	must.Do(t, err)
	return opt
}

// openPlane opens a data plane at one end, and returns it and its endpoint.
func (n *network) openPlane(t testing.TB, end int, attach string) (plane.Plane, rules.Endpoint) {
	opt := n.options(t, end)
	if opt.Attach = attach; attach != plane.AttachSocket {
		planetest.NeedBPF(t)
		opt.PinDir = planetest.PinDir(t)
	}
	n.hosts.Enter(t, end)
	defer n.hosts.Enter(t, 0)
	p, err := dataplane.Open(opt)
	must.Do(t, err)
	t.Cleanup(func() { p.Close() })
	return p, p.Describe().Rails[0].At
}

// start opens the peer's data plane and the prober, and waits until the peer answers. It returns the peer's daemon.
func (n *network) start(t testing.TB, attach string) *daemon {
	d := &daemon{}
	d.Plane, n.peer = n.openPlane(t, 1, attach)
	if attach == plane.AttachSocket {
		d.run(t)
	}
	n.Prober = New(Options{Options: n.options(t, 0)})
	t.Cleanup(n.Close)
	// Other tests can hold the kernel's RTNL lock for longer than resolveTimeout, and the resolver would then do nothing.
	after := n.resolver.after
	n.resolver.after = func(_ time.Duration, f func()) func() { return after(planetest.Patience, f) }
	n.awaitPeer(t)
	return d
}

// awaitPeer waits until a small ping is answered, and leaves no ping pending.
func (n *network) awaitPeer(t testing.TB) {
	t.Helper()
	for end := time.Now().Add(planetest.Patience); ; {
		result := n.ping(t, 1, false)[0]
		if result.Outcome == Answered {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("the peer does not answer: %+v", result)
		}
	}
}

// batch returns pings to the peer that use all flows in turn.
func (n *network) batch(count int, full bool) (pings []Ping) {
	for i := range count {
		pings = append(pings, Ping{ID: uint64(i), To: n.peer, Full: full, Flow: uint8(i)})
	}
	return pings
}

// ping sends a batch and waits for its results.
func (n *network) ping(t testing.TB, count int, full bool) []Result {
	n.Send(n.batch(count, full))
	return n.await(t)
}

// await returns the results of all pings that were sent.
func (n *network) await(t testing.TB) []Result {
	results := n.Collect(nil)
	for end := time.Now().Add(planetest.Patience); !n.Due().IsZero(); results = n.Collect(results) {
		if time.Now().After(end) {
			t.Fatal("pings are still pending after their deadline")
		}
		time.Sleep(time.Millisecond)
	}
	return results
}

// expect checks that there are count results with the given outcome and size.
func expect(t testing.TB, results []Result, count int, outcome Outcome, size int) {
	t.Helper()
	if len(results) != count {
		t.Fatalf("%d results, want %d", len(results), count)
	}
	for _, r := range results {
		if r.Outcome != outcome || r.Size != size {
			t.Fatalf("ping %d of %d bytes is %v (%v), want %d bytes and %v", r.ID, r.Size, r.Outcome, r.Err, size, outcome)
		}
	}
}

// daemon drives a socket data plane. Holding its lock stalls the daemon.
type daemon struct {
	plane.Plane
	sync.Mutex
}

func (d *daemon) run(t testing.TB) {
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
			}
			d.Lock()
			_, _ = d.Wait(0)
			d.Unlock()
		}
	}()
	t.Cleanup(func() { close(stop); <-stopped })
}

// capture opens a socket that receives a copy of the packets that arrive in the thread's namespace.
func capture(t testing.TB) int {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(networkOrder(unix.ETH_P_ALL)))
	must.Do(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	// RHEL 8 lacks PACKET_IGNORE_OUTGOING, so a filter does its job.
	const packetType = 0xfffff000 + 4 // SKF_AD_OFF + SKF_AD_PKTTYPE
	code := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: packetType},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.PACKET_OUTGOING, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		{Code: unix.BPF_RET | unix.BPF_K, K: 1<<32 - 1},
	}
	filter := &unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	must.Do(t, errors.Join(enlargeBuffers(fd), unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, filter)))
	return fd
}
