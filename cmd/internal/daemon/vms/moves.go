package vms

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"rollcall/cmd/internal/config"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// movable reports why machines can not go where an order has them go as they run.
func movable(v *config.Virtual, t *virtual.Table, o *virtual.Order) error {
	names, _ := hostlist.Expand(o.Names) // Give says what is wrong with it
	switch {
	case o.Kind == virtual.OrderDrain:
		for _, name := range names {
			if !slices.Contains(v.Hosts, name) {
				return fmt.Errorf("drain %.80s: it is not among the hosts of [virtual]", name)
			}
		}
		return nil
	case o.Kind != virtual.OrderMove || o.To == "":
		return nil
	case v.Driver != config.DriverQEMU:
		return fmt.Errorf("move machines to %.80s: libvirt runs them, and only those of driver = \"qemu\" can be moved", o.To)
	}
	for _, name := range names {
		c, m := t.Machine(name)
		if c == nil {
			c = t.Cluster(name)
		}
		if c != nil && stuck(v, c) && (m == nil || m.Host != o.To) {
			return fmt.Errorf("%s has its disk on its host alone, and can not leave it: name a folder in disks of [virtual] that all hosts share", name)
		}
	}
	return nil
}

// stuck reports whether the machines of a cluster have something on their hosts that other hosts do not have.
func stuck(v *config.Virtual, c *virtual.Cluster) bool { return c.Image != "" && v.Disks == "" }

// showWay says where the rollcall-vmd of a host is called that takes machines.
func (s *Hosting) showWay(d *publish.HostedDocument, host string) {
	if d.Ways == nil {
		d.Ways = map[string]string{}
	}
	if at, _, err := net.SplitHostPort(s.DaemonOf(host).RPC); err == nil {
		d.Ways[host] = net.JoinHostPort(at, strconv.Itoa(s.Config.Virtual.Port))
	}
}

// tellMove adds what a host says of a machine's moves.
func tellMove(m *publish.VirtualMachine, last *publish.MachineMove) {
	switch {
	case m.Moving && (m.State == publish.MachineRuns || m.State == publish.MachinePaused):
		m.State, m.Why = publish.MachineMigrates, "to "+m.Next
	case last != nil:
		m.Stays = last.Why
	}
}

// tellStuck adds why machines stay on hosts that are to have none.
func (s *Hosting) tellStuck(c *virtual.Cluster, t *virtual.Table, told []publish.VirtualMachine) {
	in := s.Installed()
	for i := range told {
		m := &told[i]
		if _, drained := slices.BinarySearch(t.Drained, m.Host); !drained || in == nil || m.Stopped || m.Moving || m.Disk != "" {
			continue
		}
		if s.Config.Virtual.Driver == config.DriverLibvirt {
			m.Stays = "libvirt runs it"
			continue
		}
		if stuck(&s.Config.Virtual, c) {
			m.Stays = "its disk is on that host alone"
			continue
		}
		o := &virtual.Order{Kind: virtual.OrderMove, Names: m.Name, Host: m.Host}
		if next, err := t.Give(o); err == nil {
			if err := next.Stays(o, hostsIn(&s.Config.Virtual, in.Cluster.Top, t)); err != nil {
				m.Stays = "no other host has room for it, or may run it"
			}
		}
	}
}

// movesOf are what a host has to say of the machines that it is to hand over.
func movesOf(node string, t *virtual.Table, runs map[uint64]publish.MachineReport) (orders []virtual.Order) {
	for c, m := range each(t) {
		over := runs[m.ID].Move
		if !m.Moving || m.Host != node || over == nil || over.Ordered != m.Since {
			continue
		}
		o := virtual.Order{Kind: virtual.OrderMoved, Names: c.MachineName(m), Host: node, Version: m.Since}
		if over.Why != "" {
			o.Kind = virtual.OrderStay
		}
		orders = append(orders, o)
	}
	return orders
}

// A host that is to be empty hands over so many machines at once, and tries one again after a while that could not go.
const (
	leavingAtOnce = 2
	leaveAgain    = time.Minute
)

// emptying are the orders by which a drained host has its machines moved.
func emptying(v *config.Virtual, t *virtual.Table, node string, runs map[uint64]publish.MachineReport) (orders []virtual.Order) {
	if _, drained := slices.BinarySearch(t.Drained, node); !drained || v.Driver != config.DriverQEMU {
		return nil
	}
	leaving := 0
	for _, m := range each(t) {
		if m.Host == node && m.Moving {
			leaving++
		}
	}
	for c, m := range each(t) {
		r, runs := runs[m.ID]
		stays := r.Move != nil && r.Move.Why != "" && time.Since(r.Move.Over) < leaveAgain
		if m.Host == node && !m.Stopped && !m.Moving && m.Disk == "" && runs && !stays && !stuck(v, c) && leaving < leavingAtOnce {
			orders = append(orders, virtual.Order{Kind: virtual.OrderMove, Names: c.MachineName(m), Host: node})
			leaving++
		}
	}
	return orders
}

// A host that was gone comes back without machines, and the others have more than before. Where the configuration says
// so, each host then hands machines over that are better elsewhere, one after the other. First all hosts have to stay
// the same for a while: one that comes and goes is to get none. What users move afterwards stays there.

// balance is what a host remembers for that.
type balance struct {
	view  *view.ClusterView // the newest, with its table
	table *virtual.Table
	hosts []virtual.Host // in it

	takers []virtual.Home // those that take machines
	since  time.Time      // that they are these
	over   bool           // the machines are well where they are
}

// balancing is the order by which this host hands over the next machine, if there is one now.
func (s *Hosting) balancing(b *balance, t *virtual.Table, runs map[uint64]publish.MachineReport) []virtual.Order {
	v, in := &s.Config.Virtual, s.Installed()
	if v.Balance == 0 || v.Driver != config.DriverQEMU || in == nil {
		return nil
	}
	if b.view != in.Cluster || b.table != t {
		b.view, b.table = in.Cluster, t
		b.know(hostsIn(v, in.Cluster.Top, t), time.Now())
	}
	if o := b.next(v, s.Config.Node, runs, time.Now()); o != nil {
		return []virtual.Order{*o}
	}
	return nil
}

// know takes the hosts of the newest view.
func (b *balance) know(hosts []virtual.Host, now time.Time) {
	var takers []virtual.Home
	for _, h := range hosts {
		if h.CPUs > 0 {
			takers = append(takers, h.Home)
		}
	}
	if !slices.Equal(takers, b.takers) {
		b.over = b.takers == nil // those that a daemon finds when it starts are no change
		b.takers, b.since = takers, now
	}
	b.hosts = hosts
}

func (b *balance) next(v *config.Virtual, node string, runs map[uint64]publish.MachineReport, now time.Time) *virtual.Order {
	if b.over || now.Sub(b.since) < v.Balance {
		return nil
	}
	busy := map[string]bool{} // hosts that hand over or take a machine
	for _, m := range each(b.table) {
		if m.Moving {
			busy[m.Host], busy[m.Next] = true, true
		}
	}
	b.over = len(busy) == 0
	for c, m := range each(b.table) {
		r := runs[m.ID]
		stays := r.Move != nil && r.Move.Why != "" && now.Sub(r.Move.Over) < v.Balance
		if busy[node] || m.Host != node || stuck(v, c) || r.State != publish.MachineRuns || stays {
			continue
		}
		name := c.MachineName(m)
		if to := b.table.Better(name, b.hosts); to != "" {
			b.over = false
			if !busy[to] {
				return &virtual.Order{Kind: virtual.OrderMove, Names: name, Host: node, To: to}
			}
		}
	}
	return nil
}
