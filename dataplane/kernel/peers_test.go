package kernel

import (
	"bytes"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// TestPeerHeaders compares the prepared headers with those that the kernel's network stack puts on the same frame.
func TestPeerHeaders(t *testing.T) {
	for _, transport := range []string{"udp4", "udp6", plane.TransportEther} {
		t.Run(transport, func(t *testing.T) {
			w, pair, roster := newPair(t, func(end int, o *plane.Options) { useTransport(transport, end, o) })
			w.Enter(t, 0)
			leader := pair[0]
			prepared := leader.peerEntry(t, 1)
			tap := startCapture(t)
			b := heartbeatRequest(leader, roster, 1)
			b.To = rules.Of(1)
			if transport == plane.TransportEther {
				b.Frame.To = 1
			}
			must.Do(t, leader.Send([]rules.Outgoing{b}))
			sent := tap.next(t, int(prepared.length)+wire.FrameLen)
			if int(prepared.ifindex) != leader.rails[0].Link.Index {
				t.Errorf("the outgoing device is %d, want %d", prepared.ifindex, leader.rails[0].Link.Index)
			}
			want, got := sent[:prepared.length], bytes.Clone(prepared.header[:prepared.length])
			switch prepared.transport {
			case transportUDP4: // The kernel sets the IP ID, which affects the checksum.
				if s := fold(sumOf(got[14:34])); s != 0xffff {
					t.Errorf("sum of the IPv4 header %#x", s)
				}
				for _, b := range [][]byte{got, want} {
					clear(b[18:20])
					clear(b[24:26])
				}
			case transportUDP6: // The kernel sets a flow label.
				for _, b := range [][]byte{got, want} {
					b[15] &= 0xf0
					clear(b[16:18])
				}
			}
			if prepared.transport != transportEther { // The kernel leaves the UDP checksum to the device.
				clear(want[len(want)-2:])
			}
			if !bytes.Equal(got, want) {
				t.Errorf("header\n% x, the kernel's is\n% x", got, want)
			}
		})
	}
}

// TestOwnSlotHasMulticastHeader checks that the node's own slot has the multicast header over Ethernet, and no header
// over UDP.
func TestOwnSlotHasMulticastHeader(t *testing.T) {
	for _, transport := range []string{plane.TransportEther, plane.TransportUDP} {
		w, pair, _ := newPair(t, func(_ int, o *plane.Options) { o.Attach, o.Transport = plane.AttachTC, transport })
		w.Enter(t, 0)
		s := pair[0]
		all, group := s.peerEntry(t, 0), plane.GroupMAC(s.opt.ClusterID, 0, 0, 0)
		if transport == plane.TransportEther && [6]byte(all.header[:6]) != group || transport == plane.TransportUDP && all != (peer{}) {
			t.Errorf("%s: the node's own slot has header % x, and the multicast address is % x", transport, all.header[:14], group)
		}
	}
}

// TestPeerFollowsNeighborTable checks that an unknown hardware address is resolved, and that the header follows a later
// change.
func TestPeerFollowsNeighborTable(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	w.Enter(t, 0)
	leader := pair[0]
	mac := roster.Entries[1].Rails[0].MAC
	roster.Entries[1].Rails[0].MAC = [6]byte{}
	must.Do(t, leader.Name(0, &rules.Roster{Entries: roster.Entries[:1]}))
	if p := leader.peerEntry(t, 1); p != (peer{}) {
		t.Errorf("an empty slot has header % x", p.header)
	}
	must.Do(t, leader.Name(0, roster))
	leader.awaitNextHop(t, 1, mac)
	moved := [6]byte{2, 0, 0, 0, 0, 9}
	must.Do(t, netlink.NeighSet(&netlink.Neigh{
		LinkIndex: leader.rails[0].Link.Index, IP: w.Addrs[1].AsSlice(), State: netlink.NUD_REACHABLE, HardwareAddr: moved[:],
	}))
	leader.awaitNextHop(t, 1, moved)
}

// TestPeerGateway checks that a slot on another network is reached through the gateway as soon as there is a route.
func TestPeerGateway(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	w.Enter(t, 0)
	leader := pair[0]
	far := netip.MustParseAddrPort("10.99.0.7:7746")
	seat := rules.Entry{Slot: 200, Peer: rules.Peer{Name: "far", Incarnation: 5, Rails: []rules.Endpoint{{UDP: far, MAC: [6]byte{2, 9}}}}}
	must.Do(t, leader.Name(0, roster.With(seat)))
	if p := leader.peerEntry(t, 200); p != (peer{}) {
		t.Errorf("a slot without a route has header % x", p.header)
	}
	must.Do(t, netlink.RouteAdd(&netlink.Route{
		LinkIndex: leader.rails[0].Link.Index, Dst: &net.IPNet{IP: net.IP{10, 99, 0, 0}, Mask: net.CIDRMask(16, 32)}, Gw: w.Addrs[1].AsSlice(),
	}))
	leader.awaitNextHop(t, 200, roster.Entries[1].Rails[0].MAC)
	if p := leader.peerEntry(t, 200); [4]byte(p.header[30:34]) != far.Addr().As4() {
		t.Errorf("the datagram is for % x", p.header[30:34])
	}
}

// peerEntry reads a slot's entry for rail 0 from rc_peer.
func (s *testNode) peerEntry(t *testing.T, slot int) (p peer) {
	t.Helper()
	must.Do(t, s.maps.Peer.Lookup(uint32(slot*rules.RailsMax), plane.BytesOf(&p)))
	return p
}

// awaitNextHop waits until the slot's header has the given destination hardware address.
func (s *testNode) awaitNextHop(t *testing.T, slot int, mac [6]byte) {
	t.Helper()
	for end := plane.Now().Add(10 * time.Second); plane.Now().Before(end); {
		s.Stamp(0)
		if p := s.peerEntry(t, slot); p.length > 0 && [6]byte(p.header[:6]) == mac {
			return
		}
		time.Sleep(neighborPollInterval)
	}
	t.Fatalf("slot %d has header % x, want destination % x", slot, s.peerEntry(t, slot).header, mac)
}

// useTransport configures one end of a wire for "udp4", "udp6" or "ether".
func useTransport(transport string, end int, o *plane.Options) {
	o.Attach, o.Transport = plane.AttachTC, plane.TransportUDP
	switch transport {
	case plane.TransportEther:
		o.Transport = plane.TransportEther
	case "udp6":
		o.Rails[0].Address = (&planetest.Wire{}).Six(end)
	}
}

// capture is a packet socket that receives all traffic on the wire's interface in this thread's namespace.
type capture int

func startCapture(t *testing.T) capture {
	t.Helper()
	const everything = 0x0300 // ETH_P_ALL, big endian
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, everything)
	must.Do(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	l, err := plane.FindLink(planetest.Interface)
	must.Do(t, err)
	must.Do(t, unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: everything, Ifindex: l.Index}))
	must.Do(t, unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 10}))
	return capture(fd)
}

// next returns the next packet of the given length.
func (l capture) next(t *testing.T, length int) []byte {
	t.Helper()
	b := make([]byte, 2048)
	for {
		n, _, err := unix.Recvfrom(int(l), b, 0)
		if err != nil {
			t.Fatalf("no packet of %d bytes: %v", length, err)
		}
		if n == length {
			return b[:n]
		}
	}
}

// TestKernelRoutesAroundStaleHeader checks that heartbeats reach a slot whose header has a missing or outdated hardware
// address, without help from the daemon.
func TestKernelRoutesAroundStaleHeader(t *testing.T) {
	for _, transport := range []string{"udp4", "udp6"} {
		for name, mac := range map[string][6]byte{"unknown": {}, "old": {2, 0, 0, 0, 0, 0x77}} {
			t.Run(transport+" "+name, func(t *testing.T) {
				w, pair, roster := newPair(t, func(end int, o *plane.Options) {
					useTransport(transport, end, o)
					o.Pacer = plane.PacerKernel
				})
				w.Enter(t, 0)
				leader := pair[0]
				entry := leader.peerEntry(t, 1)
				copy(entry.header[:], mac[:])
				must.Do(t, leader.maps.Peer.Put(uint32(rules.RailsMax), plane.BytesOf(&entry)))
				c := heartbeatOperation(roster, both)
				c.Now, c.Heartbeats.Committed, c.Heartbeats.IntervalUS = 0, 1, uint32(clockInterval/time.Microsecond)
				leader.Stamp(0)
				must.Do(t, leader.Apply(c))
				for end := plane.Now().Add(planetest.Patience); ; {
					_, tally := leader.state(both)
					if tally.QuorumAt >= 20 && tally.Failed.Empty() {
						break
					}
					if plane.Now() > end || tally.Heartbeating == 0 {
						t.Fatalf("quorum at round %d, failed members %v; %+v; member %v",
							tally.QuorumAt, tally.Failed, *leader.clock.pace, planetest.Counted(pair[1]))
					}
					time.Sleep(clockInterval)
				}
				if p := leader.clock.pace; p.Routed == 0 || p.Unsent != 0 || p.Strange != 0 {
					t.Errorf("pace: %+v", *p)
				}
			})
		}
	}
}
