package command

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"

	"rollcall/cmd/internal/config"
	"rollcall/dataplane/plane"
)

// ConfigPath returns the default configuration file of the commands.
func (a *App) ConfigPath() string { return cmp.Or(a.Getenv("ROLLCALL_CONFIG"), config.DefaultPath) }

// DaemonSocket returns the socket that the configuration names, unless the user has given one. c may be nil.
func (a *App) DaemonSocket(given bool, c *config.Config) string {
	if !given && a.Getenv("ROLLCALL_SOCKET") == "" && c != nil {
		return c.Socket
	}
	return a.Socket
}

// RailOptions returns the data plane options that say where and how this host sends frames.
func RailOptions(c *config.Config) plane.Options {
	return plane.Options{
		Cluster: c.Cluster, Port: c.Port, EtherType: c.EtherType, DSCP: int(c.DSCP), Transport: c.Transport, Routed: len(c.Groups) > 1,
		Rails: c.Rails(),
	}
}

// parallelLookups is the number of names that init resolves simultaneously.
const parallelLookups = 32

// ResolveAll returns the addresses at which other hosts can reach each node, and the nodes for which it found none
// within the command's timeout.
func (a *App) ResolveAll(ctx context.Context, nodes []string) (resolved map[string][]netip.Addr, unresolved []string) {
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	found := make([][]netip.Addr, len(nodes))
	var lookups sync.WaitGroup
	for first := range parallelLookups {
		lookups.Go(func() {
			for i := first; i < len(nodes) && ctx.Err() == nil; i += parallelLookups {
				addresses, _ := a.Lookup(ctx, nodes[i]) // The caller reports the nodes that have no address.
				found[i] = slices.DeleteFunc(addresses, func(address netip.Addr) bool { return !address.IsGlobalUnicast() })
			}
		})
	}
	lookups.Wait()
	resolved = map[string][]netip.Addr{}
	for i, node := range nodes {
		if len(found[i]) > 0 {
			resolved[node] = found[i]
		} else {
			unresolved = append(unresolved, node)
		}
	}
	return resolved, unresolved
}
