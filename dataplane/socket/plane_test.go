package socket

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

func TestSocketGroups(t *testing.T) {
	t.Run("two over IPv4", func(t *testing.T) { planetest.Agree(t, udpGroup(t, 2, loopback4)) })
	t.Run("three over IPv4", func(t *testing.T) { planetest.Agree(t, udpGroup(t, 3, loopback4)) })
	t.Run("three over IPv6", func(t *testing.T) { planetest.Agree(t, udpGroup(t, 3, loopback6)) })
	t.Run("two over Ethernet", func(t *testing.T) { planetest.Agree(t, etherGroup(t, 2)) })
	t.Run("three over Ethernet", func(t *testing.T) { planetest.Agree(t, etherGroup(t, 3)) })
}

// socketOf returns member i of a group of socket data planes.
func socketOf(g *planetest.Group, i int) *Plane { return g.Planes[i].(*Plane) }

func TestSocketUnicastReachesOneSlot(t *testing.T) {
	t.Run("udp", func(t *testing.T) { probeOneSlot(t, udpGroup(t, 3, loopback4)) })
	t.Run("ether", func(t *testing.T) { probeOneSlot(t, etherGroup(t, 3)) })
}

func probeOneSlot(t *testing.T, g *planetest.Group) {
	o := g.Ask(rules.KindProbe, rules.Ask{})
	o.To, o.Frame.To = rules.Of(2), 2
	g.Send(o)
	g.ServeUntil(2, "the probe", func(*rules.Register, *rules.Tally) bool {
		return g.Planes[2].Stats()[rules.ReasonProbeAnswered] == 1
	})
	if _, err := g.Planes[1].Wait(0); err != nil {
		t.Fatal(err)
	}
	want := g.Planes[1].Stats()
	want[rules.ReasonBadDestination] = 0 // A switch floods frames for addresses that it has not learned.
	if want != [rules.Reasons]uint64{} {
		t.Errorf("the slot that was not probed counted %v", planetest.Counted(g.Planes[1]))
	}
}

// TestSocketRepliesWithRequestKey checks that a reply is signed with the request's key, because during a rotation the
// requester may not have the new key yet.
func TestSocketRepliesWithRequestKey(t *testing.T) {
	g := udpGroup(t, 1, loopback4)
	c := newClient(t, socketOf(g, 0))
	for slot := range uint8(wire.KeySlots) {
		f := g.Ask(rules.KindProbe, rules.Ask{}).Frame
		f.Key = slot
		c.send(wire.AppendFrame(nil, &f, planetest.Keys()))
		g.ServeUntil(0, "the probe", func(*rules.Register, *rules.Tally) bool {
			return g.Planes[0].Stats()[rules.ReasonProbeAnswered] == uint64(slot)+1
		})
		answer := c.receive()
		if _, why := wire.ParseFrame(answer, planetest.Keys()); why != rules.ReasonNone || answer[wire.AtKey] != slot {
			t.Errorf("the reply is signed with key %d (%v), but the request used key %d", answer[wire.AtKey], why, slot)
		}
	}
}

func TestSocketIncarnations(t *testing.T) {
	opt := planetest.UDPOptions(t, "127.0.0.1")
	seen := map[uint64]bool{0: true}
	expectNew := func(s *Plane, when string) {
		var r rules.Register
		s.Snapshot(0, &r, new(rules.Tally), rules.Bitmap{})
		if seen[r.Incarnation] {
			t.Errorf("%s: incarnation %#x is not new", when, r.Incarnation)
		}
		seen[r.Incarnation] = true
	}
	for range 3 {
		s, err := Open(opt)
		must.Do(t, err)
		expectNew(s, "opened")
		must.Do(t, s.Apply(rules.Operation{Kind: rules.OperationVacate}))
		expectNew(s, "vacated")
		must.Do(t, s.Close())
		s.Interrupt() // This must be harmless after Close.
	}
}

func TestSocketSendReturnsFirstError(t *testing.T) {
	g := udpGroup(t, 2, loopback4)
	o := g.Ask(rules.KindProbe, rules.Ask{})
	o.To.Set(9)
	err := g.Planes[0].Send([]rules.Outgoing{o, g.Ask(rules.KindProbe, rules.Ask{})})
	if !errors.Is(err, plane.ErrNoAddress) {
		t.Errorf("got error %v, want ErrNoAddress for slot 9", err)
	}
	g.ServeUntil(1, "both probes", func(*rules.Register, *rules.Tally) bool {
		return g.Planes[1].Stats()[rules.ReasonProbeAnswered] == 2
	})
}

func TestSocketPages(t *testing.T) {
	g := udpGroup(t, 2, loopback4)
	s := socketOf(g, 1)
	p := s.Pages()
	b, err := unix.Mmap(p.Register, 0, p.RegisterSize, unix.PROT_READ, unix.MAP_SHARED)
	must.Do(t, err)
	defer unix.Munmap(b)
	mapped := (*rules.Register)(unsafe.Pointer(&b[0]))
	check := func(when string) {
		t.Helper()
		got, want := *mapped, g.Register(1)
		if got.Version&1 != 0 || got.Version == 0 {
			t.Errorf("%s: the idle page has version %d, want an even, nonzero version", when, got.Version)
		}
		if got.Version = 0; got != want {
			t.Errorf("%s: the page has\n%+v\nthe register\n%+v", when, got, want)
		}
	}
	check("seated")
	s.Stamp(7)
	if mapped.Health != 7 || mapped.DaemonAt == 0 {
		t.Errorf("stamped: health %d, at %d", mapped.Health, mapped.DaemonAt)
	}
	check("stamped")
	g.Heartbeat(rules.Ask{Seq: 1})
	g.ServeUntil(1, "the heartbeat", func(r *rules.Register, _ *rules.Tally) bool { return r.HeartbeatRound == g.Round })
	check("after a heartbeat")

	p.ViewPage[0] = 42
	view, err := unix.Mmap(p.View, 0, len(p.ViewPage), unix.PROT_READ, unix.MAP_SHARED)
	must.Do(t, err)
	defer unix.Munmap(view)
	if view[0] != 42 {
		t.Error("the view page does not show what was published")
	}
	for name, fd := range map[string]int{"register": p.Register, "view": p.View} {
		if _, err := unix.Mmap(fd, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err == nil {
			t.Errorf("a reader of the %s page mapped it for writing", name)
		}
		if err := unix.Ftruncate(fd, 0); err == nil {
			t.Errorf("a reader of the %s page truncated it", name)
		}
		again, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", fd), unix.O_RDWR, 0)
		if err != nil {
			continue
		}
		if _, err := unix.Write(again, binary.NativeEndian.AppendUint64(nil, 1)); err == nil {
			t.Errorf("a reader of the %s page opened it again and wrote to it", name)
		}
		unix.Close(again)
	}
}

// udpGroup opens a group of data planes on loopback addresses.
func udpGroup(t testing.TB, n int, address func(i int) string) *planetest.Group {
	t.Helper()
	return planetest.NewGroup(t, n, func(i int) plane.Plane {
		s, err := Open(planetest.UDPOptions(t, address(i)))
		must.Do(t, err)
		return s
	})
}

func loopback4(i int) string { return fmt.Sprintf("127.0.0.%d", i+1) }

func loopback6(int) string { return "::1" }

// etherGroup opens a group of data planes in namespaces that share a bridge.
func etherGroup(t *testing.T, n int) *planetest.Group {
	t.Helper()
	_, hosts := planetest.NewSegment(t, n)
	return planetest.NewGroup(t, n, func(i int) plane.Plane { return openEtherPlane(t, hosts[i]) })
}

func openEtherPlane(t *testing.T, host *planetest.Namespace) (s plane.Plane) {
	t.Helper()
	host.Do(t, func() (err error) {
		s, err = Open(plane.Options{
			Cluster: planetest.TestCluster, Rails: []plane.Rail{{Interface: "eth0"}}, Transport: plane.TransportEther, Keys: planetest.Keys(),
			DeviceTimeout: planetest.Patience,
		})
		return err
	})
	return &planetest.Local{Plane: s, Host: host, T: t}
}
