package kernel

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// routedGroup is a leader and two members in different subnets, with a router between them.
type routedGroup struct {
	*planetest.Group
	leader, router *planetest.Namespace
}

// newRoutedGroup connects the leader, 10.77.1.1, to the router's eth0, and the members to its eth1. The router's
// addresses end in 254. The leader's kernel sends heartbeats, and no daemon drives any of the data planes.
func newRoutedGroup(t *testing.T) *routedGroup {
	t.Helper()
	leader, router := planetest.NewNamespace(t), planetest.NewNamespace(t)
	members := []*planetest.Namespace{planetest.NewNamespace(t), planetest.NewNamespace(t)}
	planetest.NewBridge(t, []*planetest.Namespace{leader, router}, "eth0")
	planetest.NewBridge(t, append(members, router), "eth1")
	router.Do(t, func() error {
		return errors.Join(planetest.AddAddress("eth0", "10.77.1.254/24"), planetest.AddAddress("eth1", "10.77.2.254/24"),
			os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0), os.WriteFile("/proc/sys/net/ipv4/conf/all/arp_notify", []byte("1"), 0))
	})
	hosts := []struct {
		in                     *planetest.Namespace
		name, address, gateway string
	}{
		{leader, "eth0", "10.77.1.1/24", "10.77.1.254"},
		{members[0], "eth1", "10.77.2.2/24", "10.77.2.254"},
		{members[1], "eth1", "10.77.2.3/24", "10.77.2.254"},
	}
	g := planetest.NewGroup(t, len(hosts), func(i int) plane.Plane {
		h, opt := hosts[i], planetest.Options(planetest.PinDir(t))
		opt.Attach, opt.Pacer, opt.Rails[0].Interface = plane.AttachTC, plane.PacerKernel, h.name
		var k *Plane
		h.in.Do(t, func() (err error) {
			if err = errors.Join(planetest.AddAddress(h.name, h.address), defaultRoute(h.gateway)); err == nil {
				k, err = Open(opt)
			}
			return err
		})
		return &planetest.Local{Plane: k, Host: h.in, T: t}
	})
	leader.Do(t, func() error {
		k := g.Planes[0].(*planetest.Local).Plane.(*Plane)
		// The first roster was named outside the namespace.
		err := k.Name(0, &g.Roster)
		knowsGateway := func() (known bool) {
			k.onWorker(func() { known = k.rails[0].peers.slots[1].mac != [6]byte{} })
			return known
		}
		for end := time.Now().Add(planetest.Patience); !knowsGateway(); time.Sleep(10 * time.Millisecond) {
			if k.poller.Look(); time.Now().After(end) {
				return errors.New("the leader never learned the gateway's hardware address")
			}
			k.Stamp(0)
		}
		c := heartbeatOperation(&g.Roster, g.Everybody())
		c.Now, c.Heartbeats.Committed, c.Heartbeats.IntervalUS, c.Heartbeats.Rounds = 0, 1, 20_000, 50
		return errors.Join(err, k.Apply(c))
	})
	return &routedGroup{g, leader, router}
}

func defaultRoute(gateway string) error {
	return netlink.RouteReplace(&netlink.Route{Gw: net.ParseIP(gateway)})
}

// awaitAnswers waits until a quorum has answered ten more rounds.
func (p *routedGroup) awaitAnswers(t *testing.T, when string) {
	t.Helper()
	_, first := p.Look(0)
	for end := time.Now().Add(planetest.Patience); ; time.Sleep(10 * time.Millisecond) {
		_, tally := p.Look(0)
		if tally.QuorumAt > first.Round+10 {
			return
		}
		if tally.Heartbeating == 0 || time.Now().After(end) {
			t.Fatalf("%s, in round %d: the last quorum was in round %d of %d", when, first.Round, tally.QuorumAt, tally.Round)
		}
	}
}

// TestHeartbeatsFollowGateway checks that heartbeats follow the gateway to a new hardware address, and the route to a
// new next hop, without any help from the daemon.
func TestHeartbeatsFollowGateway(t *testing.T) {
	p := newRoutedGroup(t)
	p.awaitAnswers(t, "at first")
	setMAC := func(last byte) error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkSetHardwareAddr(l, net.HardwareAddr{2, 0x77, 0, 0, 0, last})
	}

	p.router.Do(t, func() error { return setMAC(1) })
	p.awaitAnswers(t, "after the gateway announced a new hardware address")

	p.router.Do(t, func() error { return planetest.AddAddress("eth0", "10.77.1.253/24") })
	p.leader.Do(t, func() error { return defaultRoute("10.77.1.253") })
	p.router.Do(t, func() error { return setMAC(2) })
	p.awaitAnswers(t, "after the route changed its next hop")
}

// TestRouteChangeWakesDaemon checks that a daemon that only waits applies route changes to the headers.
func TestRouteChangeWakesDaemon(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	w.Enter(t, 0)
	leader := pair[0]
	must.Do(t, errors.Join(planetest.AddVeth("other"), planetest.AddAddress("other", "10.78.0.1/24")))
	own, other := leader.rails[0].Link.Index, linkOf(t, "other").Attrs().Index
	far := rules.Entry{
		Slot: 200, Peer: rules.Peer{Name: "far", Incarnation: 5, Rails: []rules.Endpoint{{UDP: netip.MustParseAddrPort("10.99.0.7:7746")}}},
	}
	must.Do(t, leader.Name(0, roster.With(far)))
	known := [6]byte{2, 0, 0, 0, 0, 9}
	must.Do(t, netlink.NeighSet(&netlink.Neigh{LinkIndex: own, IP: net.ParseIP("fe80::9"), State: netlink.NUD_PERMANENT, HardwareAddr: known[:]}))
	to := &net.IPNet{IP: net.IP{10, 99, 0, 0}, Mask: net.CIDRMask(16, 32)}
	ipv6Gateway := netlink.Route{Dst: to, LinkIndex: own, Via: &netlink.Via{AddrFamily: unix.AF_INET6, Addr: net.ParseIP("fe80::9")}}

	for _, step := range []struct {
		name       string
		change     func(*netlink.Route) error
		route      netlink.Route
		device     int
		mac        [6]byte
		viaGateway byte
	}{
		{"an IPv6 gateway for IPv4", netlink.RouteAdd, ipv6Gateway, own, known, 1},
		{"an unresolved gateway on another device", netlink.RouteReplace, netlink.Route{Dst: to, Gw: net.IP{10, 78, 0, 9}}, other, [6]byte{}, 1},
		{"the first gateway again", netlink.RouteReplace, ipv6Gateway, own, known, 1},
		{"no route, so the last header is used as it is", netlink.RouteDel, netlink.Route{Dst: to}, own, known, 0},
	} {
		must.Do(t, step.change(&step.route))
		_, err := leader.Wait(leader.Now().Add(time.Millisecond))
		must.Do(t, err)
		p := leader.peerEntry(t, 200)
		if int(p.ifindex) != step.device || [6]byte(p.header[:6]) != step.mac || p.header[viaGatewayAt] != step.viaGateway {
			t.Errorf("%s: the header for device %d is % x", step.name, p.ifindex, p.header)
		}
	}
}
