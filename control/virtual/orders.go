package virtual

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"rollcall/view/hostlist"
)

// OrderKind names an order.
type OrderKind string

// The kinds of order, and the fields that each needs. Names are a hostlist of machines, and of clusters for all of
// their machines: mpi[3-5],test.
const (
	OrderCreate OrderKind = "create" // Spec: a cluster that is not there yet
	OrderApply  OrderKind = "apply"  // Spec: as create; one that is there is changed to it
	OrderScale  OrderKind = "scale"  // Names, one cluster; Count: the last by number go, the lowest free numbers come
	OrderStart  OrderKind = "start"  // Names
	OrderStop   OrderKind = "stop"   // Names
	OrderDelete OrderKind = "delete" // Names: a cluster goes when it is named itself; who is not there is gone already
	OrderMove   OrderKind = "move"   // Names, To: go there as they run; without To, those without a host start anew.
	// By a host itself: Names, Host to hand them over to any other; with To, one for the sake of an even spread
	OrderDrain   OrderKind = "drain"   // Names of hosts: they get no machines, and hand over what they have
	OrderUndrain OrderKind = "undrain" // Names of hosts: they get machines again
	OrderRelease OrderKind = "release" // Names, Host, Version: stopped machines that this host runs no more
	OrderFail    OrderKind = "fail"    // Names, Host, Version, Why: machines that this host cannot keep running
	OrderAway    OrderKind = "away"    // Names, Host, Version, Why: this host can run none now, and these go elsewhere
	OrderBack    OrderKind = "back"    // Host: it can again
	OrderMoved   OrderKind = "moved"   // Names, Host, Version: this host stopped these, and Next has all of them
	OrderStay    OrderKind = "stay"    // Names, Host, Version: these can not be moved
	OrderRun     OrderKind = "run"     // Names, Host, Version: this host runs these; no other one keeps their disks

	OrderRestore OrderKind = "restore" // Names, To: stop these VMs; the disk to use from now on is on host To
)

// Order is what a user wants changed or, where Host is given, what a host says of its machines.
type Order struct {
	Kind  OrderKind `json:"kind"`
	Spec  *Spec     `json:"spec,omitempty"`
	Names string    `json:"names,omitempty"`
	Count int       `json:"count,omitempty"`
	Key   string    `json:"key,omitempty"` // a secret for the machines of a new cluster; one that is there keeps its own
	Host  string    `json:"host,omitempty"`
	To    string    `json:"to,omitempty"` // a host

	// Version is that of the table by which Host goes, with OrderFail, OrderMoved and OrderStay the machine's Since
	// there. If a machine was started and stopped since, its word is about an earlier run. With OrderRun it is the
	// incarnation of Host: if that was away since, others may have run the machine.
	Version uint64 `json:"version,omitempty"`
	Why     string `json:"why,omitempty"`

	// New machines get addresses of the Network, which whoever carries the order out knows, and none that is Taken:
	// hosts have these there. Earlier versions take no order with that field.
	Network Network      `json:"-"`
	Taken   []netip.Addr `json:"taken,omitempty"`
}

// About names what the order is about, so that a late copy does not undo a later one: clusters, be they there or not,
// or a host that is away or back. What else a host says of its machines names the table or the stay that it is about.
func (o *Order) About() []string {
	switch {
	case o.Spec != nil:
		return []string{o.Spec.Name}
	case o.Kind == OrderAway || o.Kind == OrderBack:
		return []string{"@" + o.Host} // no cluster is called so
	case o.Kind == OrderDrain || o.Kind == OrderUndrain:
		return []string{"@"}
	case o.Host != "":
		return nil
	}
	names, err := hostlist.Expand(o.Names)
	if err != nil { // Give tells
		return nil
	}
	for i, name := range names {
		names[i] = strings.TrimRight(name, "0123456789")
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Give carries an order out. It gives the table itself where there is nothing to change.
func (t *Table) Give(o *Order) (*Table, error) {
	switch o.Kind {
	case OrderCreate, OrderApply:
		return t.define(o)
	case OrderScale:
		c := t.Cluster(o.Names)
		if c == nil {
			return nil, fmt.Errorf("scale %.80q: there is no virtual cluster of that name", o.Names)
		}
		s := c.Spec
		s.Count = o.Count
		return t.define(&Order{Kind: OrderApply, Spec: &s, Network: o.Network, Taken: o.Taken})
	case OrderStart, OrderStop, OrderDelete, OrderMove, OrderMoved, OrderStay, OrderRelease, OrderFail, OrderRun:
		return t.each(o)
	case OrderRestore:
		if o.To == "" || len(o.To) > HostsMax || !printable(o.To) {
			return nil, fmt.Errorf("%s: invalid host name %.80q", o.Kind, o.To)
		}
		return t.each(o)
	case OrderDrain, OrderUndrain:
		return t.drain(o)
	case OrderAway, OrderBack:
		return t.away(o)
	default:
		return nil, fmt.Errorf("unknown order %.80q about virtual clusters", o.Kind)
	}
}

// define makes a cluster be as its spec says.
func (t *Table) define(o *Order) (*Table, error) {
	if o.Spec == nil {
		return nil, fmt.Errorf("%s a virtual cluster: no spec", o.Kind)
	}
	s, err := o.Spec.clean()
	if err != nil {
		return nil, err
	}
	if len(o.Key) > KeyMax {
		return nil, fmt.Errorf("virtual cluster %s: key of %d bytes, at most %d", s.Name, len(o.Key), KeyMax)
	}
	at, there := t.search(s.Name)
	had := 0
	switch {
	case there && t.Clusters[at].Spec == s:
		return t, nil
	case there && o.Kind == OrderCreate:
		return nil, fmt.Errorf("virtual cluster %s is there already, and is otherwise: apply changes it", s.Name)
	case there:
		had = len(t.Clusters[at].Machines)
	case len(t.Clusters) >= ClustersMax:
		return nil, fmt.Errorf("virtual cluster %s: there are %d, and no more are possible", s.Name, ClustersMax)
	}
	if n := t.machines() - had + s.Count; n > MachinesMax {
		return nil, fmt.Errorf("virtual cluster %s: it would make %d machines in all, at most %d", s.Name, n, MachinesMax)
	}
	n := t.changed()
	if !there {
		n.Clusters = slices.Insert(n.Clusters, at, Cluster{Key: o.Key})
	}
	c := &n.Clusters[at]
	c.Spec = s
	if err := n.scale(c, o); err != nil {
		return nil, fmt.Errorf("virtual cluster %s: %w", s.Name, err)
	}
	n.keepHomes()
	return n, nil
}

// scale gives a cluster as many machines as its spec says.
func (t *Table) scale(c *Cluster, o *Order) error {
	if len(c.Machines) >= c.Count {
		c.Machines = slices.Clone(c.Machines[:c.Count])
		return nil
	}
	old, ids := c.Machines, t.newcomers(&o.Network, o.Taken)
	c.Machines = make([]Machine, 0, c.Count)
	free := c.Count - len(old)
	for number := 1; len(c.Machines) < c.Count; number++ {
		switch {
		case len(old) > 0 && old[0].Number == number:
			c.Machines, old = append(c.Machines, old[0]), old[1:]
		case free > 0:
			id, err := ids.next()
			if err != nil {
				return err
			}
			t.Made = id
			free--
			c.Machines = append(c.Machines, Machine{ID: id, Number: number})
		}
	}
	return nil
}

// choice is what an order names of a cluster.
type choice struct {
	whole    bool // the cluster itself
	machines map[int]bool
}

func (c *choice) has(m *Machine) bool { return c.whole || c.machines[m.Number] }

// choose finds what a list names, by cluster, and who is not there.
func (t *Table) choose(list string) (chosen []choice, unknown []string, err error) {
	names, err := hostlist.Expand(list)
	if err != nil {
		return nil, nil, err
	}
	if len(names) == 0 {
		return nil, nil, errors.New("the list names nobody")
	}
	chosen = make([]choice, len(t.Clusters))
	for _, name := range names {
		if i, found := t.search(name); found {
			chosen[i].whole = true
			continue
		}
		c, m := t.Machine(name)
		if m == nil {
			unknown = append(unknown, name)
			continue
		}
		i, _ := t.search(c.Name)
		if chosen[i].machines == nil {
			chosen[i].machines = make(map[int]bool)
		}
		chosen[i].machines[m.Number] = true
	}
	return chosen, unknown, nil
}

// Known parts a list into the names of those that are there, clusters or machines, and the others.
func (t *Table) Known(list string) (known, unknown string, err error) {
	_, others, err := t.choose(list)
	if err != nil {
		return "", "", err
	}
	names, err := hostlist.Expand(list)
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(others, name) })
	return hostlist.Fold(names), hostlist.Fold(others), err
}

// each carries out an order about machines that it names.
func (t *Table) each(o *Order) (*Table, error) {
	chosen, unknown, err := t.choose(o.Names)
	if err != nil {
		return nil, fmt.Errorf("%s virtual machines: %w", o.Kind, err)
	}
	if len(unknown) > 0 && (o.Kind == OrderStart || o.Kind == OrderStop || o.Kind == OrderMove || o.Kind == OrderRestore) {
		return nil, fmt.Errorf("%s virtual machines: there is no %.200s", o.Kind, hostlist.Fold(unknown))
	}
	if len(o.Why) > WhyMax || !printable(o.Why) {
		return nil, fmt.Errorf("%s virtual machines: the reason has more than %d bytes or one line, or is no UTF-8", o.Kind, WhyMax)
	}
	if home := t.Home(o.Host); o.Kind == OrderRun && (home == nil || home.Incarnation != o.Version) {
		return t, nil
	}
	n := t.changed()
	n.Clusters = n.Clusters[:0]
	changed := false
	for i := range t.Clusters {
		c := t.Clusters[i]
		if o.Kind == OrderDelete && chosen[i].whole {
			changed = true
			continue
		}
		if machines := o.among(&c, &chosen[i], n.Version); machines != nil {
			changed = true
			c.Machines, c.Count = machines, len(machines)
		}
		n.Clusters = append(n.Clusters, c)
	}
	if !changed {
		return t, nil
	}
	n.keepHomes()
	return n, nil
}

// away notes whether a host can run machines. Those that it can not run go elsewhere when it has released them.
func (t *Table) away(o *Order) (*Table, error) {
	if o.Host == "" || len(o.Host) > HostsMax || !printable(o.Host) {
		return nil, fmt.Errorf("%s: bad name %.80q of a host", o.Kind, o.Host)
	}
	n, err := t, error(nil)
	if o.Kind == OrderAway && o.Names != "" {
		if n, err = t.each(o); err != nil {
			return nil, err
		}
	}
	at, is := slices.BinarySearch(n.Away, o.Host)
	if is == (o.Kind == OrderAway) {
		return n, nil
	}
	if n == t {
		n = t.changed()
	}
	n.Away = slices.Clone(n.Away)
	if is {
		n.Away = slices.Delete(n.Away, at, at+1)
	} else {
		n.Away = slices.Insert(n.Away, at, o.Host)
	}
	return n, nil
}

// stop stops the VM at an operator's request, in the table of the given version.
func (m *Machine) stop(version uint64) {
	if !m.Stopped || m.Failed.Hosts > 0 {
		m.Stopped, m.Since, m.Next, m.Moving, m.Failed = true, version, "", false, Failure{}
	}
}

// among carries the order out among the machines of a cluster, in the table of that version; nil where it changes
// nothing.
func (o *Order) among(c *Cluster, chosen *choice, version uint64) []Machine {
	machines := c.Machines
	var now []Machine // a copy, from the first change on
	for i := range machines {
		m := machines[i]
		if !chosen.has(&m) {
			if now != nil {
				now = append(now, m)
			}
			continue
		}
		was, gone := m, false
		switch o.Kind {
		case OrderStart:
			if m.Stopped {
				m.Stopped, m.Since, m.Failed = false, version, Failure{}
			}
		case OrderStop:
			m.stop(version)
		case OrderRestore:
			m.stop(version)
			m.Disk = o.To
			m.settle()
		case OrderFail:
			if !m.Stopped && m.Host == o.Host && m.Since == o.Version {
				m.Stopped, m.Since, m.Next, m.Moving, m.Failed = true, version, "", false, Failure{m.Failed.Hosts + 1, o.Host, o.Why}
			}
		case OrderAway: // it counts as one host that gave up, however many can run none
			if !m.Stopped && m.Host == o.Host && m.Since <= o.Version {
				m.Stopped, m.Since, m.Next, m.Moving, m.Failed = true, version, "", false, Failure{1, o.Host, o.Why}
			}
		case OrderRelease:
			if m.Stopped && m.Host == o.Host && o.Version >= m.Since {
				m.leave(c)
				m.Host = ""
			}
		case OrderMove:
			m.move(o, version)
		case OrderMoved, OrderStay:
			m.endMove(o, version)
		case OrderRun:
			if !m.Stopped && m.Host == o.Host {
				m.Disk = ""
			}
		case OrderDelete:
			gone = true
		}
		if now == nil && (gone || m != was) {
			now = append(make([]Machine, 0, len(machines)), machines[:i]...)
		}
		if now != nil && !gone {
			now = append(now, m)
		}
	}
	return now
}
