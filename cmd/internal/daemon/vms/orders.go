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

// ordersOfHosts are what hosts say of their machines.
var ordersOfHosts = []virtual.OrderKind{
	virtual.OrderRelease, virtual.OrderFail, virtual.OrderRun, virtual.OrderAway, virtual.OrderBack, virtual.OrderMoved, virtual.OrderStay,
}

// Provide implements publish.Provider.
func (s *Hosting) Provide(ctx context.Context, o publish.VirtualOrder) error {
	in := s.Installed()
	switch {
	case len(s.Config.Virtual.Hosts) == 0:
		return errNoMachines
	case in == nil:
		return snapshot.ErrNoView
	case s.GroupStatus().Role == "left":
		return errors.New("this node has left the cluster: order it on a member")
	}
	order := virtual.Order{Kind: virtual.OrderKind(o.Kind), Names: o.Names, Count: o.Count, To: o.To}
	if slices.Contains(ordersOfHosts, order.Kind) {
		return fmt.Errorf("%s is no order of people", order.Kind)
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
		order.Taken = s.takenByHosts(ctx, in.Cluster.Top)
	}
	unknown := ""
	if order.Kind == virtual.OrderStart || order.Kind == virtual.OrderStop || order.Kind == virtual.OrderMove {
		// Slurm names those that it needs now: none of them is to wait because of another that is not there.
		if known, others, err := s.Table().Known(order.Names); err == nil && known != "" {
			order.Names, unknown = known, others
		}
	}
	if err := possible(&s.Config.Virtual, s.Config.VirtualHost(), s.Table(), in.Cluster.Top, &order); err != nil {
		return err
	}
	if err := s.agreed.give(ctx, &order); err != nil {
		if valid, _ := s.Lease(s.Installed().Cluster); !valid {
			return fmt.Errorf("this node has no valid view, without which no order counts: %w", err)
		}
		return err
	}
	if unknown != "" {
		return fmt.Errorf("%s virtual machines: there is no %.200s; the order stands for the others", order.Kind, unknown)
	}
	return nil
}

// possible reports why an order about virtual clusters cannot be carried out, as far as this node knows, so that
// nothing is begun in vain. The leader judges what the table alone tells. The view is the newest one.
func possible(v *config.Virtual, node bool, t *virtual.Table, in *view.Group, o *virtual.Order) error {
	within := *o
	within.Network = NetworkOf(v)
	count := o.Count
	if o.Spec != nil {
		count = o.Spec.Count
	}
	if count > publish.VirtualMachinesMax {
		return fmt.Errorf("%s a virtual cluster: %d machines, at most %d", o.Kind, count, publish.VirtualMachinesMax)
	}
	next, err := t.Give(&within)
	if err = cmp.Or(movable(v, t, o), err); err != nil {
		return err
	}
	if o.Spec != nil {
		if err := cmp.Or(bootable(v.Images, node, o.Spec), o.Spec.Fits(hostsIn(v, in, t))); err != nil {
			return err
		}
	}
	return cmp.Or(next.Stays(&within, hostsIn(v, in, t)), next.Crowds(t, hostsIn(v, in, t)))
}

// hostsIn are the members of an epoch that run virtual machines.
func hostsIn(v *config.Virtual, in *view.Group, t *virtual.Table) []virtual.Host {
	return control.HostsIn(snapshot.Leaves(in), Offers(v), t)
}

// homeOf is a host's stay in an epoch; nil: it is not in it.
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

// Offers are what the hosts of the configuration give to virtual machines.
func Offers(v *config.Virtual) (hosts []virtual.Host) {
	for _, name := range v.Hosts {
		hosts = append(hosts, virtual.Host{Home: virtual.Home{Name: name}, CPUs: v.CPUs, Memory: v.Memory})
	}
	return hosts
}

// NetworkOf is where machines have their addresses. The gateway has one of them.
func NetworkOf(v *config.Virtual) virtual.Network {
	n := virtual.Network{Addresses: v.Addresses, Reserved: v.Reserved}
	if v.Gateway.IsValid() {
		n.Reserved = append(slices.Clip(n.Reserved), virtual.Span{First: v.Gateway, Last: v.Gateway})
	}
	return n
}

// bootable reports what is wrong with the files that a machine is to boot. Others than those in the folder for images
// would let whoever may give orders read any file of a host. Whether they are there only a host knows.
func bootable(images string, host bool, s *virtual.Spec) error {
	for _, path := range []string{s.Image, s.UserData, s.Kernel, s.Initrd} {
		if path == "" {
			continue
		}
		if within, err := filepath.Rel(images, path); err != nil || !filepath.IsLocal(within) {
			return fmt.Errorf("virtual cluster %s: %.200q is not in %s, where images are", s.Name, path, images)
		}
		if !host {
			continue
		}
		if info, err := os.Stat(path); err != nil {
			return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
		} else if !info.Mode().IsRegular() {
			return fmt.Errorf("virtual cluster %s: %s is no file", s.Name, path)
		} else if info.Mode()&0o004 == 0 && (path == s.Image || path == s.Kernel) {
			return fmt.Errorf("virtual cluster %s: not everybody may read %s, and each machine is run by a user of its own: chmod a+r helps", s.Name, path)
		}
	}
	if s.UserData != "" && host {
		if _, err := image.UserData(s.UserData); err != nil {
			return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
		}
	}
	if s.Kernel != "" && host {
		if err := image.CheckKernel(s.Kernel); err != nil {
			return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
		}
	}
	if s.Image == "" || !host {
		return nil
	}
	disk, err := image.Inspect(s.Image)
	switch {
	case err != nil:
		return fmt.Errorf("virtual cluster %s: %w", s.Name, err)
	case !disk.Boots && s.Kernel == "":
		return fmt.Errorf("virtual cluster %s: %s has no boot loader: unpack it if it is packed, or name a kernel", s.Name, s.Image)
	case s.Disk != 0 && s.Disk < disk.Size:
		return fmt.Errorf("virtual cluster %s: a disk of %d bytes is too small for %s with %d", s.Name, s.Disk, s.Image, disk.Size)
	}
	return nil
}

// Hosts may have addresses at their bridges, by which they reach machines. No machine is to get one of these: so
// whoever is given an order that may make machines asks the hosts.

// AtBridge are the addresses of this host at its bridge that machines could have. A bridge that is not there has none.
func (s *Hosting) AtBridge() (own []netip.Addr) {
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

// takenByHosts are the addresses at bridges of all hosts in a view that answer.
func (s *Hosting) takenByHosts(ctx context.Context, in *view.Group) (taken []netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, survey.Timeouts[rpc.OfNode].All)
	defer cancel()
	var hosts []control.Seat
	for _, g := range snapshot.Leaves(in) {
		for i := range g.Members {
			if name := g.Members[i].Name; slices.Contains(s.Config.Virtual.Hosts, name) {
				hosts = append(hosts, control.Seat{Peer: s.DaemonOf(name)})
			}
		}
	}
	survey.QueryAll(hosts, func(host control.Seat) []netip.Addr {
		if host.Name == s.Config.Node {
			return s.AtBridge()
		}
		at, _ := s.AskBridge(ctx, host.RPC) // what nobody can tell is for reserved in the configuration
		return at
	}, func(_ control.Seat, at []netip.Addr) { taken = append(taken, at...) })
	slices.SortFunc(taken, netip.Addr.Compare)
	return slices.Compact(taken)
}
