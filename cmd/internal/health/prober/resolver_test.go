package prober

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// forgetPeer starts a network, and then makes its prober and its kernel forget the peer. It returns the prober's link.
func forgetPeer(t *testing.T, n *network) netlink.Link {
	n.start(t, plane.AttachSocket)
	clear(n.resolver.routes)
	if e := n.peerEntry(t); e != nil {
		must.Do(t, netlink.NeighDel(e))
	}
	link, err := netlink.LinkByName(planetest.Interface)
	must.Do(t, err)
	return link
}

// peerEntry returns the peer's entry in the neighbor table, or nil.
func (n *network) peerEntry(t *testing.T) *netlink.Neigh { return entryOf(t, n.addresses[1]) }

// entryOf returns an entry of the neighbor table, or nil.
func entryOf(t *testing.T, address netip.Addr) *netlink.Neigh {
	list, err := netlink.NeighList(0, netlink.FAMILY_ALL)
	must.Do(t, err)
	if i := slices.IndexFunc(list, func(e netlink.Neigh) bool { return e.IP.Equal(address.AsSlice()) }); i >= 0 {
		return &list[i]
	}
	return nil
}

// expectARP sends pings, which must be answered, and checks how many ARP packets reach the peer meanwhile.
func (n *network) expectARP(t *testing.T, unicasts, broadcasts int) {
	t.Helper()
	n.hosts.Enter(t, 1)
	captured := capture(t)
	n.hosts.Enter(t, 0)
	expect(t, n.ping(t, 4, true), 4, Answered, 1500)
	byBroadcast := map[bool]int{}
	for {
		_, from, err := unix.Recvfrom(captured, make([]byte, 64), 0)
		if err != nil {
			break
		}
		if at := from.(*unix.SockaddrLinklayer); at.Protocol == networkOrder(unix.ETH_P_ARP) {
			byBroadcast[at.Pkttype == unix.PACKET_BROADCAST]++
		}
	}
	if byBroadcast[false] != unicasts || byBroadcast[true] != broadcasts {
		t.Errorf("%d unicasts and %d broadcasts, want %d and %d", byBroadcast[false], byBroadcast[true], unicasts, broadcasts)
	}
}

func TestNewPeerCostsNoBroadcast(t *testing.T) {
	n := newDirect(t, udp4, 1500)
	forgetPeer(t, n)
	n.expectARP(t, 1, 0)
	n.expectARP(t, 0, 0)
}

func TestWrongHardwareAddressLosesNoPing(t *testing.T) {
	n := newDirect(t, udp4, 1500)
	forgetPeer(t, n)
	n.peer.MAC[5]++
	n.expectARP(t, 1, 1)
}

// slowSender takes a fixed time for a batch.
type slowSender time.Duration

func (s slowSender) answer([]query) { time.Sleep(time.Duration(s)) }
func (slowSender) close()           {}

func TestStuckDriverDelaysOnlyOneBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newResolver()
		r.after = func(d time.Duration, f func()) func() { // Only Go's timers follow the test's clock.
			timer := time.AfterFunc(d, f)
			return func() { timer.Stop() }
		}
		expectWait := func(driver, want time.Duration) {
			t.Helper()
			r.open = func(bool) (querier, error) { return slowSender(driver), nil }
			began := time.Now()
			if r.resolve([]query{{needsRoute: true}}); time.Since(began) != want {
				t.Errorf("the batch waited for %v, want %v", time.Since(began), want)
			}
		}
		expectWait(time.Hour, resolveTimeout)
		expectWait(time.Hour, 0)
		time.Sleep(2 * time.Hour)
		expectWait(time.Millisecond, time.Millisecond)
	})
}

func TestResolverClosesItsSockets(t *testing.T) {
	n := newDirect(t, udp4, 1500)
	forgetPeer(t, n)
	descriptors := func() int {
		list, err := os.ReadDir("/proc/self/fd")
		must.Do(t, err)
		return len(list)
	}
	before := descriptors()
	for range 20 {
		clear(n.resolver.routes)
		n.ping(t, 1, false)
	}
	for end := time.Now().Add(planetest.Patience); descriptors() > before; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d descriptors are open, want at most %d", descriptors(), before)
		}
	}
}

// The peer has a wider prefix than this host, and its address is this host's broadcast address.
func TestResolverSkipsBroadcastAddress(t *testing.T) {
	n := newDirect(t, udp4, 1500)
	forgetPeer(t, n)
	n.addresses[1] = netip.MustParseAddr("10.77.0.255")
	n.peer.UDP = netip.AddrPortFrom(n.addresses[1], n.peer.UDP.Port())
	n.Send(n.batch(1, false))
	if e := n.peerEntry(t); e != nil {
		t.Errorf("the broadcast address has the entry %+v", e)
	}
}

// Another interface has the preferred route to the peer, until a rule selects the rail by its source address.
func TestResolverFollowsRouteOfPing(t *testing.T) {
	n := newDirect(t, udp4, 1500)
	link := forgetPeer(t, n)
	must.Do(t, netlink.LinkAdd(&netlink.Veth{Name: "other", PeerName: "otherport"}))
	must.Do(t, errors.Join(planetest.LinkUp("other"), planetest.LinkUp("otherport"), planetest.AddAddress("other", "10.77.0.9/25")))
	n.ping(t, 1, false)

	rule := netlink.NewRule()
	rule.Src, rule.Table = netlink.NewIPNet(n.addresses[0].AsSlice()), 7
	route := &netlink.Route{LinkIndex: link.Attrs().Index, Dst: netlink.NewIPNet(n.addresses[1].AsSlice()), Table: rule.Table}
	must.Do(t, errors.Join(netlink.RuleAdd(rule), netlink.RouteAdd(route)))
	clear(n.resolver.routes)
	n.expectARP(t, 1, 0) // There would be none if the first ping had created an entry on the rail.
}

func TestResolverKeepsExistingEntry(t *testing.T) {
	n := newDirect(t, udp4, 1500)
	link := forgetPeer(t, n)
	must.Do(t, netlink.NeighSet(&netlink.Neigh{
		LinkIndex: link.Attrs().Index, IP: n.addresses[1].AsSlice(), HardwareAddr: net.HardwareAddr(n.peer.MAC[:]), State: netlink.NUD_PERMANENT,
	}))
	n.expectARP(t, 0, 0)
	if e := n.peerEntry(t); e == nil || e.State != netlink.NUD_PERMANENT {
		t.Errorf("the permanent entry became %+v", e)
	}
}

// An unresolved entry on a device without ARP would stay unresolved, and cut off all traffic to the peer.
func TestResolverSkipsDeviceWithoutARP(t *testing.T) {
	n := newDirect(t, udp4, 1500)
	must.Do(t, netlink.LinkSetARPOff(forgetPeer(t, n)))
	n.Send(n.batch(1, false))
	if e := n.peerEntry(t); e == nil || e.State != netlink.NUD_NOARP {
		t.Errorf("the peer's entry is %+v, want the state NOARP", e)
	}
}

func TestResolverSkipsRoutedPeer(t *testing.T) {
	n := newRouted(t, udp4, [2]int{1500, 1500})
	n.start(t, plane.AttachSocket)
	if e := n.peerEntry(t); e != nil {
		t.Errorf("a peer behind a router has the entry %+v", e)
	}
}

func TestResolverForgetsUnusedPeers(t *testing.T) {
	r := newResolver()
	rails := []rail{{Address: netip.MustParseAddr("192.0.2.1"), usesUDP: true, device: device{index: 1}}}
	now := time.Now()
	for i, step := range []struct {
		after          time.Duration
		peer           string
		requests, kept int
	}{
		{0, "192.0.2.2:1", 1, 1},
		{40 * time.Second, "192.0.2.2:1", 0, 1},
		{40 * time.Second, "192.0.2.2:1", 0, 1},
		{0, "192.0.2.3:1", 1, 2},
		{neighborLife, "192.0.2.2:1", 1, 1},
	} {
		now = now.Add(step.after)
		requests := r.routeQueries(rails, []Ping{{To: rules.Endpoint{UDP: netip.MustParseAddrPort(step.peer), MAC: [6]byte{2}}}}, now)
		r.learnRoutes(requests, now)
		if len(requests) != step.requests || len(r.routes) != step.kept {
			t.Errorf("step %d: %d requests and %d peers, want %d and %d", i, len(requests), len(r.routes), step.requests, step.kept)
		}
	}
}
