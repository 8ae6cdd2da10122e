package vms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/cmd/internal/daemon/survey"
	"rollcall/cmd/internal/image"
	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/rpc"
	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// hostOnlyOrders are the kinds of order with which hosts report on their VMs. Operators must not submit them.
var hostOnlyOrders = []virtual.OrderKind{
	virtual.OrderRelease, virtual.OrderFail, virtual.OrderRun, virtual.OrderAway, virtual.OrderBack, virtual.OrderMoved, virtual.OrderStay,
}

// Provide implements publish.Provider. It validates an operator's command, submits it, and waits for the outcome.
func (s *Hosting) Provide(ctx context.Context, o publish.VirtualOrder) error {
	in := s.Installed()
	switch {
	case len(s.Config.Virtual.Hosts) == 0:
		return errNoVMs
	case in == nil:
		return snapshot.ErrNoView
	case s.GroupStatus().Role == "left":
		return errors.New("this node has left the cluster: run the command on a member")
	}
	order := virtual.Order{Kind: virtual.OrderKind(o.Kind), Names: o.Names, Count: o.Count, To: o.To}
	if slices.Contains(hostOnlyOrders, order.Kind) {
		return fmt.Errorf("%s is not an operator command", order.Kind)
	}
	if order.Kind == virtual.OrderRestore {
		return errors.New("a restore needs a retained disk: use rollcall vc disks restore")
	}
	if o.Spec != nil {
		spec := virtual.Spec(*o.Spec)
		for _, path := range []*string{&spec.Image, &spec.UserData, &spec.Kernel, &spec.Initrd} {
			if *path != "" && !filepath.IsAbs(*path) {
				*path = filepath.Join(s.Config.Virtual.Images, *path)
			}
		}
		order.Spec, order.Key = &spec, string(key.Ring{key.Generate()}.Text())
	}
	if order.Spec != nil || order.Kind == virtual.OrderScale {
		order.Taken = s.hostAddresses(ctx, in.Cluster.Top)
	}
	unknown := ""
	if order.Kind == virtual.OrderStart || order.Kind == virtual.OrderStop || order.Kind == virtual.OrderMove {
		// Slurm passes all the VMs that it needs in one command, so an unknown name must not hold up the others.
		if known, others, err := s.Table().Known(order.Names); err == nil && known != "" {
			order.Names, unknown = known, others
		}
	}
	if err := validateOrder(&s.Config.Virtual, s.Config.VirtualHost(), s.Table(), in.Cluster.Top, &order); err != nil {
		return err
	}
	if err := s.client.submit(ctx, &order); err != nil {
		if valid, _ := s.Lease(s.Installed().Cluster); !valid {
			return fmt.Errorf("this node has no valid view, so it cannot get commands confirmed: %w", err)
		}
		return err
	}
	if unknown != "" {
		return fmt.Errorf("%s VMs: no such VM or virtual cluster: %.200s; the command was applied to the others", order.Kind, unknown)
	}
	return nil
}

// validateOrder returns an error if this node can already see that an order would fail, so that no part of it takes
// effect. The leader later repeats the checks that depend only on the table. top is the latest view, and isHost is
// whether this node is a VM host.
func validateOrder(v *config.Virtual, isHost bool, t *virtual.Table, top *view.Group, o *virtual.Order) error {
	withNetwork := *o
	withNetwork.Network = NetworkOf(v)
	count := o.Count
	if o.Spec != nil {
		count = o.Spec.Count
	}
	if count > publish.VirtualMachinesMax {
		return fmt.Errorf("%s a virtual cluster: %d VMs requested, but at most %d are allowed", o.Kind, count, publish.VirtualMachinesMax)
	}
	next, err := t.Give(&withNetwork)
	if err = cmp.Or(checkMigration(v, t, o), err); err != nil {
		return err
	}
	if o.Spec != nil {
		if err := cmp.Or(checkBootFiles(v.Images, isHost, o.Spec), o.Spec.Fits(hostsIn(v, top, t))); err != nil {
			return err
		}
	}
	return cmp.Or(next.Stays(&withNetwork, hostsIn(v, top, t)), next.Crowds(t, hostsIn(v, top, t)))
}

// hostsIn returns the VM hosts that are members of a view.
func hostsIn(v *config.Virtual, top *view.Group, t *virtual.Table) []virtual.Host {
	return control.HostsIn(snapshot.Leaves(top), Offers(v), t)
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

// Offers returns the configured VM hosts with the CPUs and memory that each provides.
func Offers(v *config.Virtual) (hosts []virtual.Host) {
	for _, name := range v.Hosts {
		hosts = append(hosts, virtual.Host{Home: virtual.Home{Name: name}, CPUs: v.CPUs, Memory: v.Memory})
	}
	return hosts
}

// NetworkOf returns the network from which VMs get their addresses. The gateway's address is reserved.
func NetworkOf(v *config.Virtual) virtual.Network {
	n := virtual.Network{Addresses: v.Addresses, Reserved: v.Reserved}
	if v.Gateway.IsValid() {
		n.Reserved = append(slices.Clip(n.Reserved), virtual.Span{First: v.Gateway, Last: v.Gateway})
	}
	return n
}

// checkBootFiles validates the files that a VM boots from. They must be in the images directory, because otherwise any
// user who may create VMs could read any file on a host. The files themselves are checked only if this node is a VM
// host.
func checkBootFiles(images string, isHost bool, s *virtual.Spec) error {
	for _, path := range []string{s.Image, s.UserData, s.Kernel, s.Initrd} {
		if path == "" {
			continue
		}
		if within, err := filepath.Rel(images, path); err != nil || !filepath.IsLocal(within) {
			return fmt.Errorf("virtual cluster %s: %.200q is not in the images directory %s", s.Name, path, images)
		}
		if !isHost {
			continue
		}
		if info, err := os.Stat(path); err != nil {
			return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
		} else if !info.Mode().IsRegular() {
			return fmt.Errorf("virtual cluster %s: %s is not a regular file", s.Name, path)
		} else if info.Mode()&0o004 == 0 && (path == s.Image || path == s.Kernel) {
			return fmt.Errorf("virtual cluster %s: %s must be world-readable because each VM runs as its own user: run chmod a+r on it", s.Name, path)
		}
	}
	if s.UserData != "" && isHost {
		if _, err := image.UserData(s.UserData); err != nil {
			return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
		}
	}
	if s.Kernel != "" && isHost {
		if err := image.CheckKernel(s.Kernel); err != nil {
			return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
		}
	}
	if s.Image == "" || !isHost {
		return nil
	}
	disk, err := image.Inspect(s.Image)
	switch {
	case err != nil:
		return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
	case !disk.Boots && s.Kernel == "":
		return fmt.Errorf("virtual cluster %s: %s has no boot loader: decompress it if it is compressed, or specify a kernel", s.Name, s.Image)
	case s.Disk != 0 && s.Disk < disk.Size:
		return fmt.Errorf("virtual cluster %s: a disk of %d bytes is too small for %s, which has %d bytes", s.Name, s.Disk, s.Image, disk.Size)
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
	ctx, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.OfNode].All)
	defer cancel()
	var hosts []control.Seat
	for _, g := range snapshot.Leaves(top) {
		for i := range g.Members {
			if name := g.Members[i].Name; slices.Contains(s.Config.Virtual.Hosts, name) {
				hosts = append(hosts, control.Seat{Peer: s.DaemonOf(name)})
			}
		}
	}
	survey.QueryAll(hosts, func(host control.Seat) []netip.Addr {
		if host.Name == s.Config.Node {
			return s.BridgeAddresses()
		}
		// The addresses of hosts that may be down must be listed in the reserved setting.
		at, _ := s.AskBridge(ctx, host.RPC)
		return at
	}, func(_ control.Seat, at []netip.Addr) { taken = append(taken, at...) })
	slices.SortFunc(taken, netip.Addr.Compare)
	return slices.Compact(taken)
}
