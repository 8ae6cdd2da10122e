package dataplane

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/dataplane/wire"
	"rollcall/tests/must"
)

// A railSite has three hosts with three rails each. All hosts are members at levels 0 and 1.
const (
	siteHosts, siteRails = 3, 3

	leaderHost = 0 // This host leads level 0.
	rootHost   = 1 // This host leads level 1.
	memberHost = 2 // This host leads nothing.
)

// railSetup says how all hosts of a railSite are built.
type railSetup struct {
	attach  string
	carrier string // carrier is "IPv4", "IPv6" or "ether". With "ether", level 1 uses IPv4.
	headers string // headers has an 'e' for each rail with Ethernet headers, and a '-' for each rail without.
}

// railSetups returns every combination that can work. Raw Ethernet frames and XDP need Ethernet headers.
func railSetups() (all []railSetup) {
	for _, attach := range []string{plane.AttachTC, plane.AttachGeneric, plane.AttachSocket} {
		for _, carrier := range []string{"IPv4", "IPv6", "ether"} {
			for _, headers := range []string{"eee", "---", "-e-"} {
				if headers == "eee" || carrier != "ether" && attach != plane.AttachGeneric {
					all = append(all, railSetup{attach, carrier, headers})
				}
			}
		}
	}
	return all
}

// lackingHosts lists the sets of hosts that lack a rail.
var lackingHosts = []struct {
	name  string
	hosts []int
}{{"member", []int{memberHost}}, {"leader", []int{leaderHost}}, {"root", []int{rootHost}}, {"all", []int{0, 1, 2}}}

// TestAbsentAndLateRails runs a quarter of the combinations. It includes each position with each setup, and each
// position with each set of hosts.
func TestAbsentAndLateRails(t *testing.T) { testAbsentAndLateRails(t, false) }

func TestAllAbsentAndLateRails(t *testing.T) {
	must.Suite(t, "long")
	testAbsentAndLateRails(t, true)
}

// testAbsentAndLateRails starts some hosts without one rail. Heartbeats and replies must use all other rails at both
// levels, and also that rail once it has appeared.
func testAbsentAndLateRails(t *testing.T, all bool) {
	planetest.NeedBPF(t)
	for i, setup := range railSetups() {
		for late := range siteRails {
			for j, lacking := range lackingHosts {
				if !all && (i+late)%len(lackingHosts) != j {
					continue
				}
				t.Run(fmt.Sprintf("%s,%s,%s/rail %d/%s", setup.attach, setup.carrier, setup.headers, late, lacking.name), func(t *testing.T) {
					isLate := func(host, rail int) bool { return rail == late && slices.Contains(lacking.hosts, host) }
					s := newRailSite(t, setup, isLate)
					s.lead()
					s.awaitReplies(isLate)
					for _, host := range lacking.hosts {
						s.plug(host, late)
					}
					s.awaitReplies(func(int, int) bool { return false })
				})
			}
		}
	}
}

// railSite is a cluster of data planes whose leaders send heartbeats by themselves.
type railSite struct {
	*testing.T
	railSetup
	hosts   []*planetest.Namespace
	planes  []plane.Plane
	rosters [2]rules.Roster // by level
}

func newRailSite(t *testing.T, setup railSetup, isLate func(host, rail int) bool) *railSite {
	s := &railSite{T: t, railSetup: setup}
	for range siteHosts {
		s.hosts = append(s.hosts, planetest.NewNamespace(t))
	}
	for rail, header := range setup.headers {
		if header == 'e' {
			planetest.NewBridge(t, s.hosts, fmt.Sprint("unplugged", rail))
		} else {
			planetest.ConnectTuns(t, s.hosts, fmt.Sprint("unplugged", rail))
		}
	}
	var seats []rules.Entry
	for host := range s.hosts {
		peer := rules.Peer{Name: fmt.Sprint("cn", host), RPC: "cn:1"}
		for rail := range siteRails {
			if peer.Rails = append(peer.Rails, s.endpoint(host, rail)); !isLate(host, rail) {
				s.plug(host, rail)
			}
		}
		p := s.open(host)
		s.planes = append(s.planes, p)
		entry := func(place rules.Place) rules.Entry {
			var r rules.Register
			p.Snapshot(place, &r, nil, rules.Bitmap{})
			peer.Incarnation = r.Incarnation
			return rules.Entry{Slot: slotOf(host, place), Peer: peer}
		}
		s.rosters[0].Entries = append(s.rosters[0].Entries, entry(0))
		s.rosters[1].Entries, seats = append(s.rosters[1].Entries, entry(planetest.LeaderPlace)), append(seats, entry(planetest.SeatPlace))
	}
	s.rosters[1].Entries = append(s.rosters[1].Entries, seats...)
	for host, p := range s.planes {
		for _, place := range []rules.Place{0, planetest.LeaderPlace, planetest.SeatPlace} {
			planetest.Join(t, p, rules.Operation{
				Level: place.Level(), Seat: place.Seat(), Cluster: wire.ClusterID(planetest.TestCluster), Instance: 1, Slot: slotOf(host, place),
			}, &s.rosters[place.Level()])
		}
	}
	return s
}

func slotOf(host int, place rules.Place) uint16 {
	if place == planetest.SeatPlace {
		return rules.FirstSeat + uint16(host)
	}
	return uint16(host)
}

func (s *railSite) address(host, rail int) netip.Prefix {
	if s.carrier == "IPv6" {
		return netip.MustParsePrefix(fmt.Sprintf("fd99:%d::%d/64", rail, host+1))
	}
	return netip.MustParsePrefix(fmt.Sprintf("10.99.%d.%d/24", rail, host+1))
}

// endpoint returns the endpoint that a rail has once it is plugged in.
func (s *railSite) endpoint(host, rail int) rules.Endpoint {
	var link plane.Link
	s.hosts[host].Do(s, func() (err error) {
		link, err = plane.FindLink(fmt.Sprint("unplugged", rail))
		return err
	})
	return rules.Endpoint{MAC: link.MAC, UDP: netip.AddrPortFrom(s.address(host, rail).Addr(), plane.DefaultPort)}
}

// plug gives a rail's device its name and its address.
func (s *railSite) plug(host, rail int) {
	s.hosts[host].Do(s, func() error {
		name := fmt.Sprint("rail", rail)
		l, err := netlink.LinkByName(fmt.Sprint("unplugged", rail))
		if err != nil {
			return err
		}
		return errors.Join(netlink.LinkSetDown(l), netlink.LinkSetName(l, name), netlink.LinkSetUp(l),
			planetest.AddAddress(name, s.address(host, rail).String()))
	})
}

// open opens a host's data plane. The root selects its interfaces by subnet, and the other hosts by name.
func (s *railSite) open(host int) (p plane.Plane) {
	opt := plane.Options{Cluster: planetest.TestCluster, Keys: planetest.Keys(), PinDir: planetest.PinDir(s), Attach: s.attach, Routed: true}
	opt.DeviceTimeout, opt.Interval = planetest.Patience, siteInterval
	if s.carrier == "ether" {
		opt.Transport = plane.TransportEther
	}
	for rail := range siteRails {
		opt.Rails = append(opt.Rails, plane.Rail{Interface: fmt.Sprint("rail", rail)})
		if host == rootHost {
			opt.Rails[rail].Interface = s.address(host, rail).Masked().String()
		}
	}
	s.hosts[host].Do(s, func() (err error) {
		p, err = Open(opt)
		return err
	})
	s.Cleanup(func() { p.Close() })
	return &planetest.Local{Plane: p, Host: s.hosts[host], T: s.T}
}

const siteInterval = 20 * time.Millisecond

// endlessRounds is more than the 64 rounds that a tally remembers, so a leader never steps down for lack of a quorum. The
// test process forwards the packets of tun devices, so no reply arrives while that process is stalled.
const endlessRounds = 65

// siteLeaders lists the host and the place that lead each level.
var siteLeaders = [2]struct {
	host  int
	place rules.Place
}{{leaderHost, 0}, {rootHost, planetest.SeatPlace}}

func (s *railSite) slots(level int) (all rules.Bitmap) {
	for _, entry := range s.rosters[level].Entries {
		all.Set(entry.Slot)
	}
	return all
}

// lead starts the heartbeats of both levels.
func (s *railSite) lead() {
	for level, leader := range siteLeaders {
		p, all := s.planes[leader.host], s.slots(level)
		p.Stamp(0)
		must.Do(s, p.Apply(rules.Operation{
			Kind: rules.OperationHeartbeat, Level: uint8(level), Seat: leader.place.Seat(),
			Ballot: rules.NewBallot(0, 1, slotOf(leader.host, leader.place)),
			Seq:    1, New: all, Old: all, WindowNS: uint64(planetest.Patience),
			Heartbeats: rules.Heartbeats{
				Committed: 1, Digest: 77, Roster: s.rosters[level].Version(), GraceNS: 1 << 62, StaleMS: 1 << 31,
				IntervalUS: uint32(siteInterval.Microseconds()), LeaseUS: 1e6, Rounds: endlessRounds,
			},
		}))
	}
}

// awaitReplies waits until each register of another host has answered a new round on every rail that it shares with its
// leader. On the kernel data plane, that round must have come from the kernel's clock.
func (s *railSite) awaitReplies(isAbsent func(host, rail int) bool) {
	s.Helper()
	for level, leader := range siteLeaders {
		var since uint64 // A reply counts only for a later round.
		var threadHeartbeats uint64
		for end := time.Now().Add(planetest.Patience); ; {
			for _, p := range s.planes {
				p.Stamp(0)
				_, err := p.Wait(plane.Now().Add(time.Millisecond))
				must.Do(s, err)
			}
			tally, sent := new(rules.Tally), s.threadHeartbeats(leader.host)
			s.planes[leader.host].Snapshot(leader.place, new(rules.Register), tally, s.slots(level))
			if since == 0 || s.attach != plane.AttachSocket && sent != threadHeartbeats {
				since, threadHeartbeats = tally.Round+1, sent
			}
			silent := s.silentRails(level, tally, since, isAbsent)
			if silent == nil {
				break
			}
			if time.Now().After(end) {
				s.Fatalf("level %d: no reply from %v after round %d; the leader has %+v", level, silent, since, s.planes[leader.host].Describe())
			}
		}
	}
}

func (s *railSite) threadHeartbeats(host int) (n uint64) {
	for _, level := range s.planes[host].Describe().Pacing.Levels {
		n += level.Thread
	}
	return n
}

// silentRails lists the working rails on which a register has answered no round after the given one.
func (s *railSite) silentRails(level int, tally *rules.Tally, since uint64, isAbsent func(host, rail int) bool) (silent []string) {
	leader := siteLeaders[level].host
	for slot := range s.slots(level).All() {
		host := int(slot % rules.FirstSeat)
		for rail := range siteRails {
			if host != leader && !isAbsent(host, rail) && !isAbsent(leader, rail) && tally.Heard[slot].Rails[rail] <= since {
				silent = append(silent, fmt.Sprintf("slot %d on rail %d", slot, rail))
			}
		}
	}
	return silent
}
