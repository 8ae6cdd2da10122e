package prober

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

const jumbo = 9000

// loadPass loads an XDP program that passes all packets, and returns it with the greatest MTU of the tests that it
// supports. Before Linux 5.18, native XDP takes no jumbo frames.
func loadPass(t *testing.T) (*ebpf.Program, int) {
	const xdpPass = 2
	planetest.NeedBPF(t)
	spec := &ebpf.ProgramSpec{
		Type: ebpf.XDP, Flags: unix.BPF_F_XDP_HAS_FRAGS, Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, xdpPass), asm.Return()},
	}
	program, err := ebpf.NewProgram(spec)
	mtu := jumbo
	if err != nil {
		spec.Flags, mtu = 0, 1500
		program, err = ebpf.NewProgram(spec)
	}
	must.Do(t, err)
	t.Cleanup(func() { program.Close() })
	return program, mtu
}

// newNetworkFor returns a network with the greatest MTU that the attach mode supports. UDP crosses a router. With raw
// Ethernet, the prober's host has an entry program too, which must pass the replies.
func newNetworkFor(t *testing.T, attach, transport string) (n *network, mtu int) {
	var pass *ebpf.Program
	if mtu = jumbo; attach == plane.AttachNative {
		pass, mtu = loadPass(t)
	}
	if transport == ether {
		n = newDirect(t, transport, mtu)
		n.openPlane(t, 0, attach)
		return n, mtu
	}
	n = newRouted(t, transport, [2]int{mtu, mtu})
	if pass != nil { // A veth device receives what native XDP sends only if it runs XDP itself.
		n.router.Do(t, func() error {
			port, err := netlink.LinkByName("port1")
			if err != nil {
				return err
			}
			return netlink.LinkSetXdpFd(port, pass.FD())
		})
	}
	return n, mtu
}

// checkReplies checks that the captured replies have the given size and DSCP, and that each went to another port.
func checkReplies(t *testing.T, captured, size int, dscp uint8) {
	ports := map[uint16]bool{}
	for packet := make([]byte, 2*jumbo); ; {
		length, err := unix.Read(captured, packet)
		if err != nil {
			break
		}
		class, udp := packet[1], packet[20:]
		if packet[0]>>4 == 6 {
			class, udp = packet[0]<<4|packet[1]>>4, packet[40:]
		}
		if length == size && class>>2 == dscp && binary.BigEndian.Uint16(udp) == plane.DefaultPort {
			ports[binary.BigEndian.Uint16(udp[2:])] = true
		}
	}
	if len(ports) != Flows {
		t.Errorf("%d ports received a reply of %d bytes with DSCP %d, want %d", len(ports), size, dscp, Flows)
	}
}

// TestFullSizePingsAreAnswered checks each data plane with each transport.
func TestFullSizePingsAreAnswered(t *testing.T) {
	const dscp = 26
	for _, attach := range []string{plane.AttachNative, plane.AttachGeneric, plane.AttachTC, plane.AttachSocket} {
		for _, transport := range []string{udp4, udp6, ether} {
			t.Run(attach+","+transport, func(t *testing.T) {
				t.Parallel()
				n, mtu := newNetworkFor(t, attach, transport)
				n.start(t, attach)
				captured := capture(t)
				pings := n.batch(Flows, true)
				for i := range pings {
					pings[i].DSCP = dscp
				}
				n.Send(pings)
				expect(t, n.await(t), Flows, Answered, mtu)
				if transport != ether {
					checkReplies(t, captured, mtu, dscp)
				}
			})
		}
	}
}

// TestPingsCrossDevicesWithoutEthernet uses tun devices, whose link header the BPF program replaces as on IPoIB.
func TestPingsCrossDevicesWithoutEthernet(t *testing.T) {
	planetest.NeedBPF(t)
	for _, transport := range []string{udp4, udp6} {
		t.Run(transport, func(t *testing.T) {
			tun := planetest.NewTunSwitch(t, 2)
			n := &network{hosts: tun, transport: transport, addresses: [2]netip.Addr{tun.Four(0), tun.Four(1)}}
			if transport == udp6 {
				n.addresses = [2]netip.Addr{tun.Six(0), tun.Six(1)}
			}
			n.start(t, plane.AttachTC)
			expect(t, n.ping(t, Flows, true), Flows, Answered, 1500)
		})
	}
}

// forEachIPVersion runs a test with IPv4 and with IPv6.
func forEachIPVersion(t *testing.T, test func(t *testing.T, transport string, smallSize int)) {
	t.Parallel()
	for transport, headers := range map[string]int{udp4: headersUDP4, udp6: headersUDP6} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			test(t, transport, headers+wire.FrameLen)
		})
	}
}

// TestRepliesDoNotConfirmTheNeighbor checks that the kernel's own probes remain in force. A reply proves nothing about
// the peer's IP stack, because the data plane also answers for an address that the peer has lost.
func TestRepliesDoNotConfirmTheNeighbor(t *testing.T) {
	forEachIPVersion(t, func(t *testing.T, transport string, smallSize int) {
		n := newRouted(t, transport, [2]int{jumbo, jumbo})
		n.start(t, plane.AttachSocket)
		isConfirmedSince := func(since time.Time) bool {
			list, err := netlink.NeighList(0, netlink.FAMILY_ALL)
			must.Do(t, err)
			return slices.ContainsFunc(list, func(e netlink.Neigh) bool {
				return e.IP.IsGlobalUnicast() && time.Duration(e.Confirmed)*10*time.Millisecond < time.Since(since)+50*time.Millisecond
			})
		}
		time.Sleep(time.Second)
		began := time.Now()
		if expect(t, n.ping(t, 1, false), 1, Answered, smallSize); isConfirmedSince(began) {
			t.Error("a reply confirmed the router")
		}
	})
}

// TestBlackHoleLosesOnlyFullSizePings lowers the MTU of the router's port that receives the pings or the replies.
// That port drops large packets silently.
func TestBlackHoleLosesOnlyFullSizePings(t *testing.T) {
	forEachIPVersion(t, func(t *testing.T, transport string, smallSize int) {
		n := newRouted(t, transport, [2]int{jumbo, jumbo})
		peer := n.start(t, plane.AttachSocket)
		n.router.Do(t, func() error { return setMTU("port0", 1500) })
		expect(t, n.ping(t, 4, true), 4, Lost, jumbo)
		expect(t, n.ping(t, 4, false), 4, Answered, smallSize)

		n.router.Do(t, func() error { return setMTU("port0", jumbo) })
		peer.Lock()
		before := peer.Stats()[rules.ReasonProbeAnswered]
		n.hosts.Enter(t, 1)
		arrivals := capture(t)
		n.hosts.Enter(t, 0)
		n.Send(n.batch(1, true))
		for length := 0; length != jumbo; length, _ = unix.Read(arrivals, make([]byte, jumbo)) {
			planetest.AwaitInput(t, arrivals)
		}
		n.router.Do(t, func() error { return setMTU("port1", 1500) })
		peer.Unlock()
		expect(t, n.await(t), 1, Lost, jumbo)
		if answered := peer.Stats()[rules.ReasonProbeAnswered] - before; answered != 1 {
			t.Errorf("the peer answered %d pings, want 1", answered)
		}
	})
}

// TestPingsFollowReportedMTU checks that a path is healthy if its router reports a smaller MTU.
func TestPingsFollowReportedMTU(t *testing.T) {
	forEachIPVersion(t, func(t *testing.T, transport string, _ int) {
		n := newRouted(t, transport, [2]int{jumbo, 1500})
		n.start(t, plane.AttachSocket)
		expect(t, n.ping(t, 1, true), 1, Unknown, jumbo)
		expect(t, n.ping(t, Flows, true), Flows, Answered, 1500)
	})
}

func TestPingsFollowDeviceMTU(t *testing.T) {
	forEachIPVersion(t, func(t *testing.T, transport string, smallSize int) {
		n := newDirect(t, transport, 65520)
		n.start(t, plane.AttachSocket)
		longest := smallSize - wire.FrameLen + wire.PaddedLenMax
		for _, c := range [][2]int{{65520, longest}, {1401, 1401}, {jumbo, jumbo}} {
			must.Do(t, setMTU(planetest.Interface, c[0]))
			expect(t, n.ping(t, Flows, true), Flows, Answered, c[1])
		}
	})
}

// TestLinkLocalPingsSurviveNewDevice removes and creates the link under a running prober.
func TestLinkLocalPingsSurviveNewDevice(t *testing.T) {
	t.Parallel()
	w := planetest.NewWire(t)
	n := &network{hosts: w, transport: udp6, addresses: [2]netip.Addr{netip.MustParseAddr("fe80::a"), netip.MustParseAddr("fe80::b")}}
	addAddresses := func() {
		for _, end := range []int{1, 0} {
			w.Enter(t, end)
			must.Do(t, planetest.AddAddress(planetest.Interface, n.addresses[end].String()+"/64"))
		}
	}
	addAddresses()
	n.start(t, plane.AttachSocket)
	planetest.Change(t, planetest.Interface, netlink.LinkDel)
	w.Plug(t)
	addAddresses()
	n.awaitPeer(t)
	expect(t, n.ping(t, Flows, true), Flows, Answered, 1500)
}

func TestDeadLinkLosesPings(t *testing.T) {
	t.Parallel()
	for _, transport := range []string{udp4, udp6, ether} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			n := newDirect(t, transport, 1500)
			n.start(t, plane.AttachSocket)
			planetest.Change(t, planetest.Interface, netlink.LinkSetDown)
			n.Send(append(n.batch(Flows, true), n.batch(Flows, false)...))
			if counts := count(n.await(t)); counts[Lost] != 2*Flows {
				t.Errorf("outcomes %v, want only losses", counts)
			}
		})
	}
}

func count(results []Result) map[Outcome]int {
	counts := map[Outcome]int{}
	for _, r := range results {
		counts[r.Outcome]++
	}
	return counts
}

// TestBusyProberLosesNothing collects the replies long after their deadline, and then with a buffer that is too small.
func TestBusyProberLosesNothing(t *testing.T) {
	t.Parallel()
	n := newDirect(t, udp4, jumbo)
	n.start(t, plane.AttachTC)
	n.Send(n.batch(4*Flows, true))
	time.Sleep(time.Until(n.Due()) + 100*time.Millisecond)
	expect(t, n.Collect(nil), 4*Flows, Answered, jumbo)

	for _, s := range n.rails[0].sockets[:Flows] {
		must.Do(t, unix.SetsockoptInt(s.fd, unix.SOL_SOCKET, unix.SO_RCVBUF, jumbo))
	}
	if counts := count(n.ping(t, 8*Flows, true)); counts[Lost] > 0 || counts[Unknown] == 0 || counts[Answered] == 0 {
		t.Errorf("outcomes %v, want answered and unknown pings only", counts)
	}

	// The overflow must not excuse later losses.
	n.peer.UDP = netip.AddrPortFrom(n.peer.UDP.Addr(), plane.DefaultPort+1)
	expect(t, n.ping(t, Flows, true), Flows, Lost, jumbo)
}

// TestBusyPeerLosesNothing stalls a daemon with the socket data plane, the second time until its socket overflows.
func TestBusyPeerLosesNothing(t *testing.T) {
	t.Parallel()
	n := newDirect(t, udp4, jumbo)
	peer := n.start(t, plane.AttachSocket)
	n.Configure(Options{Options: n.opt.Options, Timeout: 3 * time.Second})
	peer.Lock()
	n.Send(n.batch(Flows, true))
	time.Sleep(TimeoutMin + 100*time.Millisecond)
	early := n.Collect(nil)
	peer.Unlock()
	expect(t, append(early, n.await(t)...), Flows, Answered, jumbo)

	peer.Lock()
	n.Send(n.batch(1500, true))
	peer.Unlock()
	if counts := count(n.await(t)); counts[Lost] > 0 || counts[Unknown] == 0 || counts[Answered] == 0 {
		t.Errorf("outcomes %v, want answered and unknown pings only", counts)
	}
}

func TestChangedKeysAreNoLoss(t *testing.T) {
	t.Parallel()
	n := newDirect(t, udp4, 1500)
	n.start(t, plane.AttachSocket)
	opt := n.options(t, 0)
	n.Send(n.batch(4, true))
	n.Configure(Options{Options: opt})
	expect(t, n.await(t), 4, Answered, 1500)

	opt = n.options(t, 0)
	opt.Keys.Slots[1][0] = 1
	n.Send(n.batch(4, true))
	n.Configure(Options{Options: opt})
	expect(t, n.await(t), 4, Unknown, 1500)
	expect(t, n.ping(t, 4, true), 4, Answered, 1500)
}

// onLoopback returns a prober, and a socket of the test that stands in for its peer.
func onLoopback(t testing.TB) (*network, *net.UDPConn) {
	peer, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must.Do(t, err)
	t.Cleanup(func() { peer.Close() })
	opt, err := planetest.UDPOptions(t, "127.0.0.1").WithDefaults()
	must.Do(t, err)
	n := &network{Prober: New(Options{Options: opt}), peer: rules.Endpoint{UDP: peer.LocalAddr().(*net.UDPAddr).AddrPort()}}
	t.Cleanup(n.Close)
	return n, peer
}

func TestOnlyValidRepliesCount(t *testing.T) {
	t.Parallel()
	n, peer := onLoopback(t)
	replies := []struct {
		name   string
		frame  func(*rules.Frame)
		packet func([]byte) []byte
	}{
		{name: "valid"},
		{name: "of another run", frame: func(f *rules.Frame) { f.Ballot++ }},
		{name: "to a ping that was not sent", frame: func(f *rules.Frame) { f.Round += 100 }},
		{name: "the ping itself", frame: func(f *rules.Frame) { f.Kind = rules.KindProbe }},
		{name: "with a wrong tag", packet: func(b []byte) []byte { b[wire.AtTag]++; return b }},
		{name: "without padding", packet: func(b []byte) []byte { return b[:wire.FrameLen] }},
		{name: "with corrupted padding", packet: func(b []byte) []byte { b[len(b)-1]++; return b }},
		{name: "empty", packet: func([]byte) []byte { return nil }},
	}
	must.Do(t, peer.SetDeadline(time.Now().Add(planetest.Patience)))
	for i, reply := range replies {
		n.Send([]Ping{{ID: uint64(i), To: n.peer, Full: true}})
		packet := make([]byte, wire.PaddedLenMax)
		_, from, err := peer.ReadFromUDP(packet)
		must.Do(t, err)
		f, _ := wire.ParseFrame(packet[:wire.FrameLen], n.opt.Keys)
		if f.AnswerPing(0); reply.frame != nil {
			reply.frame(&f)
		}
		if wire.AppendFrame(packet[:0], &f, n.opt.Keys); reply.packet != nil {
			packet = reply.packet(packet)
		}
		for range 2 { // A duplicate must not count either.
			_, err = peer.WriteToUDP(packet, from)
			must.Do(t, err)
		}
	}
	results := n.await(t)
	for _, r := range results {
		if want := map[bool]Outcome{true: Answered, false: Lost}[r.ID == 0]; r.Outcome != want {
			t.Errorf("reply %s: the ping is %v, want %v", replies[r.ID].name, r.Outcome, want)
		}
	}
	if len(results) != len(replies) {
		t.Errorf("%d results, want %d", len(results), len(replies))
	}
}

func TestPingsThatCannotBeSentAreUnknown(t *testing.T) {
	n, _ := onLoopback(t)
	n.Send([]Ping{{Rail: 1, To: n.peer}, {Rail: -1, To: n.peer}, {}, {To: rules.Endpoint{UDP: netip.MustParseAddrPort("[::1]:1")}}})
	expect(t, n.Collect(nil), 4, Unknown, 0)

	n.Configure(Options{Options: n.opt.Options, Timeout: time.Hour})
	n.Send(n.batch(PendingMax+1, false))
	if results := n.Collect(nil); len(results) != 1 || results[0].Outcome != Unknown || !errors.Is(results[0].Err, errTooMany) {
		t.Errorf("results %+v, want one ping that was refused", results)
	}
}

// BenchmarkScreen measures the CPU time of sending 32 full-size pings and collecting their replies, each after a pause
// that cools the caches. On a veth device, that includes the time of the peer's BPF program.
func TestIdleProberHoldsNoLargeBuffer(t *testing.T) {
	p := New(Options{})
	defer p.Close()
	p.Send(make([]Ping, PendingMax))
	if results := p.Collect(nil); len(results) != PendingMax || cap(p.flights) > IdleBufferMax {
		t.Errorf("after %d results, the prober has space for %d pings", len(results), cap(p.flights))
	}
}

func BenchmarkScreen(b *testing.B) {
	for _, mtu := range []int{1500, jumbo} {
		b.Run(fmt.Sprint("mtu=", mtu), func(b *testing.B) {
			n := newDirect(b, udp4, mtu)
			n.start(b, plane.AttachTC)
			pings, results := n.batch(32, true), []Result(nil)
			var used []time.Duration
			for b.Loop() {
				used = append(used, cpuTimeOf(b, func() { n.Send(pings) })+cpuTimeOf(b, func() { results = n.Collect(results[:0]) }))
				expect(b, results, len(pings), Answered, mtu)
			}
			slices.Sort(used)
			b.ReportMetric(float64(used[len(used)/2].Microseconds()), "cpu-us/screen")
		})
	}
}

// cpuTimeOf pauses, calls f, and returns the CPU time that f took on the calling thread.
func cpuTimeOf(b *testing.B, f func()) time.Duration {
	time.Sleep(20 * time.Millisecond)
	var before, after unix.Timespec
	must.Do(b, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &before))
	f()
	must.Do(b, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &after))
	return time.Duration(after.Nano() - before.Nano())
}
