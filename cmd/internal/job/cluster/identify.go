package cluster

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
	"rollcall/cmd/internal/job/slurm"
)

// lookupsMax limits the number of simultaneous requests to the name service.
const lookupsMax = 32

// Names maps a host, as a user or a scheduler wrote it, to its name in Rollcall. That name may be empty.
type Names map[string]string

// Node returns the node that a host refers to. It is not watched if the host belongs to no member.
func (m Names) Node(written string) policy.Node {
	if m[written] == "" {
		return policy.Node{Name: written}
	}
	return policy.Node{Name: m[written], Watched: true}
}

// Identify finds the members that hosts refer to. It asks Slurm and the name service only about hosts that do not have
// a member's name. The result hostNames maps Slurm's name for such a host to its NodeHostName. The job may be nil.
func (c *Cluster) Identify(ctx context.Context, hosts []string, job *slurm.Job) (found Names, hostNames map[string]string) {
	found = Names{}
	var unknown []string
	for _, host := range hosts {
		if _, isDone := found[host]; isDone {
			continue
		}
		found[host] = c.findByName(host)
		if found[host] == "" {
			unknown = append(unknown, host)
		}
	}
	if len(unknown) == 0 {
		return found, nil
	}
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	var aliases map[string][]string
	if job != nil {
		aliases, _ = job.Hosts(ctx, unknown) // The caller warns about the hosts that stay unknown.
	}
	hostNames = map[string]string{}
	for node, hosts := range aliases {
		hostNames[node] = hosts[0]
	}
	addresses := sync.OnceValue(func() map[netip.Addr]string { return c.groupAddresses(ctx) })
	results := make([]string, len(unknown))
	var lookups errgroup.Group
	lookups.SetLimit(lookupsMax)
	for k, host := range unknown {
		lookups.Go(func() error {
			results[k] = c.findByAlias(ctx, append(aliases[host], host), addresses)
			return nil
		})
	}
	_ = lookups.Wait()
	for k, host := range unknown {
		found[host] = results[k]
	}
	return found, hostNames
}

// networkSuffix matches what sites commonly append to a host's name to name one of its interfaces.
var networkSuffix = regexp.MustCompile(`(?i)^([^.]+)-(?:ib|opa|hsn|roce|eth)[0-9]*(?:\.|$)`)

func (c *Cluster) findByName(host string) string {
	if c.Private != nil && c.findPrivate(host) != nil {
		return c.findPrivate(host).Name
	}
	if name := c.members.Find(host); name != "" {
		return name
	}
	if match := networkSuffix.FindStringSubmatch(host); match != nil {
		return c.members.Find(match[1])
	}
	if strings.EqualFold(host, "localhost") {
		return c.Self
	}
	return ""
}

// findByAlias tries each name of a host, and then each of its addresses. The daemon knows the addresses only within its
// own group, so a reverse lookup covers the other groups.
func (c *Cluster) findByAlias(ctx context.Context, aliases []string, known func() map[netip.Addr]string) string {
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
func (c *Cluster) groupAddresses(ctx context.Context) map[netip.Addr]string {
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
