package socket

import (
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"

	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// TestRailReturnsToItsOwnAddress checks that a rail uses its own address again after losing it temporarily, regardless
// of any service address on the interface and of the order of the addresses.
func TestRailReturnsToItsOwnAddress(t *testing.T) {
	for name, c := range map[string]struct {
		service, label string
		usesService    bool // true if the service address is unrecognizable, so the rail uses it meanwhile
	}{
		"keepalived address": {service: "10.77.9.9/32"},
		"labeled alias":      {service: "10.78.0.9/24", label: planetest.Interface + ":1"},
		"same network":       {service: "10.77.0.200/24", usesService: true},
		"other network":      {service: "10.78.0.9/24", usesService: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := planetest.NewWire(t)
			p, err := Open(planetest.Options(""))
			must.Do(t, err)
			defer p.Close()
			own, service := planetest.Address(w.Addrs[0].String()+"/24"), planetest.Address(c.service)
			service.Label = c.label
			usesAddress := func(ip netip.Addr) func(*plane.Description) bool {
				return func(d *plane.Description) bool { return len(d.Warnings) == 0 && d.Rails[0].At.UDP.Addr() == ip }
			}
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrDel(l, own) })
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrAdd(l, service) })
			serviceIP, _ := netip.AddrFromSlice(service.IP.To4())
			if c.usesService {
				planetest.DescribedAs(t, p, "the loss of the host's address", usesAddress(serviceIP))
			} else {
				planetest.DescribedAs(t, p, "the loss of the host's address",
					planetest.Warns(c.service[:len(c.service)-3]+" seems to belong to a service"))
			}
			planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrAdd(l, own) })
			planetest.DescribedAs(t, p, "the return of the host's address", usesAddress(w.Addrs[0]))

			at, err := plane.LocalEndpoints(plane.Options{Rails: []plane.Rail{{Interface: planetest.Interface, Known: w.Addrs[0]}}})
			if err != nil || at[0].UDP.Addr() != w.Addrs[0] {
				t.Errorf("a restarted daemon would use %v, %v", at, err)
			}
		})
	}
}

// TestRailPrefersLateHostAddress checks that a daemon that started with only a service address switches to the host's
// address when it appears.
func TestRailPrefersLateHostAddress(t *testing.T) {
	w := planetest.NewWire(t)
	own := planetest.Address(w.Addrs[0].String() + "/24")
	planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrDel(l, own) })
	planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrAdd(l, planetest.Address("10.77.9.9/32")) })
	p, err := Open(planetest.Options(""))
	must.Do(t, err)
	defer p.Close()
	at := func(ip string) func(*plane.Description) bool {
		return func(d *plane.Description) bool {
			return len(d.Warnings) == 0 && d.Rails[0].At.UDP.Addr().String() == ip
		}
	}
	planetest.DescribedAs(t, p, "the only address", at("10.77.9.9"))
	planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrAdd(l, own) })
	planetest.DescribedAs(t, p, "the host's address", at(w.Addrs[0].String()))
}

// TestConfiguredAddressIsNeverReplaced checks that a rail waits for its configured address, even if others are
// available.
func TestConfiguredAddressIsNeverReplaced(t *testing.T) {
	w := planetest.NewWire(t)
	opt := planetest.Options("")
	opt.Rails[0].Address = w.Addrs[0]
	p, err := Open(opt)
	must.Do(t, err)
	defer p.Close()
	planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrAdd(l, planetest.Address("10.78.0.9/24")) })
	planetest.Change(t, planetest.Interface, func(l netlink.Link) error { return netlink.AddrDel(l, planetest.Address(w.Addrs[0].String()+"/24")) })
	planetest.DescribedAs(t, p, "the loss of the address", planetest.Warns("rc0 has no address 10.77.0.1"))
	for end := plane.Now().Add(2 * plane.LookAgain); plane.Now() < end; p.Stamp(0) {
		if _, err := p.Wait(end); err != nil {
			t.Fatal(err)
		}
	}
	if d := p.Describe(); d.Rails[0].At.UDP.Addr() != w.Addrs[0] || !planetest.Warns("has no address 10.77.0.1")(&d) {
		t.Errorf("description after the grace period: %+v", d)
	}
}
