package plane_test

import (
	"encoding/hex"
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

func openTransport(t testing.TB, opt plane.Options) plane.Transport {
	t.Helper()
	tr, err := planetest.OpenRails(opt)
	must.Do(t, err)
	t.Cleanup(func() { tr.Close() })
	return tr
}

// listen opens a UDP socket that receives on the address in opt.
func listen(t testing.TB, opt plane.Options) *plane.UDP {
	t.Helper()
	opt, err := opt.WithDefaults()
	must.Do(t, err)
	u, err := plane.OpenUDP(&opt, 0)
	must.Do(t, err)
	t.Cleanup(func() { u.Close() })
	return u
}

// drainFrames empties a socket's queue and returns the number of frames that were in it.
func drainFrames(t testing.TB, u *plane.UDP) (n int) {
	t.Helper()
	for {
		_, _, err := unix.Recvfrom(u.Socket, make([]byte, wire.FrameLen), unix.MSG_DONTWAIT)
		if errors.Is(err, unix.EAGAIN) {
			return n
		}
		must.Do(t, err)
		n++
	}
}

func udpEntry(slot uint16, address string, port uint16) rules.Entry {
	s := rules.Entry{Slot: slot}
	s.Rails = []rules.Endpoint{{UDP: netip.AddrPortFrom(netip.MustParseAddr(address), port)}}
	return s
}

func TestUDPReachesEverySlot(t *testing.T) {
	for _, family := range []struct{ name, self, other string }{
		{"IPv4", "127.0.0.1", "127.0.0.2"},
		{"IPv6", "::1", "::1"},
		{"IPv4 as IPv6", "::ffff:127.0.0.1", "::ffff:127.0.0.2"},
	} {
		t.Run(family.name, func(t *testing.T) {
			self := planetest.UDPOptions(t, family.self)
			tr := openTransport(t, self)
			var roster rules.Roster
			var listeners []*plane.UDP
			for slot := range uint16(3) {
				opt := planetest.UDPOptions(t, family.other)
				listeners = append(listeners, listen(t, opt))
				roster.Entries = append(roster.Entries, udpEntry(slot, family.other, opt.Port))
			}
			tr.SetPeers(0, &roster)
			f := planetest.Heartbeat()
			must.Do(t, tr.Send(0, wire.AppendFrame(nil, &f, planetest.Keys()), rules.Of(0, 2)))
			for slot, want := range []int{1, 0, 1} {
				if got := drainFrames(t, listeners[slot]); got != want {
					t.Errorf("slot %d received %d frames, want %d", slot, got, want)
				}
			}
		})
	}
}

func TestUDPContinuesPastUnreachableSlots(t *testing.T) {
	tr := openTransport(t, planetest.UDPOptions(t, "127.0.0.1"))
	live := planetest.UDPOptions(t, "127.0.0.2")
	listener := listen(t, live)
	roster := rules.Roster{Entries: []rules.Entry{
		{Slot: 0}, // no rail
		udpEntry(1, "fd00::1", plane.DefaultPort),   // a different address family
		udpEntry(2, "240.0.0.1", plane.DefaultPort), // no route from the loopback address
		udpEntry(3, "127.0.0.2", live.Port),
		udpEntry(4, "127.0.0.3", live.Port), // no listener, so the kernel returns an ICMP error
	}}
	tr.SetPeers(0, &roster)
	f := planetest.Heartbeat()
	for range 3 {
		err := tr.Send(0, wire.AppendFrame(nil, &f, planetest.Keys()), rules.Of(0, 1, 2, 3, 4))
		if !errors.Is(err, plane.ErrNoAddress) || !strings.Contains(err.Error(), "slot 0") {
			t.Errorf("got error %v, want the error of slot 0", err)
		}
		if err := tr.Send(0, wire.AppendFrame(nil, &f, planetest.Keys()), rules.Of(4, 3)); err != nil {
			t.Errorf("send to a slot without a listener and to a live slot: %v", err)
		}
	}
	if got := drainFrames(t, listener); got != 6 {
		t.Errorf("the live slot received %d frames, want 6", got)
	}
	if err := tr.Send(0, wire.AppendFrame(nil, &f, planetest.Keys()), rules.Of(200)); err == nil {
		t.Error("sending to a slot that is not in the roster succeeded")
	}
}

// TestSendOnlyUDPQueuesNothing checks that the kernel data plane's socket drops all input, because nothing reads its
// queue.
func TestSendOnlyUDPQueuesNothing(t *testing.T) {
	opt := planetest.UDPOptions(t, "127.0.0.1")
	sendOnly := openTransport(t, opt)
	other := openTransport(t, planetest.UDPOptions(t, "127.0.0.2"))
	other.SetPeers(0, &rules.Roster{Entries: []rules.Entry{udpEntry(0, "127.0.0.1", opt.Port)}})
	f := planetest.Heartbeat()
	must.Do(t, other.Send(0, wire.AppendFrame(nil, &f, planetest.Keys()), rules.Of(0)))
	if got := drainFrames(t, sendOnly.(plane.Rails)[0].(*plane.UDP)); got != 0 {
		t.Errorf("a send-only socket queued %d frames", got)
	}
}

func TestUDPMarksFrames(t *testing.T) {
	for _, c := range []struct {
		address           string
		level, ask, class int
	}{
		{"127.0.0.1", unix.IPPROTO_IP, unix.IP_RECVTOS, unix.IP_TOS},
		{"::1", unix.IPPROTO_IPV6, unix.IPV6_RECVTCLASS, unix.IPV6_TCLASS},
	} {
		opt := planetest.UDPOptions(t, c.address)
		opt.DSCP = plane.DefaultDSCP
		to := planetest.UDPOptions(t, c.address)
		listener := listen(t, to)
		must.Do(t, unix.SetsockoptInt(listener.Socket, c.level, c.ask, 1))
		tr := openTransport(t, opt)
		tr.SetPeers(0, &rules.Roster{Entries: []rules.Entry{udpEntry(0, c.address, to.Port)}})
		f := planetest.Heartbeat()
		must.Do(t, tr.Send(0, wire.AppendFrame(nil, &f, planetest.Keys()), rules.Of(0)))
		control := make([]byte, 128)
		_, n, _, _, err := unix.Recvmsg(listener.Socket, make([]byte, wire.FrameLen), control, unix.MSG_DONTWAIT)
		must.Do(t, err)
		messages, err := unix.ParseSocketControlMessage(control[:n])
		if err != nil || len(messages) != 1 || messages[0].Header.Type != int32(c.class) {
			t.Fatalf("control messages %v, %v", messages, err)
		}
		if got := messages[0].Data[0]; got != plane.DefaultDSCP<<2 {
			t.Errorf("to %s: traffic class %#x, want %#x", c.address, got, plane.DefaultDSCP<<2)
		}
	}
}

func TestOpenRailsRejectsInvalidOptions(t *testing.T) {
	taken := planetest.UDPOptions(t, "127.0.0.1")
	openTransport(t, taken)
	good := func() plane.Options { return planetest.UDPOptions(t, "127.0.0.1") }
	for _, c := range []struct {
		name, want string
		opt        func() plane.Options
	}{
		{"a second daemon", "another rollcalld", func() plane.Options { return taken }},
		{"a foreign address", "no interface of this host",
			func() plane.Options { o := good(); o.Rails[0].Address = netip.MustParseAddr("192.0.2.1"); return o }},
		{"no address", "not a unicast address", func() plane.Options { o := good(); o.Rails[0].Address = netip.Addr{}; return o }},
		{"the unspecified address", "not a unicast address",
			func() plane.Options { o := good(); o.Rails[0].Address = netip.IPv4Unspecified(); return o }},
		{"a multicast address", "not a unicast address",
			func() plane.Options { o := good(); o.Rails[0].Address = netip.MustParseAddr("224.0.0.1"); return o }},
		{"unknown transport", "transport", func() plane.Options { o := good(); o.Transport = "smoke"; return o }},
		{"no key", "keygen", func() plane.Options { o := good(); o.Keys = nil; return o }},
		{"an empty key", "keygen", func() plane.Options { o := good(); o.Keys = &wire.Keys{}; return o }},
		{"dscp", "0 to 63", func() plane.Options { o := good(); o.DSCP = 64; return o }},
		{"a link-local address without an interface", "interface", func() plane.Options {
			o := good()
			o.Rails = []plane.Rail{{Interface: "none0", Address: netip.MustParseAddr("fe80::1")}}
			return o
		}},
		{"Ethernet on a missing interface", "none0", func() plane.Options {
			o := good()
			o.Transport, o.Rails = plane.TransportEther, []plane.Rail{{Interface: "none0"}}
			return o
		}},
		{"ethernet on the loopback", "no Ethernet address", func() plane.Options { o := good(); o.Transport = plane.TransportEther; return o }},
	} {
		tr, err := planetest.OpenRails(c.opt())
		if err == nil {
			tr.Close()
			t.Errorf("%s: opened", c.name)
		} else if !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: error %q does not contain %q", c.name, err, c.want)
		}
	}
}

// TestDeadNeighborsDoNotBlockSending checks that live peers still get their frames while many peers are dead. The
// kernel queues frames for unresolved neighbors for seconds, and charges them to the sending socket.
func TestDeadNeighborsDoNotBlockSending(t *testing.T) {
	_, hosts := planetest.NewSegment(t, 2)
	var tr plane.Transport
	var listener *plane.UDP
	opt := plane.Options{Cluster: "test", Rails: []plane.Rail{{Interface: "eth0", Address: netip.MustParseAddr("10.99.0.1")}}, Keys: planetest.Keys()}
	hosts[0].Do(t, func() (err error) {
		if err := planetest.AddAddress("eth0", "10.99.0.1/16"); err != nil {
			return err
		}
		tr, err = planetest.OpenRails(opt)
		return err
	})
	defer tr.Close()
	hosts[1].Do(t, func() error {
		if err := planetest.AddAddress("eth0", "10.99.0.2/16"); err != nil {
			return err
		}
		opt.Rails[0].Address = netip.MustParseAddr("10.99.0.2")
		listener = listen(t, opt)
		return unix.SetsockoptInt(listener.Socket, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 4<<20)
	})
	roster := &rules.Roster{Entries: []rules.Entry{udpEntry(0, "10.99.0.2", plane.DefaultPort)}}
	var dead rules.Bitmap
	for slot := range uint16(40) {
		roster.Entries = append(roster.Entries, udpEntry(slot+1, netip.AddrFrom4([4]byte{10, 99, 1, byte(slot + 1)}).String(), plane.DefaultPort))
		dead.Set(slot + 1)
	}
	tr.SetPeers(0, roster)
	f := planetest.Heartbeat()
	frame := wire.AppendFrame(nil, &f, planetest.Keys())
	const rounds = 400
	for range rounds {
		must.Do(t, tr.Send(0, frame, dead.Or(rules.Of(0))))
	}
	got := 0
	for got < rounds {
		planetest.AwaitInput(t, listener.Socket)
		got += drainFrames(t, listener)
	}
}

func TestGroupMAC(t *testing.T) {
	seen := map[[6]byte]bool{}
	for _, cluster := range []uint64{1, 2} {
		for level := range uint8(3) {
			for group := range uint16(5) {
				for rail := range rules.RailsMax {
					mac := plane.GroupMAC(cluster, level, group, rail)
					if mac[0]&3 != 3 {
						t.Errorf("%x is not a locally administered multicast address", mac)
					}
					if seen[mac] {
						t.Errorf("%x twice", mac)
					}
					seen[mac] = true
				}
			}
		}
	}
}

// memberships returns the multicast addresses of the thread's network namespace.
func memberships() (string, error) {
	b, err := os.ReadFile("/proc/thread-self/net/dev_mcast")
	return string(b), err
}

func TestEtherMembershipOutlivesTheTransport(t *testing.T) {
	host := planetest.NewNamespace(t)
	joined := func(level uint8, group uint16) bool {
		list, err := memberships()
		if err != nil {
			t.Error(err)
		}
		mac := plane.GroupMAC(wire.ClusterID("test"), level, group, 0)
		return strings.Contains(list, hex.EncodeToString(mac[:]))
	}
	host.Do(t, func() error {
		if err := planetest.AddVeth("eth0"); err != nil {
			return err
		}
		opt := plane.Options{Cluster: "test", Rails: []plane.Rail{{Interface: "eth0"}}, Transport: plane.TransportEther, Keys: planetest.Keys()}
		first, err := planetest.OpenRails(opt)
		if err != nil {
			return err
		}
		if err := first.SetGroup(1); err != nil {
			return err
		}
		if err := errors.Join(first.SetGroup(2), first.SetGroup(2)); err != nil {
			return err
		}
		if joined(0, 1) || !joined(0, 2) {
			t.Error("moving to another group did not move the membership")
		}
		if err := first.Close(); err != nil {
			return err
		}
		if !joined(0, 2) {
			t.Error("closing the transport ended the membership")
		}
		second, err := planetest.OpenRails(opt)
		if err != nil {
			return err
		}
		defer second.Close()
		if err := second.SetGroup(2); err != nil {
			return err
		}
		if err := second.LeaveGroup(); err != nil {
			return err
		}
		if joined(0, 2) {
			t.Error("still a member after leaving")
		}
		return second.LeaveGroup()
	})
}
