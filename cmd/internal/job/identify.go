package job

import (
	"context"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/host/names"
	"rollcall/cmd/internal/job/policy"
	"rollcall/view/hostlist"
)

// lookupsMax limits the number of simultaneous requests to the name service.
const lookupsMax = 32

// watchKnownNodes matches the job's nodes with the cluster's, and adds the local node if the job does not list it.
func (s *setup) watchKnownNodes(ctx context.Context) {
	c := &s.config
	var slurmNodes, keys, unknown []string
	if s.slurm != nil && (!s.namesNodes() || s.line != nil) {
		slurmNodes = s.slurm.Nodes()
	}
	members := s.identify(ctx, slices.Concat(s.hosts.Hosts, slurmNodes))
	positions := map[string]int{}
	for _, written := range s.hosts.Hosts {
		n := members.node(written)
		keys = append(keys, n.Name)
		if _, listed := positions[n.Name]; listed {
			continue
		}
		if positions[n.Name], c.Nodes = len(c.Nodes), append(c.Nodes, n); !n.Watched {
			unknown = append(unknown, written)
		}
	}
	s.hosts.Merge(keys)
	if len(unknown) > 0 {
		s.log.printf("warning: %s not watched, because Rollcall has never had a member of that name or address; rollcall view lists the names",
			hostlist.Fold(unknown))
	}
	c.Candidates, c.Timing = len(c.Nodes), s.cluster.timing
	if _, listed := positions[s.cluster.self]; !listed {
		positions[s.cluster.self], c.Nodes = len(c.Nodes), append(c.Nodes, policy.Node{Name: s.cluster.self, Watched: true})
	}
	if c.Self = positions[s.cluster.self]; s.Grace != nil {
		c.Grace = *s.Grace
	}
	if slurmNodes != nil {
		s.slurmNames = map[int]string{}
	}
	for _, name := range slurmNodes {
		if i, listed := positions[members.node(name).Name]; listed {
			s.slurmNames[i] = name
		}
	}
}

// memberNames maps a host, as a user or a scheduler wrote it, to its name in Rollcall. That name may be empty.
type memberNames map[string]string

func (m memberNames) node(written string) policy.Node {
	if m[written] == "" {
		return policy.Node{Name: written}
	}
	return policy.Node{Name: m[written], Watched: true}
}

// identify finds the members that hosts refer to. It asks Slurm and the name service only about hosts that do not have
// a member's name.
func (s *setup) identify(ctx context.Context, hosts []string) memberNames {
	found := memberNames{}
	var unknown []string
	for _, host := range hosts {
		if _, isDone := found[host]; isDone {
			continue
		}
		if found[host] = s.cluster.findByName(host); found[host] == "" {
			unknown = append(unknown, host)
		}
	}
	if len(unknown) == 0 {
		return found
	}
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	var aliases map[string][]string
	if s.slurm != nil {
		aliases, _ = s.slurm.Hosts(ctx, unknown) // The caller warns about the hosts that stay unknown.
	}
	s.hostNames = map[string]string{}
	for node, hosts := range aliases {
		s.hostNames[node] = hosts[0]
	}
	addresses := sync.OnceValue(func() map[netip.Addr]string { return s.cluster.groupAddresses(ctx) })
	results := make([]string, len(unknown))
	var lookups errgroup.Group
	lookups.SetLimit(lookupsMax)
	for k, host := range unknown {
		lookups.Go(func() error {
			results[k] = s.cluster.findByAlias(ctx, append(aliases[host], host), addresses)
			return nil
		})
	}
	_ = lookups.Wait()
	for k, host := range unknown {
		found[host] = results[k]
	}
	return found
}

// networkSuffix matches what sites commonly append to a host's name to name one of its interfaces.
var networkSuffix = regexp.MustCompile(`(?i)^([^.]+)-(?:ib|opa|hsn|roce|eth)[0-9]*(?:\.|$)`)

func (c *cluster) findByName(host string) string {
	if c.private != nil && c.findPrivate(host) != nil {
		return c.findPrivate(host).Name
	}
	if name := c.members.Find(host); name != "" {
		return name
	}
	if match := networkSuffix.FindStringSubmatch(host); match != nil {
		return c.members.Find(match[1])
	}
	if strings.EqualFold(host, "localhost") {
		return c.self
	}
	return ""
}

// findByAlias tries each name of a host, and then each of its addresses. The daemon knows the addresses only within its
// own group, so a reverse lookup covers the other groups.
func (c *cluster) findByAlias(ctx context.Context, aliases []string, known func() map[netip.Addr]string) string {
	for _, alias := range aliases {
		if name := c.findByName(alias); name != "" {
			return name
		}
	}
	for _, alias := range aliases {
		addresses, _ := names.System(ctx, alias)
		for _, address := range addresses {
			if name := known()[address.Unmap()]; name != "" {
				return name
			}
			hosts, _ := net.DefaultResolver.LookupAddr(ctx, address.String())
			if i := slices.IndexFunc(hosts, func(host string) bool { return c.findByName(host) != "" }); i >= 0 {
				return c.findByName(hosts[i])
			}
		}
	}
	return ""
}

// groupAddresses maps the addresses in the local node's group to their members.
func (c *cluster) groupAddresses(ctx context.Context) map[netip.Addr]string {
	known := map[netip.Addr]string{}
	group, err := c.client.Group(ctx, "")
	if err != nil {
		return known
	}
	for _, m := range group.Members {
		for _, text := range m.Addresses {
			if address, err := netip.ParseAddrPort(text); err == nil { // A rail without UDP has a MAC address.
				known[address.Addr().Unmap()] = m.Name
			}
		}
	}
	return known
}
