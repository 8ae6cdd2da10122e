package doctor

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"rollcall/cmd/internal/config"
	"rollcall/dataplane/plane"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// localRail describes where this host receives the frames of a rail.
type localRail struct {
	subnet  netip.Prefix // subnet is invalid if the configuration names the interface.
	address netip.Addr   // address is invalid if this host lacks the rail.
	legs    []plane.Leg
	heard   []string // heard lists the interfaces on which the kernel data plane receives the frames.
}

// inspectRail describes a rail that uses the named interface and the given address.
func inspectRail(subnet netip.Prefix, name string, address netip.Addr) (localRail, error) {
	r := localRail{subnet: subnet, address: address}
	if !address.IsValid() {
		return r, nil
	}
	link, err := plane.FindLink(name)
	if err != nil {
		return r, err
	}
	siblings, err := plane.Siblings(link, address)
	if err != nil {
		return r, err
	}
	if r.legs, err = plane.Legs(subnet, link, address); err != nil {
		return r, err
	}
	r.heard = []string{link.Name}
	for _, s := range siblings { // checkSiblings reports the risks of these.
		r.heard = append(r.heard, s.Name)
	}
	for _, leg := range r.legs {
		if leg.Link.Layer().Ethernet {
			r.heard = append(r.heard, leg.Link.Name)
		}
	}
	return r, nil
}

// addresses returns the addresses at which the daemon accepts RPCs on the rail.
func (r *localRail) addresses() []netip.Addr {
	all := []netip.Addr{r.address}
	for _, leg := range r.legs {
		all = append(all, leg.Address)
	}
	return all
}

// nodeRoute is the route to an address to which a node's name resolves.
type nodeRoute struct {
	node     string
	via      string // via is the name of the outgoing interface.
	inSubnet bool   // inSubnet is true if a rail's subnet contains the address, so that frames certainly take this route.
	isHeard  bool   // isHeard is true if the daemon would receive the node's frames on that interface.
}

// routesChecked is about the number of nodes whose routes doctor checks. A limit is needed, because all nodes may run
// doctor simultaneously, and each name may cost a DNS query.
const routesChecked = 256

// checkRoutes checks that the daemon listens on the interfaces that lead to the other nodes.
func (a *app) checkRoutes(ctx context.Context, c *config.Config, rails []localRail, socket string) []Result {
	lookups, cancel := context.WithTimeout(ctx, slowLookup)
	defer cancel()
	resolved, _ := a.ResolveAll(lookups, sampleNodes(c)) // Only the names of contacts must resolve.
	var routes []nodeRoute
	for _, node := range hostlist.Sorted(slices.Collect(maps.Keys(resolved))) {
		if route, ok := routeToNode(node, resolved[node], rails); ok {
			routes = append(routes, route)
		}
	}
	return judgeRoutes(routes, c.Founders, func() map[string]bool { return a.membersAt(ctx, socket) })
}

// sampleNodes returns nodes other than this one, spread evenly over each group. It takes at least two of a group.
func sampleNodes(c *config.Config) (sample []string) {
	for _, g := range c.Groups {
		others := slices.DeleteFunc(slices.Clone(g.Nodes), func(node string) bool { return node == c.Node })
		n := min(len(others), max(2, routesChecked/len(c.Groups)))
		for i := range n {
			sample = append(sample, others[i*(len(others)-1)/max(1, n-1)])
		}
	}
	return sample
}

// routeToNode returns the route to the address that is most likely the node's address on a rail. It returns false if
// there is no such route.
func routeToNode(node string, addresses []netip.Addr, rails []localRail) (best nodeRoute, found bool) {
	for _, address := range addresses {
		if i := slices.IndexFunc(rails, func(r localRail) bool { return r.subnet.Contains(address) }); i >= 0 {
			if via := plane.InterfaceTo(address, rails[i].address); via != "" && rails[i].address.IsValid() {
				return nodeRoute{node, via, true, slices.Contains(rails[i].heard, via)}, true
			}
		} else if via := plane.InterfaceTo(address, netip.Addr{}); via != "" && !best.isHeard {
			isHeard := slices.ContainsFunc(rails, func(r localRail) bool { return slices.Contains(r.heard, via) })
			best, found = nodeRoute{node, via, false, isHeard}, true
		}
	}
	return best, found
}

// membersAt returns the nodes that a daemon shows as alive. There are none if the daemon does not answer.
func (a *app) membersAt(ctx context.Context, socket string) map[string]bool {
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	members := map[string]bool{}
	if d, err := publish.NewClient(socket).View(ctx); err == nil && d.Valid {
		for _, m := range d.Members {
			members[m.Name] = m.State == view.Alive
		}
	}
	return members
}

// judgeRoutes reports the nodes behind interfaces on which the daemon does not listen. The names of nodes may belong to
// a network that is no rail, such as the management network of an InfiniBand cluster. Unless a rail's subnet contains
// the address, such a route is therefore a fault only if the names of other nodes lead to a rail.
func judgeRoutes(routes []nodeRoute, founders []string, members func() map[string]bool) []Result {
	unheard := slices.DeleteFunc(slices.Clone(routes), func(r nodeRoute) bool { return r.isHeard })
	if len(routes) > 0 && len(unheard) == 0 {
		return []Result{OK(routesCheck, "the daemon listens on "+interfacesOf(routes)+", to which the names of other nodes lead")}
	}
	if len(unheard) > 0 {
		isMember, isOtherNetwork := members(), map[string]bool{}
		for _, r := range unheard { // A member's frames do arrive, so they take another way than its name.
			isOtherNetwork[r.via] = isOtherNetwork[r.via] || isMember[r.node]
		}
		unheard = slices.DeleteFunc(unheard, func(r nodeRoute) bool { return !r.inSubnet && isOtherNetwork[r.via] })
	}
	if len(unheard) == 0 {
		return nil
	}
	var nodes []string
	for _, r := range unheard {
		nodes = append(nodes, r.node)
	}
	what := fmt.Sprintf("the route to %.300s uses %s, on which the daemon does not listen", hostlist.Fold(nodes), interfacesOf(unheard))
	const remedy = "set interfaces to a subnet that contains the addresses of all nodes, and this host's address on that interface"
	switch {
	case slices.ContainsFunc(unheard, func(r nodeRoute) bool { return r.inSubnet }):
		return []Result{{routesCheck, verdictFail, what,
			`set attach = "socket" on this host, or use an Ethernet interface that has an address in the rail's subnet`}}
	case slices.ContainsFunc(routes, func(r nodeRoute) bool { return r.isHeard && !slices.Contains(founders, r.node) }):
		return []Result{{routesCheck, verdictFail, what, remedy}}
	}
	return []Result{{routesCheck, VerdictNote, what, "unless these names belong to another network than the heartbeats, " + remedy}}
}

// interfacesOf lists the interfaces that the routes use.
func interfacesOf(routes []nodeRoute) string {
	var names []string
	for _, r := range routes {
		if !slices.Contains(names, r.via) {
			names = append(names, r.via)
		}
	}
	return strings.Join(hostlist.Sorted(names), ", ")
}
