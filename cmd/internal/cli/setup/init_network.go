package setup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/config"
	"rollcall/dataplane/plane"
	"rollcall/view/hostlist"
)

// localHost is what init needs to know about the host on which it runs.
type localHost interface {
	name() (string, error)
	// subnets returns the subnets of the interfaces that are up, with IPv4 first.
	subnets() ([]netip.Prefix, error)
	// listensAt returns the addresses that the daemon would use with a configuration. There is at least one.
	listensAt(*config.Config) ([]netip.Addr, error)
}

// realHost implements localHost by asking the kernel.
type realHost struct{}

func (realHost) name() (string, error) { return os.Hostname() }

func (realHost) subnets() (subnets []netip.Prefix, _ error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	for _, link := range links {
		addresses, err := link.Addrs()
		if err != nil {
			return nil, err
		}
		for _, address := range addresses {
			p, err := netip.ParsePrefix(address.String())
			if err == nil && link.Flags&net.FlagUp != 0 && p.Addr().IsGlobalUnicast() && !p.IsSingleIP() {
				subnets = append(subnets, p.Masked())
			}
		}
	}
	slices.SortFunc(subnets, netip.Prefix.Compare)
	return slices.Compact(subnets), nil
}

func (realHost) listensAt(c *config.Config) (addresses []netip.Addr, _ error) {
	endpoints, err := plane.LocalEndpoints(command.RailOptions(c))
	if err != nil {
		return nil, err
	}
	for _, e := range endpoints {
		if e.UDP.IsValid() {
			addresses = append(addresses, e.UDP.Addr())
		}
	}
	if len(addresses) == 0 {
		return nil, errors.New("none of them has an address")
	}
	return addresses, nil
}

// chooseNetwork sets the site's interfaces, unless the operator has, and its contacts.
func (a *app) chooseNetwork(ctx context.Context, s *newSite) error {
	resolved, unresolved := a.ResolveAll(ctx, s.nodes())
	own := resolved[s.head]
	delete(resolved, s.head) // A head node's name often belongs to its public interface.
	if unresolved = slices.DeleteFunc(unresolved, func(node string) bool { return node == s.head }); len(unresolved) > 0 {
		a.Note("found no address for %.300s; check that these are the nodes' host names", hostlist.Fold(unresolved))
	}
	if len(s.interfaces) == 0 {
		subnets, err := a.host.subnets()
		if err != nil {
			return fmt.Errorf("list this host's subnets: %w; name one with --interfaces", err)
		}
		subnet, reason, err := chooseSubnet(subnets, resolved)
		if err != nil {
			return fmt.Errorf("choose the network for heartbeats: %w", err)
		}
		a.Note("heartbeats will use the subnet %s, because %s", subnet, reason)
		s.interfaces = []string{subnet.String()}
	}
	c, err := s.parse()
	if err != nil {
		return err
	}
	listens, err := a.host.listensAt(c)
	if err != nil {
		return fmt.Errorf("use the interfaces %s on this host: %w", strings.Join(s.interfaces, ","), err)
	}
	if slices.ContainsFunc(own, func(address netip.Addr) bool { return slices.Contains(listens, address) }) {
		return nil
	}
	a.Note("the nodes will contact this host at %s, because the name %s does not resolve to that address", listens[0], s.head)
	for _, host := range s.founders {
		if host == s.head {
			host = listens[0].String()
		}
		s.contacts = append(s.contacts, net.JoinHostPort(host, strconv.Itoa(plane.DefaultPort)))
	}
	return nil
}

// chooseSubnet returns the first of this host's subnets that contains all resolved nodes, and the reason for it.
// If the nodes are spread over several of them, it returns the smallest subnet that contains those and no other.
// It does not guess, because a wrong subnet would keep nodes from joining.
func chooseSubnet(subnets []netip.Prefix, resolved map[string][]netip.Addr) (_ netip.Prefix, reason string, _ error) {
	switch {
	case len(subnets) == 0:
		return netip.Prefix{}, "", errors.New("this host is in no subnet; configure its network, or name an interface with --interfaces")
	case len(resolved) == 0 && len(subnets) == 1:
		return subnets[0], "this host has no other", nil
	case len(resolved) == 0:
		return netip.Prefix{}, "", fmt.Errorf("no other node's address is known; choose among %.300s with --interfaces", fmt.Sprint(subnets))
	}
	var best netip.Prefix
	var fewest []string // fewest lists the nodes outside of best.
	for _, subnet := range subnets {
		var outside []string
		for node, addresses := range resolved {
			if !slices.ContainsFunc(addresses, subnet.Contains) {
				outside = append(outside, node)
			}
		}
		if len(outside) == 0 {
			return subnet, "the nodes' names resolve to it", nil
		}
		if fewest == nil || len(outside) < len(fewest) {
			best, fewest = subnet, outside
		}
	}
	enclosing, isExact := encloseNodes(subnets, resolved)
	if isExact {
		return enclosing, "the nodes' names resolve to several networks of this host within it", nil
	}
	suggestion := ""
	if enclosing.IsValid() {
		suggestion = ", such as " + enclosing.String()
	}
	example := slices.MinFunc(fewest, hostlist.Compare)
	return netip.Prefix{}, "", fmt.Errorf("no subnet of this host contains all nodes, and %s lacks %.300s (%s is %s); "+
		"give --interfaces a subnet that contains all nodes and this host%s", best, hostlist.Fold(fewest), example, resolved[example][0], suggestion)
}

// widestSubnet is the shortest prefix length that init proposes. A shorter one would span unrelated networks.
const widestSubnet = 8

// encloseNodes returns the smallest subnet that contains the nodes and this host's subnets to which they belong. The
// subnet is invalid if there is none, or if this host is outside of it. isExact is true if this host has an interface
// in the network of each node, and no other interface in the result.
func encloseNodes(subnets []netip.Prefix, resolved map[string][]netip.Addr) (enclosing netip.Prefix, isExact bool) {
	var networks []netip.Prefix
	areAllLocal := true
	for _, addresses := range resolved {
		i := slices.IndexFunc(subnets, func(subnet netip.Prefix) bool { return slices.ContainsFunc(addresses, subnet.Contains) })
		if i >= 0 {
			networks = append(networks, subnets[i])
		} else {
			networks = append(networks, netip.PrefixFrom(addresses[0], addresses[0].BitLen()))
			areAllLocal = false
		}
	}
	enclosing = enclose(networks)
	if !slices.ContainsFunc(subnets, enclosing.Overlaps) {
		return netip.Prefix{}, false
	}
	isUnrelated := func(subnet netip.Prefix) bool {
		return enclosing.Overlaps(subnet) && !slices.Contains(networks, subnet)
	}
	return enclosing, areAllLocal && !slices.ContainsFunc(subnets, isUnrelated)
}

// enclose returns the smallest subnet that contains one or more networks. It is invalid if it would be too wide.
func enclose(networks []netip.Prefix) netip.Prefix {
	for bits := networks[0].Bits(); bits >= widestSubnet; bits-- {
		subnet := netip.PrefixFrom(networks[0].Addr(), bits).Masked()
		if !slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Bits() < bits || !subnet.Contains(n.Addr()) }) {
			return subnet
		}
	}
	return netip.Prefix{}
}
