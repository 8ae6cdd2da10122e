package plane_test

import (
	"errors"
	"net/netip"
	"os"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// TestLongestLivedAddressIsPreferred checks that a deprecated address is chosen only if there is no better one.
func TestLongestLivedAddressIsPreferred(t *testing.T) {
	w := planetest.NewWire(t)
	planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrDel(l, planetest.Address(w.Addrs[0].String()+"/24")) })
	addDeprecated := func(cidr string) {
		planetest.Change(t, planetest.Interface, func(l netlink.Link) error {
			old := planetest.Address(cidr)
			old.Flags, old.PreferedLft, old.ValidLft = unix.IFA_F_NODAD, 0, 1000
			return netlink.AddrReplace(l, old)
		})
	}
	chosen := func(want, why string) {
		t.Helper()
		at, err := plane.LocalEndpoints(plane.Options{Rails: []plane.Rail{{Interface: planetest.Interface}}})
		if err != nil || at[0].UDP.Addr() != netip.MustParseAddr(want) {
			t.Errorf("%s: %v, %v", why, at, err)
		}
	}
	addDeprecated("fd77::1/64")
	chosen("fd77::1", "a deprecated address is better than none")
	if err := planetest.AddAddress(planetest.Interface, "fd77::5/64"); err != nil {
		t.Fatal(err)
	}
	chosen("fd77::5", "a permanent address is better than a deprecated one")
	addDeprecated("fd77::8/64")
	chosen("fd77::5", "the order in the kernel's list does not matter")
}

// TestStaticIPv6AddressIsPreferred adds ever better addresses to an interface, each followed by a lesser one, which
// Linux then lists first.
func TestStaticIPv6AddressIsPreferred(t *testing.T) {
	planetest.NewWire(t)
	const name = "six"
	must.Do(t, planetest.AddVeth(name))
	add := func(cidr string, flags, preferredSeconds, validSeconds int) {
		planetest.Change(t, name, func(l netlink.Link) error {
			a := planetest.Address(cidr)
			a.Flags, a.PreferedLft, a.ValidLft = flags, preferredSeconds, validSeconds
			return netlink.AddrAdd(l, a)
		})
	}
	choose := func(known netip.Addr) (string, error) {
		at, err := plane.LocalEndpoints(plane.Options{Transport: plane.TransportUDP, Rails: []plane.Rail{{Interface: name, Known: known}}})
		if err != nil {
			return "", err
		}
		return at[0].UDP.Addr().String(), nil
	}
	expect := func(want string, known netip.Addr, why string) {
		t.Helper()
		if got, err := choose(known); got != want {
			t.Errorf("%s: chose %q (%v), want %s", why, got, err, want)
		}
	}
	const slaac = "fd78::ff:fe00:1"

	must.Do(t, os.WriteFile("/proc/sys/net/ipv6/conf/"+name+"/use_tempaddr", []byte("2"), 0))
	must.Do(t, os.WriteFile("/proc/sys/net/ipv6/conf/"+name+"/dad_transmits", []byte("0"), 0))
	add(slaac+"/64", unix.IFA_F_NODAD|unix.IFA_F_MANAGETEMPADDR, 14400, 86400) // the kernel adds a temporary address
	add("fd78::dead/64", unix.IFA_F_NODAD, 0, 86400)
	expect(slaac, netip.Addr{}, "with a temporary and a deprecated address")

	add("fd78::d/128", unix.IFA_F_NODAD, 14400, 86400)
	add("fd79::ff:fe00:1/64", unix.IFA_F_NODAD, 14400, 86400)
	expect("fd78::d", netip.Addr{}, "with DHCPv6 and SLAAC addresses")

	must.Do(t, os.WriteFile("/proc/sys/net/ipv6/conf/"+name+"/dad_transmits", []byte("1000"), 0))
	add("fd78::2/64", 0, 0, 0)
	if got, err := choose(netip.Addr{}); !errors.As(err, new(*plane.MissingError)) {
		t.Errorf("while the static address is tentative: chose %q (%v), want to wait", got, err)
	}
	expect(slaac, netip.MustParseAddr(slaac), "a node that is known by its SLAAC address does not wait")

	add("fd78::1/64", unix.IFA_F_NODAD, 0, 0)
	add("fd7a::ff:fe00:1/64", unix.IFA_F_NODAD, 14400, 86400)
	expect("fd78::1", netip.Addr{}, "with a static address and all other kinds")
	expect(slaac, netip.MustParseAddr(slaac), "a node that is known by its SLAAC address keeps it")
}
