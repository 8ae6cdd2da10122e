package socket

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// injector sends raw packets on an interface.
type injector struct {
	t       *testing.T
	fd      int
	ifindex int
	mac     [6]byte
}

// newInjector opens an injector on the host's eth0.
func newInjector(t *testing.T, host *planetest.Namespace) *injector {
	t.Helper()
	w := &injector{t: t}
	host.Do(t, func() error {
		link, err := plane.FindLink("eth0")
		if err != nil {
			return err
		}
		w.ifindex, w.mac = link.Index, link.MAC
		w.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
		return os.NewSyscallError("socket", err)
	})
	t.Cleanup(func() { unix.Close(w.fd) })
	return w
}

// send sends the frame to a MAC address, with a VLAN tag if vlan is not zero.
func (w *injector) send(to [6]byte, vlan uint32, frame []byte) {
	w.t.Helper()
	b := append(append([]byte(nil), to[:]...), w.mac[:]...)
	if vlan != 0 {
		b = binary.BigEndian.AppendUint32(b, vlan)
	}
	b = binary.BigEndian.AppendUint16(b, plane.DefaultEtherType)
	must.Do(w.t, unix.Sendto(w.fd, append(b, frame...), 0, &unix.SockaddrLinklayer{Ifindex: w.ifindex}))
}

// groupWithInjector returns a one-member Ethernet group, its host, and an injector on another host of the same segment.
func groupWithInjector(t *testing.T) (*planetest.Group, *planetest.Namespace, *injector) {
	t.Helper()
	_, hosts := planetest.NewSegment(t, 2)
	g := planetest.NewGroup(t, 1, func(int) plane.Plane { return openEtherPlane(t, hosts[0]) })
	return g, hosts[0], newInjector(t, hosts[1])
}

func TestSocketEtherDestinations(t *testing.T) {
	g, _, tap := groupWithInjector(t)
	own := g.Roster.Entries[0].Rails[0].MAC
	group := plane.GroupMAC(wire.ClusterID(planetest.TestCluster), 0, planetest.TestGroup, 0)
	other := own
	other[5]++
	broadcast := [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	const (
		vlan7  = 0x8100_0007
		prio5  = 0x8100_a000 // no VLAN, only a priority
		served = rules.ReasonProbeAnswered
	)
	probe := g.Ask(rules.KindProbe, rules.Ask{}).Frame
	frame := wire.AppendFrame(nil, &probe, planetest.Keys())
	for _, c := range []struct {
		name  string
		to    [6]byte
		vlan  uint32
		frame []byte
		want  rules.Reason
	}{
		{"to this host", own, 0, frame, served},
		{"to the group", group, 0, frame, served},
		{"to another host, flooded", other, 0, frame, rules.ReasonBadDestination},
		{"to another group", plane.GroupMAC(wire.ClusterID(planetest.TestCluster), 0, planetest.TestGroup+1, 0),
			0, frame, rules.ReasonBadDestination},
		{"broadcast", broadcast, 0, frame, rules.ReasonBadDestination},
		{"in a VLAN", own, vlan7, frame, rules.ReasonVLANTagged},
		{"in a VLAN, to the group", group, vlan7, frame, rules.ReasonVLANTagged},
		{"with a priority", own, prio5, frame, served},
		{"with trailing bytes", own, 0, append(frame[:wire.FrameLen:wire.FrameLen], 0), rules.ReasonBadLength},
		{"truncated", own, 0, frame[:60], rules.ReasonBadLength},
		{"empty", own, 0, nil, rules.ReasonBadLength},
	} {
		before, want := g.Planes[0].Stats(), g.Planes[0].Stats()
		want[c.want]++
		r := g.Register(0)
		tap.send(c.to, c.vlan, c.frame)
		g.ServeUntil(0, c.name, func(*rules.Register, *rules.Tally) bool { return g.Planes[0].Stats() != before })
		if g.Planes[0].Stats() != want {
			t.Errorf("%s: counted %v, want one more %v", c.name, planetest.Counted(g.Planes[0]), c.want)
		}
		if g.Register(0) != r {
			t.Errorf("%s: the register changed", c.name)
		}
	}
}

// TestSocketEtherSurvivesLinkFlap checks that frames are served again after the interface goes down and up.
func TestSocketEtherSurvivesLinkFlap(t *testing.T) {
	g, host, tap := groupWithInjector(t)
	probe := g.Ask(rules.KindProbe, rules.Ask{}).Frame
	frame := wire.AppendFrame(nil, &probe, planetest.Keys())
	host.Do(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkSetDown(l)
	})
	for range 3 { // The socket reports ENETDOWN once, which must not stop the data plane.
		if wake, err := g.Planes[0].Wait(0); wake.Any() || err != nil {
			t.Fatalf("link down: woken for %b, %v", wake, err)
		}
	}
	o := g.Ask(rules.KindHeartbeat, rules.Ask{})
	o.To.Set(1)
	if err := g.Planes[0].Send([]rules.Outgoing{o}); err == nil {
		t.Error("link down: sending a heartbeat succeeded")
	}
	host.Do(t, func() error { return planetest.LinkUp("eth0") })
	for end := plane.Now().Add(planetest.Patience); g.Planes[0].Stats()[rules.ReasonProbeAnswered] == 0; {
		if plane.Now() > end {
			t.Fatalf("no frame was received after the link came back: %v", planetest.Counted(g.Planes[0]))
		}
		tap.send(g.Roster.Entries[0].Rails[0].MAC, 0, frame) // Frames are lost until the bridge notices the carrier.
		if _, err := g.Planes[0].Wait(plane.Now().Add(1e6)); err != nil {
			t.Fatal(err)
		}
	}
}

// TestEtherHeartbeatIsOneFrame checks that a frame for all members is sent once, to the multicast address, regardless
// of the slots.
func TestEtherHeartbeatIsOneFrame(t *testing.T) {
	_, hosts := planetest.NewSegment(t, 2)
	g := planetest.NewGroup(t, 1, func(int) plane.Plane { return openEtherPlane(t, hosts[0]) })
	var tr plane.Transport
	hosts[1].Do(t, func() (err error) {
		opt := plane.Options{
			Cluster: planetest.TestCluster, Rails: []plane.Rail{{Interface: "eth0"}}, Transport: plane.TransportEther, Keys: planetest.Keys(),
		}
		if tr, err = planetest.OpenRails(opt); err != nil {
			return err
		}
		return tr.SetGroup(planetest.TestGroup)
	})
	defer tr.Close()
	probe := g.Ask(rules.KindProbe, rules.Ask{}).Frame
	all := wire.AppendFrame(nil, &probe, planetest.Keys())
	must.Do(t, tr.Send(0, all, rules.Of(0, 5, 9)))
	probe.To = 0
	if err := tr.Send(0, wire.AppendFrame(nil, &probe, planetest.Keys()), rules.Of(0)); !errors.Is(err, plane.ErrNoAddress) {
		t.Errorf("a frame for a slot that is not in the roster: got error %v", err)
	}
	if err := tr.Send(0, all, rules.Bitmap{}); err != nil {
		t.Errorf("a frame without recipients: %v", err)
	}
	tr.SetPeers(0, &g.Roster)
	must.Do(t, tr.Send(0, wire.AppendFrame(nil, &probe, planetest.Keys()), rules.Of(0)))
	g.ServeUntil(0, "both frames", func(*rules.Register, *rules.Tally) bool {
		return g.Planes[0].Stats()[rules.ReasonProbeAnswered] >= 2
	})
	if got := fmt.Sprint(planetest.Counted(g.Planes[0])); got != "map[probe_answered:2]" {
		t.Errorf("counted %s, want one multicast probe and one unicast probe", got)
	}
}
