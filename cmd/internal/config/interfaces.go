package config

import (
	"net/netip"
	"slices"
	"strings"

	"rollcall/dataplane/plane"
)

// checkInterfaces validates the entries of interfaces, each of which is a name or a subnet. It rewrites subnets in
// their canonical form, because nodes identify a rail by its entry.
func (p *problems) checkInterfaces(c *Config) {
	var subnets []netip.Prefix
	for i, entry := range c.Interfaces {
		subnet, err := netip.ParsePrefix(entry)
		switch {
		case slices.Contains(c.Interfaces[:i], entry):
			p.atKey("interfaces", "%.80s is listed twice; each rail needs its own interface", entry)
		case err == nil:
			subnet = subnet.Masked()
			c.Interfaces[i] = subnet.String()
			p.checkSubnet(c, i, subnet, subnets)
			subnets = append(subnets, subnet)
		case strings.Contains(entry, "/"), isAddress(entry):
			p.atKey("interfaces", `%.80q is neither an interface name nor a subnet; write a subnet as in "10.1.0.0/16" or "fd00:1::/64"`, entry)
		default:
			if err := validInterface(entry); err != nil {
				p.atKey("interfaces", "%v", err)
			}
		}
	}
}

func isAddress(text string) bool {
	_, err := netip.ParseAddr(text)
	return err == nil
}

// checkSubnet validates the subnet of a rail, given the subnets of the rails before it.
func (p *problems) checkSubnet(c *Config, rail int, subnet netip.Prefix, earlier []netip.Prefix) {
	switch first, i := subnet.Addr(), slices.IndexFunc(earlier, subnet.Overlaps); {
	case !first.IsGlobalUnicast() || first.Is4In6():
		p.atKey("interfaces", "%s is not a subnet of global unicast addresses; name the interface instead", subnet)
	case i >= 0:
		p.atKey("interfaces", "the subnets %s and %s overlap; each rail needs its own subnet, or name the interfaces", earlier[i], subnet)
	case rail < len(c.Addresses) && !subnet.Contains(c.Addresses[rail].Unmap()):
		p.atKey("address", "%s is not in %s, which is its entry in interfaces", c.Addresses[rail], subnet)
	}
}

// Rails returns the configured rails, each with its configured address if there is one.
func (c *Config) Rails() []plane.Rail {
	rails := make([]plane.Rail, len(c.Interfaces))
	for i, entry := range c.Interfaces {
		if rails[i].Interface = entry; i < len(c.Addresses) {
			rails[i].Address = c.Addresses[i]
		}
	}
	return rails
}

// Devices returns the name of each rail's interface on this host. It returns a subnet unchanged if no interface has an
// address in it.
func (c *Config) Devices() []string { return Devices(c.Rails()) }

// Devices is like Config.Devices for the given rails.
func Devices(rails []plane.Rail) (names []string) {
	for _, r := range rails {
		if r.Subnet().IsValid() {
			if link, err := r.FindLink(); err == nil {
				r.Interface = link.Name
			}
		}
		names = append(names, r.Interface)
	}
	return names
}
