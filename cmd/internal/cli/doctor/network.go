package doctor

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/dataplane/plane"
)

// These checks fail if the daemon can run, but cannot communicate with some nodes.
const (
	namesCheck  = "names"
	routesCheck = "routes"
)

// checkNetwork checks the subnets of the rails, the routes to the nodes and the names of the contacts. socket is the
// path of the daemon's API socket.
func (a *app) checkNetwork(ctx context.Context, c *config.Config, socket string) (found []Result) {
	opt := command.RailOptions(c)
	own, err := plane.LocalEndpoints(opt)
	if err != nil {
		return nil // other checks report a missing interface or address
	}
	listens := []netip.Addr{c.RPC.Addr()}
	var rails []localRail
	for i, name := range c.Devices() {
		r, err := inspectRail(opt.Rails[i].Subnet(), name, own[i].UDP.Addr())
		if err != nil {
			return []Result{{routesCheck, VerdictNote, "the network was not checked: " + err.Error(), ""}}
		}
		rails = append(rails, r)
		if !c.RPC.Addr().IsValid() {
			listens = append(listens, r.addresses()...)
		}
		if opt.UsesUDP() {
			found = append(found, checkSiblings(name, r.address)...)
		}
	}
	if opt.UsesUDP() && c.Attach != plane.AttachSocket { // A socket receives from all interfaces.
		found = append(found, a.checkRoutes(ctx, c, rails, socket)...)
	}
	return slices.Concat(found, a.checkContacts(ctx, c, listens), a.checkRelayName(ctx, c, listens))
}

// checkRelayName reports if this node's name does not lead to its daemon. In a cluster that is larger than one full
// group, joining nodes call the other nodes of their group by name.
func (a *app) checkRelayName(ctx context.Context, c *config.Config, listens []netip.Addr) []Result {
	if c.Size() <= config.GroupNodesMax {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, slowLookup)
	defer cancel()
	addresses, err := a.Lookup(ctx, c.Node)
	var problem string
	switch {
	case err != nil:
		problem = fmt.Sprintf("cannot be resolved (%v)", err)
	case slices.ContainsFunc(addresses, func(a netip.Addr) bool { return a.IsLoopback() || slices.Contains(listens, a) }),
		slices.ContainsFunc(listens, netip.Addr.IsUnspecified):
		return nil // If the name leads to a loopback address here, other hosts may still resolve it correctly.
	default:
		problem = fmt.Sprintf("resolves to %v, where its daemon does not listen", addresses)
	}
	return []Result{{namesCheck, VerdictNote,
		fmt.Sprintf("this node's name %s %s; the nodes of its group then join more slowly, through the founders", c.Node, problem),
		"make node names resolve to an address of one of the configured interfaces"}}
}

// checkSiblings reports other interfaces in a rail's subnet that answer ARP requests for the rail's address.
func checkSiblings(name string, address netip.Addr) []Result {
	link, err := plane.FindLink(name)
	if err != nil {
		return nil
	}
	siblings, err := plane.Siblings(link, address)
	if err != nil {
		return []Result{{"subnet", VerdictNote, err.Error(), ""}}
	}
	var all, answering []string
	for _, s := range siblings {
		all = append(all, s.Name)
		if address.Is4() && ipv4Setting(s.Name, "arp_ignore") == 0 && ipv4Setting(s.Name, "arp_filter") == 0 {
			answering = append(answering, s.Name)
		}
	}
	if len(all) == 0 {
		return nil
	}
	if len(answering) == 0 {
		return []Result{OK("subnet",
			fmt.Sprintf("%s shares its subnet with %s, but peers learn only its own hardware address", name, strings.Join(all, ", ")))}
	}
	effect := "Rollcall answers such frames, but this node then depends on both links"
	if !link.Layer().Ethernet {
		effect = "such frames may be lost, and this node may be removed"
	}
	return []Result{{"subnet", VerdictNote,
		fmt.Sprintf("peers may send frames for %s (%s) to %s, because Linux answers ARP on every interface; %s",
			name, address, strings.Join(answering, ", "), effect),
		"set net.ipv4.conf.all.arp_ignore=1 and net.ipv4.conf.all.arp_announce=2"}}
}

// ipv4Setting returns the effective value of an ARP setting: the higher of the interface's and that for all interfaces.
func ipv4Setting(name, setting string) (value int) {
	for _, scope := range []string{"all", name} {
		text, _ := os.ReadFile("/proc/sys/net/ipv4/conf/" + scope + "/" + setting)
		n, _ := strconv.Atoi(strings.TrimSpace(string(text)))
		value = max(value, n)
	}
	return value
}

const (
	contactsChecked = 16              // doctor resolves at most this many contacts
	slowLookup      = 2 * time.Second // a lookup that takes longer has probably waited for a dead name server
)

// checkContacts resolves the contacts that are given by name. This host accepts RPCs at the addresses in listens.
func (a *app) checkContacts(ctx context.Context, c *config.Config, listens []netip.Addr) []Result {
	ctx, cancel := context.WithTimeout(ctx, slowLookup)
	defer cancel()
	contacts := c.Contacts[:min(len(c.Contacts), contactsChecked)]
	found := make([][]Result, len(contacts))
	var lookups sync.WaitGroup
	for i, contact := range contacts {
		host, _, _ := net.SplitHostPort(contact)
		if _, err := netip.ParseAddr(host); err == nil {
			continue
		}
		lookups.Go(func() {
			addresses, err := a.Lookup(ctx, host)
			if err != nil && ctx.Err() != nil {
				found[i] = []Result{{namesCheck, VerdictNote, fmt.Sprintf("%s was not resolved within %v, which delays joining", host, slowLookup),
					"check that the first name server in /etc/resolv.conf answers"}}
				return
			}
			found[i] = judgeContact(c, host, c.IsOwnContact(contact), addresses, err, listens)
		})
	}
	lookups.Wait()
	return slices.Concat(found...)
}

// judgeContact reports a contact's name that does not lead to its daemon. own is true if the contact is this node.
func judgeContact(c *config.Config, host string, own bool, addresses []netip.Addr, err error, listens []netip.Addr) []Result {
	const remedy = "correct /etc/hosts or DNS, or list the founders' addresses in contacts"
	loopback := !slices.ContainsFunc(addresses, func(a netip.Addr) bool { return !a.IsLoopback() })
	listening := slices.ContainsFunc(listens, func(a netip.Addr) bool { return a.IsUnspecified() || slices.Contains(addresses, a) })
	switch {
	case own && (err != nil || loopback || listening):
		return nil // the daemon does not resolve its own name, and other hosts may resolve it differently
	case own:
		return []Result{{namesCheck, verdictFail,
			fmt.Sprintf("this node's name %s resolves to %s, where its daemon does not listen", host, addresses[0]),
			"name the interface that has this address, or " + remedy}}
	case err != nil:
		return []Result{{namesCheck, VerdictNote, err.Error(), remedy}}
	case loopback && slices.ContainsFunc(listens, netip.Addr.IsLoopback):
		return nil // All daemons run on this host.
	case loopback:
		return []Result{{namesCheck, verdictFail,
			fmt.Sprintf("the name of contact %s resolves to the loopback address %s", host, addresses[0]), remedy}}
	case !slices.ContainsFunc(addresses, func(a netip.Addr) bool { return mayListenAt(c, a) }):
		return []Result{{namesCheck, verdictFail,
			fmt.Sprintf("the name of contact %s resolves to %s, where its daemon does not listen, because no subnet in interfaces contains it",
				host, addresses[0]), remedy}}
	}
	return nil
}

// mayListenAt reports whether another node with this configuration could accept RPCs at an address.
func mayListenAt(c *config.Config, address netip.Addr) bool {
	return c.RPC.Addr().IsValid() ||
		slices.ContainsFunc(c.Rails(), func(r plane.Rail) bool { return !r.Subnet().IsValid() || r.Subnet().Contains(address) })
}
