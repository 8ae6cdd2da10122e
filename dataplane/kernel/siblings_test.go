package kernel

import (
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// countForwarders returns how many forwarders an interface of the thread's namespace has.
func countForwarders(t *testing.T, name string) (n int) {
	t.Helper()
	filters, err := Filters(linkOf(t, name).Attrs().Index, netlink.HANDLE_MIN_INGRESS)
	must.Do(t, err)
	for _, f := range filters {
		if b, ok := f.(*netlink.BpfFilter); ok && b.Name == forwarderName(planetest.TestCluster) {
			n++
		}
	}
	return n
}

// kernelAnswers reports whether a ping from the thread's namespace is answered by a BPF program.
func kernelAnswers(t *testing.T, to netip.Addr, keys *wire.Keys) bool {
	t.Helper()
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, plane.DefaultPort)))
	must.Do(t, err)
	defer c.Close()
	ping, buf := rules.NewPing(0, 0, 1, 1), make([]byte, wire.FrameLen)
	for end := time.Now().Add(planetest.Patience); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		_, _ = c.Write(wire.AppendFrame(nil, &ping, keys))
		must.Do(t, c.SetReadDeadline(time.Now().Add(100*time.Millisecond)))
		if n, err := c.Read(buf); err == nil {
			reply, _ := wire.ParseFrame(buf[:n], keys)
			return reply.Reply.Health&rules.HealthKernel != 0
		}
	}
	return false
}

// TestFramesAtSiblingAreAnswered gives a host a second interface in the rail's subnet, and makes its peer send to that
// interface. The kernel must answer, also while no daemon runs, and detaching must remove the forwarders.
func TestFramesAtSiblingAreAnswered(t *testing.T) {
	for _, c := range []struct{ attach, transport, sibling string }{
		{plane.AttachTC, "udp4", "10.77.0.102/24"},
		{plane.AttachTC, "udp6", "fd77::102/64"},
		{plane.AttachNative, "udp4", "10.77.0.102/24"},
	} {
		t.Run(c.attach+" "+c.transport, func(t *testing.T) {
			w := planetest.NewWire(t)
			w.Enter(t, 1)
			opt := planetest.Options(planetest.PinDir(t))
			useTransport(c.transport, 1, &opt)
			opt.Attach = c.attach
			k := openKernel(t, opt)
			address := k.rails[0].Address

			// A macvlan device is a second port on the same wire, with a hardware address of its own.
			mac := net.HardwareAddr{2, 0x77, 0, 0, 1, 2}
			sibling := &netlink.Macvlan{Name: "second", ParentIndex: k.rails[0].Link.Index, HardwareAddr: mac}
			must.Do(t, errors.Join(netlink.LinkAdd(sibling), planetest.LinkUp("second"), planetest.AddAddress("second", c.sibling)))
			hasForwarder := func(*plane.Description) bool { return countForwarders(t, "second") == 1 }
			planetest.DescribedAs(t, k, "a new sibling gets a forwarder", hasForwarder)
			must.Do(t, netlink.QdiscDel(clsact(sibling.Index)))
			planetest.DescribedAs(t, k, "a forwarder that was removed comes back", hasForwarder)
			must.Do(t, k.Close())

			w.Enter(t, 0)
			must.Do(t, netlink.NeighSet(&netlink.Neigh{
				LinkIndex: linkOf(t, planetest.Interface).Attrs().Index, IP: address.AsSlice(), State: netlink.NUD_PERMANENT, HardwareAddr: mac,
			}))
			if !kernelAnswers(t, address, opt.Keys) {
				t.Error("the kernel does not answer a frame that arrives at the sibling")
			}

			w.Enter(t, 1)
			must.Do(t, Detach(opt.PinDir, opt.Cluster))
			if n := countForwarders(t, "second") + countForwarders(t, planetest.Interface); n != 0 {
				t.Errorf("%d forwarders are left after detaching", n)
			}
		})
	}
}

// TestFramesAtLegAreAnswered gives a host a rail in one network, and later a leg in the network of its peer. The kernel
// must answer through the leg with the leg's hardware address, also while no daemon runs and the rail has no carrier.
func TestFramesAtLegAreAnswered(t *testing.T) {
	for _, c := range []struct{ attach, subnet, own, leg string }{
		{plane.AttachTC, "10.76.0.0/15", "10.76.0.2/24", "10.77.0.2/24"},
		{plane.AttachTC, "fd76::/15", "fd76::2/64", "fd77::2/64"},
		{plane.AttachGeneric, "10.76.0.0/15", "10.76.0.2/24", "10.77.0.2/24"},
	} {
		t.Run(c.attach+" "+c.own, func(t *testing.T) {
			w := planetest.NewWire(t)
			w.Enter(t, 1)
			leg, own := linkOf(t, planetest.Interface), netip.MustParsePrefix(c.own).Addr()
			must.Do(t, errors.Join(netlink.AddrDel(leg, planetest.Address(c.leg)), planetest.AddVeth("first"), planetest.AddAddress("first", c.own)))
			opt := planetest.Options(planetest.PinDir(t))
			opt.Attach, opt.Rails = c.attach, []plane.Rail{{Interface: c.subnet}}
			k := openKernel(t, opt)
			must.Do(t, planetest.AddAddress(planetest.Interface, c.leg))
			planetest.DescribedAs(t, k, "a new leg is listed and gets a forwarder", func(d *plane.Description) bool {
				return len(d.Legs) == 1 && d.Legs[0].Link.Name == planetest.Interface && countForwarders(t, planetest.Interface) == 1
			})
			must.Do(t, k.Close())
			planetest.Change(t, "firstpeer", netlink.LinkSetDown)

			w.Enter(t, 0)
			must.Do(t, netlink.RouteAdd(&netlink.Route{Dst: planetest.Address(c.subnet).IPNet, Gw: planetest.Address(c.leg).IP}))
			sender := watchSender(t)
			if !kernelAnswers(t, own, opt.Keys) {
				t.Fatal("the kernel does not answer a frame that arrives at the leg")
			}
			if got, want := sender().String(), leg.Attrs().HardwareAddr.String(); got != want {
				t.Errorf("the reply came from %s, want the leg's address %s", got, want)
			}

			w.Enter(t, 1)
			must.Do(t, Detach(opt.PinDir, opt.Cluster))
			if n := countForwarders(t, planetest.Interface); n != 0 {
				t.Errorf("%d forwarders are left after detaching", n)
			}
		})
	}
}

// watchSender captures packets in the thread's namespace. The result returns the hardware address from which the first
// frame arrived.
func watchSender(t *testing.T) func() net.HardwareAddr {
	t.Helper()
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, int(nl.Swap16(unix.ETH_P_ALL)))
	must.Do(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	return func() net.HardwareAddr {
		for packet := make([]byte, 1500); ; {
			n, from, err := unix.Recvfrom(fd, packet, 0)
			must.Do(t, err)
			ipHeader := n - plane.EtherHeader - udpHeader - wire.FrameLen
			if from.(*unix.SockaddrLinklayer).Pkttype == unix.PACKET_HOST && (ipHeader == ip4Header || ipHeader == ip6Header) {
				return packet[6:12]
			}
		}
	}
}

// TestTwoRailsInOneSubnet sends the first rail's frames to the second rail's interface, whose entry program must leave
// them to the forwarder. The forwarder must not be taken for a program that overtook the entry program.
func TestTwoRailsInOneSubnet(t *testing.T) {
	for name, filters := range map[string]bool{"tcx": false, "filters": true} {
		t.Run(name, func(t *testing.T) {
			useFilters(t, filters)
			w := planetest.NewWire(t)
			w.Enter(t, 1)
			mac := net.HardwareAddr{2, 0x77, 0, 0, 1, 2}
			second := &netlink.Macvlan{
				Name: "second", ParentIndex: linkOf(t, planetest.Interface).Attrs().Index, HardwareAddr: mac,
			}
			must.Do(t, errors.Join(netlink.LinkAdd(second), planetest.LinkUp("second"), planetest.AddAddress("second", "10.77.0.102/24")))
			opt := planetest.Options(planetest.PinDir(t))
			opt.Attach, opt.Rails = plane.AttachTC, append(opt.Rails, plane.Rail{Interface: "second"})
			for _, r := range openKernel(t, opt).rails {
				if err := r.handle.check(r.Link.Index); err != nil || countForwarders(t, r.Link.Name) != 1 {
					t.Errorf("%s has %d forwarders, and its entry program: %v", r.Link.Name, countForwarders(t, r.Link.Name), err)
				}
			}

			w.Enter(t, 0)
			must.Do(t, netlink.NeighSet(&netlink.Neigh{
				LinkIndex: linkOf(t, planetest.Interface).Attrs().Index, IP: w.Addrs[1].AsSlice(), State: netlink.NUD_PERMANENT, HardwareAddr: mac,
			}))
			if !kernelAnswers(t, w.Addrs[1], opt.Keys) {
				t.Error("the kernel does not answer a frame for the first rail that arrives at the second")
			}
		})
	}
}

// testForwarderLoads is part of TestProgramsLoad, which also runs on older kernels in VMs.
func testForwarderLoads(t *testing.T) {
	entries, err := ebpf.NewMap(builtIn(t).Maps[mapTCProgs])
	must.Do(t, err)
	defer entries.Close()
	k := &Plane{maps: mapSet{TCProgs: entries}}
	for _, atLeg := range []bool{false, true} {
		program, err := k.loadForwarder(forwarder{rail: 2, address: netip.MustParseAddr("10.77.0.1"), atLeg: atLeg})
		must.Do(t, err)
		program.Close()
	}
}
