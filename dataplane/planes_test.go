package dataplane

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// TestMixedGroups checks that a group of kernel and socket data planes agrees on a view, whichever kind leads.
func TestMixedGroups(t *testing.T) {
	for _, c := range []struct {
		name, transport string
		attach          [3]string
	}{
		{"socket leads over UDP", plane.TransportUDP, [3]string{plane.AttachSocket, plane.AttachTC, plane.AttachSocket}},
		{"kernel leads over UDP", plane.TransportUDP, [3]string{plane.AttachTC, plane.AttachSocket, plane.AttachTC}},
		{"socket leads over Ethernet", plane.TransportEther, [3]string{plane.AttachSocket, plane.AttachTC, plane.AttachTC}},
		{"kernel leads over Ethernet", plane.TransportEther, [3]string{plane.AttachTC, plane.AttachSocket, plane.AttachSocket}},
	} {
		t.Run(c.name, func(t *testing.T) {
			planetest.NeedBPF(t)
			_, hosts := planetest.NewSegment(t, len(c.attach))
			planetest.Agree(t, planetest.NewGroup(t, len(c.attach), func(i int) plane.Plane {
				return openAt(t, hosts[i], i, 1, plane.Options{Transport: c.transport, Attach: c.attach[i]})
			}))
		})
	}
}

// openAt opens a data plane in a namespace on the interfaces eth0, eth1 and so on, with the addresses of host i.
func openAt(t *testing.T, host *planetest.Namespace, i, rails int, opt plane.Options) (p plane.Plane) {
	t.Helper()
	opt.Cluster, opt.Port, opt.Keys, opt.PinDir = planetest.TestCluster, plane.DefaultPort, planetest.Keys(), planetest.PinDir(t)
	// The kernel's clock would be created in the test's namespace, not in the interface's.
	opt.Pacer = plane.PacerThread
	// These tests never repeat a heartbeat, so a join must not return before the host receives its group's multicasts.
	opt.DeviceTimeout = planetest.Patience
	host.Do(t, func() (err error) {
		for rail := range rails {
			r := plane.Rail{Interface: fmt.Sprintf("eth%d", rail), Address: netip.AddrFrom4([4]byte{10, 99, byte(rail), byte(i + 1)})}
			if err := planetest.AddAddress(r.Interface, r.Address.String()+"/24"); err != nil {
				return err
			}
			opt.Rails = append(opt.Rails, r)
		}
		p, err = Open(opt)
		return err
	})
	return &planetest.Local{Plane: p, Host: host, T: t}
}

// TestRails checks that a member answers on both rails, on the remaining rail while one link is down, and on both again
// afterwards. No heartbeat may go unanswered.
func TestRails(t *testing.T) {
	for _, c := range []struct {
		name, transport string
		attach          [3]string
	}{
		{"kernel", plane.TransportUDP, [3]string{plane.AttachTC, plane.AttachTC, plane.AttachTC}},
		{"kernel over Ethernet", plane.TransportEther, [3]string{plane.AttachTC, plane.AttachTC, plane.AttachTC}},
		{"socket", plane.TransportUDP, [3]string{plane.AttachSocket, plane.AttachSocket, plane.AttachSocket}},
		{"socket over Ethernet", plane.TransportEther, [3]string{plane.AttachSocket, plane.AttachSocket, plane.AttachSocket}},
		{"both planes", plane.TransportUDP, [3]string{plane.AttachTC, plane.AttachSocket, plane.AttachTC}},
		{"both planes over Ethernet", plane.TransportEther, [3]string{plane.AttachSocket, plane.AttachTC, plane.AttachSocket}},
	} {
		t.Run(c.name, func(t *testing.T) {
			planetest.NeedBPF(t)
			_, hosts := planetest.NewSegment(t, len(c.attach))
			planetest.NewBridge(t, hosts, "eth1")
			g := planetest.NewGroup(t, len(c.attach), func(i int) plane.Plane {
				return openAt(t, hosts[i], i, 2, plane.Options{Transport: c.transport, Attach: c.attach[i]})
			})
			awaitRepliesOnRails(g, 1, true, true)
			setLink(t, hosts[1], "eth0", netlink.LinkSetDown)
			awaitRepliesOnRails(g, 1, false, true)
			setLink(t, hosts[1], "eth0", netlink.LinkSetUp)
			awaitRepliesOnRails(g, 1, true, true)
		})
	}
}

func setLink(t *testing.T, host *planetest.Namespace, name string, set func(netlink.Link) error) {
	t.Helper()
	host.Do(t, func() error {
		l, err := netlink.LinkByName(name)
		if err != nil {
			return err
		}
		return set(l)
	})
}

// awaitRepliesOnRails sends heartbeats until the member answers one on exactly the given rails. Every member must
// answer every heartbeat.
func awaitRepliesOnRails(g *planetest.Group, member int, rails ...bool) {
	g.T.Helper()
	for end := plane.Now().Add(planetest.Patience); ; {
		g.Heartbeat(rules.Ask{Seq: 1})
		round := g.Round
		for i := range g.Planes[1:] {
			g.ServeUntil(i+1, "a beat", func(r *rules.Register, _ *rules.Tally) bool { return r.HeartbeatRound == round })
		}
		g.ServeUntil(0, "a reply from every member", func(_ *rules.Register, t *rules.Tally) bool {
			for s := range g.Planes[1:] {
				if t.Heard[s+1].Round != round {
					return false
				}
			}
			return true
		})
		r, _ := g.Look(member)
		_, t := g.Look(0)
		matches := true
		for rail, want := range rails {
			matches = matches && (t.Heard[member].Rails[rail] == round) == want && (r.HeartbeatRails[rail] == round) == want
		}
		if matches {
			return
		}
		if plane.Now() > end {
			g.T.Fatalf("round %d: member %d received rounds %v and answered rounds %v, by rail; want replies on rails %v; counters %v",
				round, member, r.HeartbeatRails, t.Heard[member].Rails, rails, planetest.Counted(g.Planes[0]))
		}
	}
}

// upperGroup is level 1 of a small cluster on one segment. Host i leads group i, so it has slot i, and it also holds
// seat i. The host with the first seat is the leader.
type upperGroup struct {
	planes []plane.Plane
	roster *rules.Roster
	ballot rules.Ballot
}

func newUpperGroup(t *testing.T, transport string, attach []string) *upperGroup {
	t.Helper()
	planetest.NeedBPF(t)
	_, hosts := planetest.NewSegment(t, len(attach))
	u := &upperGroup{roster: &rules.Roster{}, ballot: rules.NewBallot(0, 1, rules.FirstSeat)}
	var seats []rules.Entry
	incarnations := map[uint64]bool{}
	for i, how := range attach {
		p := openAt(t, hosts[i], i, 1, plane.Options{Transport: transport, Routed: true, Attach: how})
		t.Cleanup(func() { p.Close() })
		u.planes = append(u.planes, p)
		for place, slot := range map[rules.Place]uint16{planetest.LeaderPlace: uint16(i), planetest.SeatPlace: rules.FirstSeat + uint16(i)} {
			var r rules.Register
			p.Snapshot(place, &r, nil, rules.Bitmap{})
			if r.Incarnation == 0 || incarnations[r.Incarnation] {
				t.Errorf("incarnation %x of place %d on host %d is zero or not unique", r.Incarnation, place, i)
			}
			incarnations[r.Incarnation] = true
			seat := rules.Entry{Slot: slot, Peer: rules.Peer{
				Name: fmt.Sprintf("cn%03d", i), Incarnation: r.Incarnation, RPC: "cn:1", Rails: planetest.Endpoints(p),
			}}
			if place == planetest.LeaderPlace {
				u.roster.Entries = append(u.roster.Entries, seat)
			} else {
				seats = append(seats, seat)
			}
		}
	}
	u.roster.Entries = append(u.roster.Entries, seats...) // sorted by slot
	for i, p := range u.planes {
		for place, slot := range map[rules.Place]uint16{planetest.LeaderPlace: uint16(i), planetest.SeatPlace: rules.FirstSeat + uint16(i)} {
			as := rules.Operation{
				Level: 1, Seat: place.Seat(), Cluster: wire.ClusterID(planetest.TestCluster), Instance: planetest.TestInstance, Slot: slot,
			}
			planetest.Join(t, p, as, u.roster)
		}
	}
	return u
}

func (u *upperGroup) allSlots() (b rules.Bitmap) {
	for i := range u.roster.Entries {
		b.Set(u.roster.Entries[i].Slot)
	}
	return b
}

// heartbeat returns an operation that sends a heartbeat immediately.
func (u *upperGroup) heartbeat() rules.Operation {
	all := u.allSlots()
	return rules.Operation{
		Kind: rules.OperationHeartbeat, Level: 1, Seat: 1, Now: 1, Ballot: u.ballot, Seq: 1, New: all, Old: all, WindowNS: 1e9,
		Heartbeats: rules.Heartbeats{Digest: 77, Roster: u.roster.Version(), GraceNS: 1 << 62, StaleMS: 1 << 31, IntervalUS: 1e9, LeaseUS: 35e8,
			Rounds: 5},
	}
}

// TestUpperLevelRegistersAllVote checks that every register of level 1 answers a heartbeat: seats and group leaders, on
// the leader's own host and on other hosts. Level 1 uses UDP regardless of the transport of level 0.
func TestUpperLevelRegistersAllVote(t *testing.T) {
	for _, c := range []struct {
		name, transport string
		attach          []string
	}{
		{"kernel", plane.TransportUDP, []string{plane.AttachTC, plane.AttachTC}},
		{"socket", plane.TransportUDP, []string{plane.AttachSocket, plane.AttachSocket}},
		{"kernel above Ethernet", plane.TransportEther, []string{plane.AttachTC, plane.AttachSocket}},
		{"socket above Ethernet", plane.TransportEther, []string{plane.AttachSocket, plane.AttachTC}},
	} {
		t.Run(c.name, func(t *testing.T) {
			u := newUpperGroup(t, c.transport, c.attach)
			leader := u.planes[0]
			leader.Stamp(0)
			var wakes [2]plane.Wakes
			var tally rules.Tally
			for end := plane.Now().Add(planetest.Patience); tally.Votes != u.allSlots(); {
				if plane.Now() > end {
					t.Fatalf("only %v voted; counters %v and %v", tally.Votes, planetest.Counted(u.planes[0]), planetest.Counted(u.planes[1]))
				}
				must.Do(t, errors.Join(leader.Apply(u.heartbeat()), leader.Trouble()))
				for _, i := range []int{1, 0, 1, 0} {
					w, err := u.planes[i].Wait(plane.Now().Add(5e6))
					must.Do(t, err)
					wakes[i].Join(&w)
				}
				var r rules.Register
				leader.Snapshot(planetest.SeatPlace, &r, &tally, u.allSlots())
			}
			if wakes[0][planetest.SeatPlace]&rules.WakeQuorum == 0 || wakes[0][planetest.LeaderPlace]&rules.WakeQuorum != 0 {
				t.Errorf("unexpected wake reasons %b", wakes[0])
			}
			for i, p := range u.planes {
				for place := range rules.Place(rules.Places) {
					var r rules.Register
					p.Snapshot(place, &r, nil, rules.Bitmap{})
					if took := r.Accepted.Digest == 77; took != (place == planetest.LeaderPlace || place == planetest.SeatPlace) {
						t.Errorf("host %d, place %d: accepted the heartbeat: %v", i, place, took)
					}
				}
			}
		})
	}
}

// TestUpperHeartbeatGoesToSuccessor covers a leader of level 1 that still has a register for a group that it used to
// lead. The roster lists the group's new leader in that slot, so the heartbeat must go to the new leader.
func TestUpperHeartbeatGoesToSuccessor(t *testing.T) {
	for _, attach := range []string{plane.AttachTC, plane.AttachSocket} {
		t.Run(attach, func(t *testing.T) {
			u := newUpperGroup(t, plane.TransportUDP, []string{attach, plane.AttachSocket})
			former, successor := u.planes[0], u.planes[1]
			for _, c := range []rules.Operation{
				{Kind: rules.OperationVacate, Level: 1},
				{Kind: rules.OperationJoin, Level: 1, Cluster: wire.ClusterID(planetest.TestCluster), Instance: planetest.TestInstance, Slot: 0},
			} {
				must.Do(t, successor.Apply(c))
			}
			var r rules.Register
			successor.Snapshot(planetest.LeaderPlace, &r, nil, rules.Bitmap{})
			next := u.roster.Entries[1].Peer
			next.Incarnation = r.Incarnation
			u.roster = &rules.Roster{Entries: append([]rules.Entry{{Slot: 0, Peer: next}}, u.roster.Entries[2:]...)}
			for _, p := range u.planes {
				planetest.Tell(t, p, planetest.LeaderPlace, u.roster)
				planetest.Tell(t, p, planetest.SeatPlace, u.roster)
			}
			former.Stamp(0)
			end := plane.Now().Add(planetest.Patience)
			for ; r.Accepted.Digest != 77; successor.Snapshot(planetest.LeaderPlace, &r, nil, rules.Bitmap{}) {
				if plane.Now() > end {
					t.Fatalf("the group's new leader received no heartbeat; counters %v and %v",
						planetest.Counted(former), planetest.Counted(successor))
				}
				must.Do(t, errors.Join(former.Apply(u.heartbeat()), former.Trouble()))
				if _, err := successor.Wait(plane.Now().Add(5e6)); err != nil {
					t.Fatal(err)
				}
			}
			if former.Snapshot(planetest.LeaderPlace, &r, nil, rules.Bitmap{}); r.Accepted.Digest == 77 {
				t.Error("the former leader accepted the heartbeat for its successor's slot")
			}
		})
	}
}

// TestOnlyVacatingSeatClearsTally checks that a node that loses its group's slot at level 1 keeps the tally of its
// seat.
func TestOnlyVacatingSeatClearsTally(t *testing.T) {
	u := newUpperGroup(t, plane.TransportUDP, []string{plane.AttachTC, plane.AttachSocket})
	for i, p := range u.planes {
		ask := rules.Operation{Kind: rules.OperationAsk, Level: 1, Seat: 1, Ballot: u.ballot, Seq: 1, New: u.allSlots(), Old: u.allSlots(),
			WindowNS: 1e9}
		must.Do(t, p.Apply(ask))
		for seat, want := range []rules.Ballot{u.ballot, 0} {
			must.Do(t, p.Apply(rules.Operation{Kind: rules.OperationVacate, Level: 1, Seat: uint8(seat)}))
			var r rules.Register
			var tally rules.Tally
			place := planetest.LeaderPlace + rules.Place(seat)
			p.Snapshot(place, &r, &tally, rules.Bitmap{})
			if r.State != rules.RegisterVacant || tally.Ballot != want {
				t.Errorf("plane %d: place %d is in state %d and the tally has ballot %v, want vacant and %v", i, place, r.State, tally.Ballot, want)
			}
		}
	}
}

// TestPlanesFollowTheirDevice checks that both data planes adapt to changes of a rail's device and address, and warn
// for as long as a problem lasts.
func TestPlanesFollowTheirDevice(t *testing.T) {
	for _, attach := range []string{plane.AttachSocket, plane.AttachTC} {
		t.Run(attach, func(t *testing.T) {
			w := planetest.NewWire(t)
			opt := planetest.Options(planetest.PinDir(t))
			opt.Attach = attach
			p, err := Open(opt)
			must.Do(t, err)
			t.Cleanup(func() { p.Close() })
			at := netip.AddrPortFrom(w.Addrs[0], plane.DefaultPort)
			awaitHealthy := func(what string) plane.Description {
				t.Helper()
				return planetest.DescribedAs(t, p, what, func(d *plane.Description) bool {
					return len(d.Warnings) == 0 && d.Rails[0].At.UDP == at && d.Rails[0].Interface == planetest.Interface && d.Attach == attach
				})
			}
			awaitHealthy("the initial state")

			mac := [6]byte{2, 0, 0, 0, 0, 0x55}
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.LinkSetHardwareAddr(l, mac[:]) })
			planetest.DescribedAs(t, p, "a changed MAC address", func(d *plane.Description) bool { return d.Rails[0].At.MAC == mac })

			planetest.Change(t, planetest.Interface, netlink.LinkSetDown)
			planetest.DescribedAs(t, p, "a link that is down", planetest.Warns("rc0 is down: `ip link set"))
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.LinkSetName(l, "ens3") })
			planetest.Change(t, "ens3", netlink.LinkSetUp)
			planetest.DescribedAs(t, p, "a renamed device", planetest.Warns("rc0 was renamed to ens3"))
			planetest.Change(t, "ens3", func(l netlink.Link) error { return netlink.LinkAddAltName(l, planetest.Interface) })
			planetest.DescribedAs(t, p, "the old name as an alternative name", func(d *plane.Description) bool {
				return len(d.Warnings) == 0 && d.Rails[0].Interface == "ens3"
			})
			planetest.Change(t, "ens3", func(l netlink.Link) error { return netlink.LinkDelAltName(l, planetest.Interface) })
			planetest.Change(t, "ens3", netlink.LinkSetDown)
			planetest.Change(t, "ens3", func(l netlink.Link) error { return netlink.LinkSetName(l, planetest.Interface) })
			planetest.Change(t, planetest.Interface, netlink.LinkSetUp)
			awaitHealthy("the restored name")

			own := planetest.Address(w.Addrs[0].String() + "/24")
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrDel(l, own) })
			planetest.DescribedAs(t, p, "a removed address", planetest.Warns("rc0 has lost its address 10.77.0.1, and has no other"))
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrAdd(l, own) })
			awaitHealthy("the restored address")
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrDel(l, own) })
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrAdd(l, planetest.Address("10.77.0.9/24")) })
			at = netip.MustParseAddrPort("10.77.0.9:7746")
			awaitHealthy("a replaced address")

			planetest.Change(t, planetest.Interface, netlink.LinkDel)
			planetest.DescribedAs(t, p, "a deleted device", planetest.Warns("rc0 does not exist"))
			w.Plug(t) // with its original address
			at = netip.AddrPortFrom(w.Addrs[0], plane.DefaultPort)
			awaitHealthy("a recreated device")
		})
	}
}
