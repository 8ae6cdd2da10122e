// Package vms has the simulated clusters run virtual machines, and checks what is promised of these (V1 to V3, V5
// and V6 of package control): one copy of a machine, one placement, no confirmed order lost, and no disk. Hosts run
// what their daemons last reported, and stop the rest in that instant. Their registers fence them, as in the kernel.
package vms

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/view"
)

// Record is what hosts showed of who runs what, and confirmed. A copy by Clone goes its own way.
type Record struct {
	shown []epoch // ascending
	fates []fate
	disks []disk
}

// disk is one of a machine that a host may have: as the first that was to run it, or since it said that it runs it.
type disk struct {
	machine uint64
	host    string
}

// Epoch is what a view is known by.
type Epoch struct {
	Instance   uint32
	Generation uint16
	Seq        uint64
}

func (k Epoch) compare(o Epoch) int {
	return cmp.Or(cmp.Compare(k.Instance, o.Instance), cmp.Compare(k.Generation, o.Generation), cmp.Compare(k.Seq, o.Seq))
}

// epoch is who runs what in one.
type epoch struct {
	Epoch
	groups []*view.Group
	table  *virtual.Table
	hash   uint64
}

// Fate is what is known of a cluster by the answers to orders.
type Fate uint8

// The fates.
const (
	Unclear Fate = iota // nobody said what became of an order
	There
	Deleted
	Disputed // a second one was given meanwhile: nobody can say which came first
)

type fate struct {
	cluster string
	is      Fate
}

// Clone copies the record.
func (r *Record) Clone() Record {
	return Record{slices.Clone(r.shown), slices.Clone(r.fates), slices.Clone(r.disks)}
}

// Fate of the cluster of that name.
func (r *Record) Fate(cluster string) Fate {
	for _, f := range r.fates {
		if f.cluster == cluster {
			return f.is
		}
	}
	return Unclear
}

// Ordered takes note that the cluster is to be made or deleted.
func (r *Record) Ordered(cluster string) {
	for i := range r.fates {
		if f := &r.fates[i]; f.cluster == cluster {
			if f.is == Unclear || f.is == Disputed {
				f.is = Disputed
			} else {
				f.is = Unclear
			}
			return
		}
	}
	r.fates = append(r.fates, fate{cluster, Unclear})
}

// Confirmed takes note of what such an order came to.
func (r *Record) Confirmed(cluster string, is Fate) {
	for i := range r.fates {
		if f := &r.fates[i]; f.cluster == cluster && f.is != Disputed {
			f.is = is
		}
	}
}

// Shown takes note of who runs what in an epoch with these groups of level 0, as a host shows it. It gives the
// guarantee that this breaks, and how: the epoch is another one than others have (V2), it moves a machine whose host is
// there (V2), it lacks what was confirmed (V3), or a disk goes though no other host ran the machine (V5).
func (r *Record) Shown(k Epoch, groups []*view.Group, table *virtual.Table) (guarantee, how string) {
	at, known := slices.BinarySearchFunc(r.shown, k, func(e epoch, k Epoch) int { return e.compare(k) })
	if known {
		if e := &r.shown[at]; e.table != table && e.hash != table.Hash() {
			return "V2", fmt.Sprintf("epoch %d has %s, others have %s", k.Seq, Describe(table), Describe(e.table))
		}
		return "", ""
	}
	newest := at == len(r.shown)
	r.shown = slices.Insert(r.shown, at, epoch{k, groups, table, table.Hash()})
	for i := max(at, 1); i <= at+1 && i < len(r.shown); i++ {
		last, next := &r.shown[i-1], &r.shown[i]
		if last.Instance == next.Instance && last.Generation == next.Generation && !next.table.Follows(last.table, in(next.groups)) {
			return "V2", fmt.Sprintf("epoch %d moves a machine whose host is there: %s, before %s", next.Seq, Describe(next.table), Describe(last.table))
		}
	}
	if newest {
		if how := r.lacks(table); how != "" {
			return "V3", fmt.Sprintf("epoch %d: %s", k.Seq, how)
		}
	}
	if how := r.loses(table); how != "" {
		return "V5", fmt.Sprintf("epoch %d: %s", k.Seq, how)
	}
	return "", ""
}

// Runs takes note that a host says that it runs a machine.
func (r *Record) Runs(machine uint64, host string) {
	if d := (disk{machine, host}); !slices.Contains(r.disks, d) {
		r.disks = append(r.disks, d)
	}
}

// loses tells which machine has its disk on a host by a table that never ran it, though another one may have; empty:
// none.
func (r *Record) loses(table *virtual.Table) string {
	for i := range table.Clusters {
		c := &table.Clusters[i]
		for j := 0; j < len(c.Machines) && c.Image != ""; j++ {
			m := &c.Machines[j]
			at := cmp.Or(m.Disk, m.Host)
			if at == "" || slices.Contains(r.disks, disk{m.ID, at}) {
				continue
			}
			if first := slices.IndexFunc(r.disks, func(d disk) bool { return d.machine == m.ID }); first >= 0 {
				return fmt.Sprintf("%s has its disk on %s, which never ran it, and not on %s", c.MachineName(m), at, r.disks[first].host)
			}
			r.Runs(m.ID, at)
		}
	}
	return ""
}

// lacks tells what was confirmed and is not so by a table; empty: all is.
func (r *Record) lacks(table *virtual.Table) string {
	for _, f := range r.fates {
		if (f.is == There || f.is == Deleted) && (table.Cluster(f.cluster) != nil) != (f.is == There) {
			return fmt.Sprintf("virtual cluster %s is there: %v, but the contrary was confirmed", f.cluster, f.is != There)
		}
	}
	return ""
}

func in(groups []*view.Group) func(virtual.Home) bool {
	return func(home virtual.Home) bool {
		for _, g := range groups {
			for i := range g.Members {
				if m := &g.Members[i]; m.Name == home.Name && m.Incarnation == home.Incarnation && g.Generation == home.Generation {
					return true
				}
			}
		}
		return false
	}
}

// Truth is what no single host can know.
type Truth struct {
	Fail func(guarantee, format string, args ...any)
	Tell func(host int, format string, args ...any)

	Refused string // why the last order was that was not carried out

	LocalDisks bool // the hosts do not share disks, so OrderAny asks for no live migration

	hosts  []*Host
	record Record
	given  map[uint64]string // the cluster that an order is about, by its ID
	ids    uint64
	made   int // clusters that were ordered at random
}

// Host is what checkers see of a host.
type Host struct {
	ID    int
	Name  string
	Takes func() bool                              // whether it has a daemon to give orders to
	Give  func(control.VirtualOrder)               // to that daemon
	Holds func() (*control.Register, control.Time) // its register of level 0, and its clock; nil: it is off

	table *virtual.Table
	left  map[uint64]uint64 // machines that it stopped to hand them over, with the order (Since), by ID
}

// New makes a truth about no hosts yet.
func New(fail func(guarantee, format string, args ...any), tell func(host int, format string, args ...any)) *Truth {
	return &Truth{Fail: fail, Tell: tell, given: map[uint64]string{}}
}

// Add has a host run machines.
func (t *Truth) Add(h *Host) *Host {
	h.left = map[uint64]uint64{}
	t.hosts = append(t.hosts, h)
	return h
}

// Offers are what hosts give to virtual machines.
func (t *Truth) Offers() (hosts []virtual.Host) {
	for _, h := range t.hosts {
		hosts = append(hosts, Offer(h.Name, 6))
	}
	return hosts
}

// Placed takes note of which host runs what in an epoch with these groups of level 0, as a node tells its own (V2, V3,
// V5).
func (t *Truth) Placed(h *Host, k Epoch, groups []*view.Group, table *virtual.Table) {
	if guarantee, how := t.record.Shown(k, groups, table); guarantee != "" {
		t.Fail(guarantee, "%s: %s", h.Name, how)
	}
	t.Tell(h.ID, "%s", Describe(table))
	h.table = table
	t.OneCopy(h)
	for i := range table.Clusters {
		c := &table.Clusters[i]
		for j := range c.Machines {
			m := &c.Machines[j]
			switch {
			case m.Host != h.Name:
			case m.Stopped:
				t.Order(h, c.Name, virtual.Order{Kind: virtual.OrderRelease, Names: c.MachineName(m), Host: h.Name, Version: table.Version})
			case t.made > 0 && m.ID%4 == 0: // among random orders, some machines run nowhere
				t.Order(h, c.Name, virtual.Order{Kind: virtual.OrderFail, Names: c.MachineName(m), Host: h.Name, Version: m.Since})
			case m.Moving && t.made > 0 && m.Since%3 == 0 && h.left[m.ID] != m.Since: // some can not be moved
				t.Order(h, c.Name, virtual.Order{Kind: virtual.OrderStay, Names: c.MachineName(m), Host: h.Name, Version: m.Since})
			case m.Moving:
				h.left[m.ID] = m.Since
				t.record.Runs(m.ID, m.Next)
				t.Order(h, c.Name, virtual.Order{Kind: virtual.OrderMoved, Names: c.MachineName(m), Host: h.Name, Version: m.Since})
			case m.Disk != "" && m.ID%3 != 0: // the process of some is not started before the host is gone
				t.record.Runs(m.ID, h.Name)
				t.Order(h, c.Name, virtual.Order{Kind: virtual.OrderRun, Names: c.MachineName(m), Host: h.Name, Version: table.Home(h.Name).Incarnation})
			}
		}
	}
}

// Table is who runs what, as the host was told last; nil: it was not.
func (h *Host) Table() *virtual.Table { return h.table }

// Ends has a host that lost its power run nothing.
func (h *Host) Ends() {
	h.table = nil
	clear(h.left)
}

// Running are the machines of a host whose frames reach the network, by ID.
func (h *Host) Running() map[uint64]bool {
	r, now := h.Holds()
	run := Running(h.Name, h.table, r, now)
	maps.DeleteFunc(run, func(id uint64, _ bool) bool { return h.left[id] != 0 && h.handsOver(id) })
	return run
}

// handsOver reports whether a machine stands still that the host stopped to hand it over, since no table says whose it
// is.
func (h *Host) handsOver(id uint64) bool {
	for i := range h.table.Clusters {
		for _, m := range h.table.Clusters[i].Machines {
			if m.ID == id {
				return m.Moving && m.Since == h.left[id]
			}
		}
	}
	return false
}

// Running are the machines by ID whose frames reach the network, of a host that was told that table last and has that
// register of level 0; nil: it has none.
func Running(host string, table *virtual.Table, r *control.Register, now control.Time) map[uint64]bool {
	if table == nil || r == nil {
		return nil
	}
	home := table.Home(host)
	if home == nil || !r.Valid(now) || r.Incarnation != home.Incarnation || r.Committed.Ballot.Generation() != home.Generation {
		return nil
	}
	run := map[uint64]bool{}
	for i := range table.Clusters {
		for _, m := range table.Clusters[i].Machines {
			if m.Host == host && !m.Stopped {
				run[m.ID] = true
			}
		}
	}
	return run
}

// OneCopy looks whether a machine that the host runs also runs elsewhere (V1).
func (t *Truth) OneCopy(h *Host) {
	run := h.Running()
	for _, o := range t.hosts {
		if o == h || len(run) == 0 {
			continue
		}
		for id := range o.Running() {
			if run[id] {
				t.Fail("V1", "machine %d runs on %s and on %s", id, h.Name, o.Name)
			}
		}
	}
}

// Describe lists who runs what: machine, host, and in brackets the next one.
func Describe(t *virtual.Table) string {
	var s []string
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			m := &c.Machines[j]
			state := ""
			if m.Stopped {
				state = " stopped"
			}
			s = append(s, fmt.Sprintf("%s(%d):%s[%s]%s", c.MachineName(m), m.ID, m.Host, m.Next, state))
		}
	}
	return fmt.Sprintf("{%s}", strings.Join(s, " "))
}

// Fate of the cluster of that name.
func (t *Truth) Fate(cluster string) Fate { return t.record.Fate(cluster) }

// OrderAny gives an order at random, at a host that is drawn first.
func (t *Truth) OrderAny(r *rand.Rand) {
	h := t.hosts[r.IntN(len(t.hosts))]
	name := "vc" + strings.Repeat("x", r.IntN(t.made+1))
	o := virtual.Order{Kind: []virtual.OrderKind{virtual.OrderStart, virtual.OrderStop, virtual.OrderScale, virtual.OrderDelete}[r.IntN(4)], Names: name, Count: r.IntN(5)}
	if t.made == 0 || t.made < 12 && r.IntN(2) == 0 {
		o = virtual.Order{Kind: virtual.OrderCreate, Spec: &virtual.Spec{
			Name: "vc" + strings.Repeat("x", t.made), Count: 1 + r.IntN(4), Image: "/disk.qcow2", CPUs: 1 + r.IntN(2), Memory: 1 << 30, MaxPerHost: r.IntN(3),
		}}
		name = o.Spec.Name
		t.made++
	}
	if t.ids%5 == 4 && t.made > 0 && !t.LocalDisks { // move instead; no draw, so that the runs stay as they are
		o = virtual.Order{Kind: virtual.OrderMove, Names: name + "1", To: t.hosts[int(t.ids)%len(t.hosts)].Name}
	}
	t.Order(h, name, o)
}

// Create has a user order a cluster of small machines at the host.
func (t *Truth) Create(h *Host, name string, count int, hosts string) {
	t.Order(h, name, virtual.Order{Kind: virtual.OrderCreate, Spec: &virtual.Spec{Name: name, Count: count, Image: "/disk.qcow2", CPUs: 1, Memory: 1 << 30, Hosts: hosts}})
}

// Order has a user give an order at the host.
func (t *Truth) Order(h *Host, cluster string, o virtual.Order) {
	if !h.Takes() {
		return
	}
	t.ids++
	t.given[t.ids] = cluster
	if kindOf(o.Kind) != Unclear {
		t.record.Ordered(cluster)
	}
	t.Tell(h.ID, "order %d: %s %s%s", t.ids, o.Kind, cluster, o.Host)
	h.Give(control.VirtualOrder{ID: t.ids<<4 | uint64(kindOf(o.Kind)), Order: &o})
}

// kindOf is what an order makes of the cluster; Unclear: it stays what it is.
func kindOf(k virtual.OrderKind) Fate {
	switch k {
	case virtual.OrderCreate:
		return There
	case virtual.OrderDelete:
		return Deleted
	}
	return Unclear
}

// Ordered takes note of what became of an order.
func (t *Truth) Ordered(h *Host, o control.VirtualOutcome) {
	t.Tell(h.ID, "order %d: %q", o.ID>>4, o.Why)
	if o.Why != "" {
		t.Refused = o.Why
	}
	if is := Fate(o.ID & 15); o.Why == "" && is != Unclear {
		t.record.Confirmed(t.given[o.ID>>4], is)
	}
}

// Kept looks whether a host of a healthy cluster knows of all that was confirmed (V3).
func (t *Truth) Kept(h *Host) {
	if how := t.record.lacks(cmp.Or(h.table, new(virtual.Table))); how != "" {
		t.Fail("V3", "%s: %s", h.Name, how)
	}
}

// User gives orders at one host, one after the other: it has a cluster made, and deleted as soon as it knows that it is
// there. The zero value gives none.
type User struct {
	Orders uint8 // that it may still give
	Count  uint8 // machines of each cluster
	Image  bool  // whether the VMs have disks

	made  uint8  // clusters that it had made
	ids   uint64 // of orders
	waits bool   // for an answer
	there bool   // the last cluster
}

// May reports whether it gives an order now.
func (u *User) May() bool { return u.Orders > 0 && !u.waits }

// Order is the next order, and the cluster that it is about. Hosts differ in their number.
func (u *User) Order(host int) (control.VirtualOrder, string) {
	u.Orders--
	u.ids++
	u.waits = true
	o := &virtual.Order{Kind: virtual.OrderDelete}
	if !u.there {
		u.made++
		o = &virtual.Order{Kind: virtual.OrderCreate, Spec: &virtual.Spec{Name: u.cluster(host), Count: int(u.Count), Kernel: "/vmlinuz", CPUs: 1, Memory: 1 << 30}}
		if u.Image {
			o.Spec.Image = "/disk.qcow2"
		}
	} else {
		o.Names = u.cluster(host)
	}
	return control.VirtualOrder{ID: uint64(host)<<32 | u.ids, Order: o}, u.cluster(host)
}

// cluster is the last one that it had made.
func (u *User) cluster(host int) string {
	return "vc" + string(rune('a'+host)) + strings.Repeat("x", int(u.made))
}

// Hears has it hear what became of its order. It gives the cluster, and what is known of that now.
func (u *User) Hears(host int, o control.VirtualOutcome) (cluster string, is Fate) {
	u.waits = false
	switch {
	case o.Why != "":
		u.there = false // and maybe it is: nobody asks for that cluster again
		return u.cluster(host), Unclear
	case u.there:
		u.there = false
		return u.cluster(host), Deleted
	}
	u.there = true
	return u.cluster(host), There
}

// Forsaken has it give up its order, whose daemon is no more.
func (u *User) Forsaken() {
	if u.waits {
		u.waits, u.there = false, false
	}
}

// Offer is a host with room for so many machines.
func Offer(host string, machines int) virtual.Host {
	return virtual.Host{Home: virtual.Home{Name: host}, CPUs: machines, Memory: 1 << 40}
}
