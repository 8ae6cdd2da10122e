package hosting

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// hostsIn returns the VM hosts that are members of a view.
func hostsIn(v *config.Virtual, top *view.Group, t *virtual.Table) []virtual.Host {
	return control.HostsIn(snapshot.Leaves(top), v.Offers(), t)
}

// homeOf returns the membership of a host in a view, or nil if the host is not in the view.
func homeOf(node string, group uint16, in *view.ClusterView) *virtual.Home {
	if g := in.Group(group); g != nil {
		for i := range g.Members {
			if m := &g.Members[i]; m.Name == node {
				return &virtual.Home{Name: node, Incarnation: m.Incarnation, Generation: g.Generation}
			}
		}
	}
	return nil
}

// A host may have an address on its bridge in order to reach the VMs. No VM may get such an address, so the node that
// receives a command that may create VMs first asks the hosts for their addresses.

// BridgeAddresses returns this host's addresses on its bridge that lie in the VM network. It returns nil if the bridge
// does not exist.
func (s *Hosting) BridgeAddresses() (own []netip.Addr) {
	v := &s.Config.Virtual
	bridge, err := net.InterfaceByName(v.Bridge)
	if err != nil {
		return nil
	}
	all, _ := bridge.Addrs()
	for _, a := range all {
		if at, err := netip.ParsePrefix(a.String()); err == nil && v.Addresses.Contains(at.Addr()) {
			own = append(own, at.Addr())
		}
	}
	return own
}

// hostAddresses returns the bridge addresses of all hosts in a view that answer.
func (s *Hosting) hostAddresses(ctx context.Context, top *view.Group) (taken []netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.ScopeNode].All)
	defer cancel()
	var hosts []rules.Entry
	for _, g := range snapshot.Leaves(top) {
		for i := range g.Members {
			if name := g.Members[i].Name; slices.Contains(s.Config.Virtual.Hosts, name) {
				hosts = append(hosts, rules.Entry{Peer: s.DaemonOf(name)})
			}
		}
	}
	survey.QueryAll(hosts, func(host rules.Entry) []netip.Addr {
		if host.Name == s.Config.Node {
			return s.BridgeAddresses()
		}
		// The addresses of hosts that may be down must be listed in the reserved setting.
		at, _ := s.AskBridge(ctx, host.RPC)
		return at
	}, func(_ rules.Entry, at []netip.Addr) { taken = append(taken, at...) })
	slices.SortFunc(taken, netip.Addr.Compare)
	return slices.Compact(taken)
}
