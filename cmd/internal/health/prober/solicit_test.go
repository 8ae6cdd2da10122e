package prober

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// withEachVersion runs a test for IPv4 and for IPv6, on a started network without a router.
func withEachVersion(t *testing.T, test func(*testing.T, *network)) {
	for _, transport := range []string{udp4, udp6} {
		t.Run(transport, func(t *testing.T) {
			n := newDirect(t, transport, 1500)
			n.start(t, plane.AttachSocket)
			test(t, n)
		})
	}
}

// setState changes the state of a neighbor's entry.
func setState(t *testing.T, address netip.Addr, state int) {
	e := entryOf(t, address)
	e.State = state
	must.Do(t, netlink.NeighSet(e))
}

// requestsAfter lets the resolver's last requests age, sends a batch, and returns the hardware addresses to which this
// host sent an ARP request or a neighbor solicitation meanwhile.
func (n *network) requestsAfter(t *testing.T, age time.Duration) (to []string) {
	for at, hop := range n.resolver.hops {
		hop.asked = hop.asked.Add(-age)
		n.resolver.hops[at] = hop
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(networkOrder(unix.ETH_P_ALL)))
	must.Do(t, err)
	defer unix.Close(fd)
	n.Send(n.batch(4, false))
	for frame := make([]byte, 64); ; {
		_, from, err := unix.Recvfrom(fd, frame, 0)
		if err != nil {
			return to
		}
		at := from.(*unix.SockaddrLinklayer)
		isARP := at.Protocol == networkOrder(unix.ETH_P_ARP) && frame[21] == 1
		isSolicitation := at.Protocol == networkOrder(unix.ETH_P_IPV6) && frame[20] == unix.IPPROTO_ICMPV6 && frame[54] == 135
		if isMulticast := frame[0] == 0x33; at.Pkttype == unix.PACKET_OUTGOING && !isMulticast && (isARP || isSolicitation) {
			to = append(to, net.HardwareAddr(frame[:6]).String())
		}
	}
}

// expectRequests checks the result of requestsAfter.
func (n *network) expectRequests(t *testing.T, age time.Duration, want ...net.HardwareAddr) {
	t.Helper()
	if got := n.requestsAfter(t, age); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("after %v, requests went to %v, want %v", age, got, want)
	}
}

// expectVerified checks that one request follows a batch once a neighbor is due, and that the reply renews its entry.
func (n *network) expectVerified(t *testing.T, hop netip.Addr) {
	setState(t, hop, netlink.NUD_STALE)
	n.expectRequests(t, 12*time.Second, entryOf(t, hop).HardwareAddr)
	for end := time.Now().Add(planetest.Patience); entryOf(t, hop).State != netlink.NUD_REACHABLE; time.Sleep(time.Millisecond) {
		if e := entryOf(t, hop); e.State != netlink.NUD_DELAY && e.State != netlink.NUD_REACHABLE || time.Now().After(end) {
			t.Fatalf("the entry has the state %#x", e.State)
		}
	}
	n.expectRequests(t, 0)
}

// keepKernelWaiting prevents the kernel's own verification from overtaking the test.
func (n *network) keepKernelWaiting(t *testing.T) {
	n.setNeighborOption(t, "delay_first_probe_time", "3600")
}

func (n *network) setNeighborOption(t *testing.T, name, value string) {
	family := map[string]string{udp4: "ipv4", udp6: "ipv6"}[n.transport]
	must.Do(t, os.WriteFile(fmt.Sprintf("/proc/sys/net/%s/neigh/%s/%s", family, planetest.Interface, name), []byte(value), 0))
}

func TestPingIsFollowedByVerificationOfPeer(t *testing.T) {
	withEachVersion(t, func(t *testing.T, n *network) {
		n.keepKernelWaiting(t)
		n.expectVerified(t, n.addresses[1])
	})
}

func TestPingIsFollowedByVerificationOfGateway(t *testing.T) {
	for transport, gateway := range map[string]string{udp4: "10.78.0.1", udp6: "fd78:0::1"} {
		t.Run(transport, func(t *testing.T) {
			n := newRouted(t, transport, [2]int{1500, 1500})
			n.start(t, plane.AttachSocket)
			n.keepKernelWaiting(t)
			n.expectVerified(t, netip.MustParseAddr(gateway))
		})
	}
}

// An early request would make the kernel notice a lost address later.
func TestEntryIsNotRenewedBeforeItExpires(t *testing.T) {
	withEachVersion(t, func(t *testing.T, n *network) {
		setState(t, n.addresses[1], netlink.NUD_REACHABLE)
		n.expectRequests(t, 40*time.Second)
	})
}

// The entry would expire after this ping, and be a minute old before the next.
func TestEntryIsRenewedBeforeKernelForgetsIt(t *testing.T) {
	withEachVersion(t, func(t *testing.T, n *network) {
		setState(t, n.addresses[1], netlink.NUD_REACHABLE)
		for at, hop := range n.resolver.hops {
			hop.pinged = hop.pinged.Add(-30 * time.Second)
			n.resolver.hops[at] = hop
		}
		n.expectRequests(t, 30*time.Second, n.peer.MAC[:])
	})
}

func TestVerificationFollowsReachableTime(t *testing.T) {
	withEachVersion(t, func(t *testing.T, n *network) {
		n.keepKernelWaiting(t)
		n.setNeighborOption(t, "base_reachable_time_ms", "600000")
		clear(n.resolver.routes)
		n.ping(t, 1, false)
		setState(t, n.addresses[1], netlink.NUD_STALE)
		n.expectRequests(t, 3*time.Minute)
		n.expectRequests(t, time.Minute, n.peer.MAC[:])
	})
}

func TestVerificationKeepsItsPaceAfterChangeOfKeys(t *testing.T) {
	withEachVersion(t, func(t *testing.T, n *network) {
		n.keepKernelWaiting(t)
		original, changed, keys := n.opt, n.opt, *n.opt.Keys
		keys.Slots[0], keys.Slots[1] = keys.Slots[1], keys.Slots[0]
		changed.Keys = &keys
		n.Configure(changed)
		n.Configure(original)
		setState(t, n.addresses[1], netlink.NUD_STALE)
		n.expectRequests(t, 0)
		n.expectRequests(t, 12*time.Second, n.peer.MAC[:])
	})
}

// A switch floods the requests to a gateway that is gone, and nothing removes that gateway's unused entry.
func TestVerificationFollowsNewGateway(t *testing.T) {
	n := newRouted(t, udp4, [2]int{1500, 1500})
	n.start(t, plane.AttachSocket)
	n.keepKernelWaiting(t)
	old := entryOf(t, netip.MustParseAddr("10.78.0.1"))
	n.router.Do(t, func() error { return planetest.AddAddress("port0", "10.78.0.254/24") })
	must.Do(t, netlink.RouteReplace(&netlink.Route{Gw: net.ParseIP("10.78.0.254")}))
	n.ping(t, 1, false)
	old.HardwareAddr, old.State = net.HardwareAddr{2, 0, 0, 0, 0, 99}, netlink.NUD_STALE
	must.Do(t, netlink.NeighSet(old))
	for now, end := time.Now(), time.Now().Add(2*time.Hour); now.Before(end); now = now.Add(neighborLife / 2) {
		n.resolver.prepare(n.rails, n.batch(1, false), now)
	}
	for at, hop := range n.resolver.hops { // Return to the real time.
		hop.pinged = time.Now()
		n.resolver.hops[at] = hop
	}
	n.expectRequests(t, 3*time.Hour, entryOf(t, netip.MustParseAddr("10.78.0.254")).HardwareAddr)
}

func TestStaticEntryIsNotVerified(t *testing.T) {
	withEachVersion(t, func(t *testing.T, n *network) {
		setState(t, n.addresses[1], netlink.NUD_PERMANENT)
		clear(n.resolver.routes)
		n.ping(t, 1, false)
		n.expectRequests(t, time.Hour)
	})
}

// The kernel has learned that the address has moved. A request to its previous owner could move the entry back.
func TestVerificationGoesToAddressInKernelsEntry(t *testing.T) {
	withEachVersion(t, func(t *testing.T, n *network) {
		n.keepKernelWaiting(t)
		e := n.peerEntry(t)
		e.HardwareAddr, e.State = net.HardwareAddr{2, 0, 0, 0, 0, 99}, netlink.NUD_STALE
		must.Do(t, netlink.NeighSet(e))
		n.expectRequests(t, time.Hour, e.HardwareAddr)
	})
}

// loseAddress replaces the address of one end with another one in the same network.
func (n *network) loseAddress(t *testing.T, end int) {
	n.hosts.Enter(t, end)
	defer n.hosts.Enter(t, 0)
	link, err := netlink.LinkByName(planetest.Interface)
	must.Do(t, err)
	addresses, err := netlink.AddrList(link, netlink.FAMILY_ALL)
	must.Do(t, err)
	for _, a := range addresses {
		if a.IP.Equal(n.addresses[end].AsSlice()) {
			other := fmt.Sprintf("%v/%d", n.addresses[end].Next().Next().Next(), n.addresses[end].BitLen()/2)
			must.Do(t, errors.Join(netlink.AddrDel(link, &a), planetest.AddAddress(planetest.Interface, other)))
			return
		}
	}
	t.Fatalf("the host lacks the address %v", n.addresses[end])
}

func TestLostAddressIsNotAnnounced(t *testing.T) {
	withEachVersion(t, func(t *testing.T, n *network) {
		n.keepKernelWaiting(t)
		e := n.peerEntry(t)
		n.loseAddress(t, 0)
		must.Do(t, netlink.NeighSet(e)) // The kernel forgets its neighbors together with its last address.
		n.expectRequests(t, time.Hour)
	})
}

// The peer's data plane still answers pings to the lost address.
func TestLostAddressIsNotConfirmed(t *testing.T) {
	for _, transport := range []string{udp4, udp6} {
		t.Run(transport, func(t *testing.T) {
			n := newDirect(t, transport, 1500)
			n.start(t, plane.AttachTC)
			n.keepKernelWaiting(t)
			n.loseAddress(t, 1)
			setState(t, n.addresses[1], netlink.NUD_STALE)
			n.expectRequests(t, time.Hour, n.peer.MAC[:])
			n.await(t)
			if e := n.peerEntry(t); e.State != netlink.NUD_DELAY {
				t.Errorf("the entry has the state %#x, want DELAY", e.State)
			}
		})
	}
}

// A peer whose data plane answers the pings may have forgotten this host, and must be able to reply without resolving it.
func TestRequestCausesNoBroadcastAtPeerWithoutEntry(t *testing.T) {
	for _, transport := range []string{udp4, udp6} {
		t.Run(transport, func(t *testing.T) {
			n := newDirect(t, transport, 1500)
			n.start(t, plane.AttachTC)
			n.keepKernelWaiting(t)
			n.hosts.Enter(t, 1)
			must.Do(t, netlink.NeighDel(entryOf(t, n.addresses[0])))
			n.setNeighborOption(t, "mcast_solicit", "0")
			n.hosts.Enter(t, 0)
			n.expectVerified(t, n.addresses[1])
		})
	}
}
