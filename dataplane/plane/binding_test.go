package plane_test

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// railRig follows the rails of a host whose first interface has 10.77.0.1/24 and fd77::1/64. The interface named second
// starts without an address.
type railRig struct {
	*testing.T
	rails    []plane.Rail
	bindings []plane.Binding
	report   plane.Report
}

func newRailRig(t *testing.T) *railRig {
	planetest.NewWire(t)
	must.Do(t, planetest.AddVeth("second"))
	return &railRig{T: t}
}

func (r *railRig) bind(rails ...plane.Rail) {
	r.Helper()
	var err error
	r.rails, r.report.About.Rails = rails, make([]plane.OnRail, len(rails))
	r.bindings, err = plane.BindRails(&plane.Options{Rails: rails, Transport: plane.TransportUDP})
	must.Do(r, err)
}

// expect checks the device and the address of the last rail. Both are empty if it is absent.
func (r *railRig) expect(device, address string) {
	r.Helper()
	b := &r.bindings[len(r.bindings)-1]
	if want, _ := netip.ParseAddr(address); b.Address != want || b.IsAbsent() != (device == "") || device != "" && b.Link.Name != device {
		r.Fatalf("the rail has %v on %s (absent: %v), want %q on %q", b.Address, b.Link.Name, b.IsAbsent(), address, device)
	}
}

// follow refreshes the bindings, and reports whether the last rail has lost its device or address.
func (r *railRig) follow() (isLost bool) {
	bindingOf := func(rail int) *plane.Binding { return &r.bindings[rail] }
	plane.Follow(r.rails, bindingOf, func(rail int, next plane.Binding) error { r.bindings[rail] = next; return nil }, r.report.Warn)
	r.report.NoteLosses(bindingOf)
	return r.report.Description().Rails[len(r.rails)-1].LostAt != 0
}

// addAdvertised adds an IPv6 address with a limited lifetime, as a router advertisement does.
func (r *railRig) addAdvertised(device, cidr string) {
	a := planetest.Address(cidr)
	a.Flags, a.PreferedLft, a.ValidLft = unix.IFA_F_NODAD, 14400, 86400
	planetest.Change(r.T, device, func(l netlink.Link) error { return netlink.AddrAdd(l, a) })
}

func (r *railRig) remove(device, cidr string) {
	planetest.Change(r.T, device, func(l netlink.Link) error { return netlink.AddrDel(l, planetest.Address(cidr)) })
}

func TestRailWaitsForTheIPVersionOfTheOtherRails(t *testing.T) {
	const six = "fd78::1"
	named := plane.Rail{Interface: "second"}
	for name, c := range map[string]struct {
		rail                       plane.Rail
		isStatic, isLate, takesSix bool
	}{
		"advertised before the start": {rail: named},
		"advertised after the start":  {rail: named, isLate: true},
		"static after the start":      {rail: named, isStatic: true, isLate: true},
		"static before the start":     {rail: named, isStatic: true, takesSix: true},
		"known to peers":              {rail: plane.Rail{Interface: "second", Known: netip.MustParseAddr(six)}, isLate: true, takesSix: true},
		"configured":                  {rail: plane.Rail{Interface: "second", Address: netip.MustParseAddr(six)}, isLate: true, takesSix: true},
		"selected by subnet":          {rail: plane.Rail{Interface: "fd78::/64"}, isLate: true, takesSix: true},
	} {
		t.Run(name, func(t *testing.T) {
			r, first := newRailRig(t), plane.Rail{Interface: planetest.Interface}
			if c.isLate {
				r.bind(first, c.rail)
			}
			if c.isStatic {
				must.Do(t, planetest.AddAddress("second", six+"/64"))
			} else {
				r.addAdvertised("second", six+"/64")
			}
			if !c.isLate {
				r.bind(first, c.rail)
			}
			want := six
			if r.follow(); !c.takesSix {
				r.expect("", "")
				want = "10.78.0.1"
			}
			must.Do(t, planetest.AddAddress("second", "10.78.0.1/24"))
			r.follow()
			r.expect("second", want)
		})
	}
}

func TestLossOfAnAddressOrDeviceIsReported(t *testing.T) {
	for name, rail := range map[string]plane.Rail{
		"name":    {Interface: "second"},
		"address": {Interface: "second", Address: netip.MustParseAddr("10.78.0.1")},
		"subnet":  {Interface: "10.78.0.0/16"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRailRig(t)
			add := func() { must.Do(t, planetest.AddAddress("second", "10.78.0.1/24")) }
			add()
			r.bind(rail)
			for _, step := range []struct {
				what   string
				change func()
				isLost bool
			}{
				{"the start", func() {}, false},
				{"the loss of the address", func() { r.remove("second", "10.78.0.1/24") }, true},
				{"its return", add, false},
				{"the loss of the device", func() { planetest.Change(t, "second", netlink.LinkDel) }, true},
				{"its return", func() { must.Do(t, planetest.AddVeth("second")); add() }, false},
			} {
				if step.change(); r.follow() != step.isLost {
					t.Errorf("after %s, the rail counts as lost: %v", step.what, !step.isLost)
				}
				r.expect("second", "10.78.0.1")
			}
		})
	}
}

func TestSubnetSelectsInterfaceAndAddress(t *testing.T) {
	r := newRailRig(t)
	for _, cidr := range []string{"10.79.0.1/24", "10.78.0.200/32", "10.78.3.1/24"} { // The /32 belongs to a service.
		must.Do(t, planetest.AddAddress("second", cidr))
	}
	for subnet, want := range map[string][2]string{
		"10.77.0.0/24": {planetest.Interface, "10.77.0.1"},
		"fd77::/64":    {planetest.Interface, "fd77::1"},
		"10.78.0.0/16": {"second", "10.78.3.1"},
		"10.0.0.0/8":   {planetest.Interface, "10.77.0.1"},
	} {
		r.bind(plane.Rail{Interface: subnet})
		r.expect(want[0], want[1])
	}
	r.bind(plane.Rail{Interface: "10.0.0.0/8", Known: netip.MustParseAddr("10.78.3.1")})
	r.expect("second", "10.78.3.1")

	_, err := plane.LocalEndpoints(plane.Options{Rails: []plane.Rail{{Interface: "10.80.0.0/16"}}})
	if missing := (*plane.MissingError)(nil); !errors.As(err, &missing) || missing.What != "no interface has an address in 10.80.0.0/16" {
		t.Errorf("a subnet without an interface causes the error %v", err)
	}
	_, err = plane.LocalEndpoints(plane.Options{Rails: []plane.Rail{{Interface: "10.78.0.0/16"}, {Interface: "10.79.0.0/16"}}})
	if err == nil || !strings.Contains(err.Error(), "both select second") {
		t.Errorf("two subnets on one interface cause the error %v", err)
	}
}

func TestSubnetFollowsItsAddressButNotOntoAnotherRail(t *testing.T) {
	r := newRailRig(t)
	r.bind(plane.Rail{Interface: planetest.Interface}, plane.Rail{Interface: "10.78.0.0/16"})
	must.Do(t, planetest.AddAddress(planetest.Interface, "10.78.0.1/24"))
	r.follow()
	if r.expect("", ""); !strings.Contains(r.report.Description().Warning, "both select "+planetest.Interface) {
		t.Errorf("the warnings are %q", r.report.Description().Warnings)
	}
	from := planetest.Interface
	for _, to := range []string{"second", "secondpeer"} {
		r.remove(from, "10.78.0.1/24")
		must.Do(t, planetest.AddAddress(to, "10.78.0.1/24"))
		r.follow()
		r.expect(to, "10.78.0.1")
		from = to
	}
}

// TestSubnetPrefersAnInterfaceThatWorks gives two interfaces an address in one subnet, and makes the first unusable.
func TestSubnetPrefersAnInterfaceThatWorks(t *testing.T) {
	setDown := func(r *railRig, name string) { planetest.Change(r.T, name, netlink.LinkSetDown) }
	for name, spoil := range map[string]func(r *railRig){
		"down":       func(r *railRig) { setDown(r, "second") },
		"no carrier": func(r *railRig) { setDown(r, "secondpeer") },
		"port of a bridge": func(r *railRig) {
			bridge := &netlink.Bridge{Name: "br0"}
			must.Do(r, netlink.LinkAdd(bridge))
			planetest.Change(r.T, "second", func(l netlink.Link) error { return netlink.LinkSetMaster(l, bridge) })
		},
	} {
		for _, address := range []string{"10.78.0.1", "10.78.0.2"} {
			t.Run(name+"/"+address, func(t *testing.T) {
				r := newRailRig(t)
				must.Do(t, errors.Join(planetest.AddVeth("third"),
					planetest.AddAddress("second", "10.78.0.1/24"), planetest.AddAddress("third", address+"/24")))
				spoil(r)
				r.bind(plane.Rail{Interface: "10.78.0.0/16"})
				r.expect("third", address)
				r.follow()
				r.expect("third", address)
			})
		}
	}
}

// A restart during an outage of the link must not change the node's address.
func TestSubnetKeepsTheKnownAddressWithoutCarrier(t *testing.T) {
	r := newRailRig(t)
	must.Do(t, errors.Join(planetest.AddVeth("third"), planetest.AddAddress("second", "10.78.0.1/24"), planetest.AddAddress("third", "10.78.0.2/24")))
	planetest.Change(t, "secondpeer", netlink.LinkSetDown)
	r.bind(plane.Rail{Interface: "10.78.0.0/16", Known: netip.MustParseAddr("10.78.0.1")})
	r.expect("second", "10.78.0.1")
}

// TestSubnetFindsANewAddressOnAnotherInterface moves a network as a new bridge or bond does that gets its own lease.
func TestSubnetFindsANewAddressOnAnotherInterface(t *testing.T) {
	bySubnet := plane.Rail{Interface: "10.78.0.0/16"}
	for name, c := range map[string]struct {
		rail  plane.Rail
		added string
		moves bool
	}{
		"host address":       {bySubnet, "10.78.0.2/24", true},
		"service address":    {bySubnet, "10.78.0.2/32", false},
		"configured address": {plane.Rail{Interface: "10.78.0.0/16", Address: netip.MustParseAddr("10.78.0.1")}, "10.78.0.2/24", false},
	} {
		for _, isDeleted := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/deleted=%v", name, isDeleted), func(t *testing.T) {
				t.Parallel()
				r := newRailRig(t)
				must.Do(t, errors.Join(planetest.AddVeth("third"), planetest.AddAddress("second", "10.78.0.1/24")))
				r.bind(c.rail)
				if r.remove("second", "10.78.0.1/24"); isDeleted {
					planetest.Change(t, "second", netlink.LinkDel)
				}
				must.Do(t, planetest.AddAddress("third", c.added))
				r.follow()
				r.expect("second", "10.78.0.1") // The address may return.
				time.Sleep(plane.LookAgain)
				if isLost := r.follow(); isLost == c.moves {
					t.Errorf("the rail counts as lost: %v", isLost)
				}
				if c.moves {
					r.expect("third", "10.78.0.2")
				} else {
					r.expect("second", "10.78.0.1")
				}
			})
		}
	}
}

func TestRenamedInterfaceStillFollowsItsAddress(t *testing.T) {
	r := newRailRig(t)
	must.Do(t, planetest.AddAddress("second", "10.78.0.1/24"))
	r.bind(plane.Rail{Interface: "second"})
	planetest.Change(t, "second", func(l netlink.Link) error {
		return errors.Join(netlink.LinkSetDown(l), netlink.LinkSetName(l, "renamed"), netlink.LinkSetUp(l))
	})
	if r.remove("renamed", "10.78.0.1/24"); !r.follow() {
		t.Error("the rail does not count as lost without its address")
	}
	must.Do(t, planetest.AddAddress("renamed", "10.78.0.1/24"))
	if isLost, warning := r.follow(), r.report.Description().Warning; isLost || !strings.Contains(warning, "was renamed to renamed") {
		t.Errorf("with its address, the rail counts as lost: %v; the warning is %q", isLost, warning)
	}
}

// TestSubnetReturnsToItsOwnInterface restarts an interface of a host that has a second one in the same subnet.
func TestSubnetReturnsToItsOwnInterface(t *testing.T) {
	r := newRailRig(t)
	must.Do(t, errors.Join(planetest.AddVeth("third"), planetest.AddAddress("second", "10.78.0.1/24"), planetest.AddAddress("third", "10.78.9.1/24")))
	r.bind(plane.Rail{Interface: "10.78.0.0/16"})
	r.remove("second", "10.78.0.1/24")
	r.follow()
	time.Sleep(plane.LookAgain)
	r.follow()
	r.expect("third", "10.78.9.1")
	must.Do(t, planetest.AddAddress("second", "10.78.0.1/24"))
	if r.follow() {
		t.Error("the rail counts as lost although its address is back")
	}
	r.expect("second", "10.78.0.1")
}

// TestSubnetMovesToLateKnownAddress starts a daemon while only another interface has an address in the subnet.
func TestSubnetMovesToLateKnownAddress(t *testing.T) {
	r := newRailRig(t)
	must.Do(t, errors.Join(planetest.AddVeth("third"), planetest.AddAddress("third", "10.78.9.1/24")))
	r.bind(plane.Rail{Interface: "10.78.0.0/16", Known: netip.MustParseAddr("10.78.0.1")})
	planetest.Change(t, "second", netlink.LinkSetDown)
	must.Do(t, planetest.AddAddress("second", "10.78.0.1/24"))
	r.follow()
	r.expect("third", "10.78.9.1")
	planetest.Change(t, "second", netlink.LinkSetUp)
	for range 2 {
		r.follow()
		r.expect("second", "10.78.0.1")
	}
}
