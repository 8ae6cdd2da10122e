// Package vms models VM hosts for the simulator and the explorer, and checks the guarantees about virtual clusters that
// package control defines:
//
//   - V1: a VM runs on at most one host.
//   - V2: all hosts agree on the placement.
//   - V3: no confirmed command is lost.
//   - V5 and V6: no disk is abandoned too early.
//   - V7: no host resumes an outdated copy of a migrated guest. Only the explorer checks this, with Copy.
//   - V8: a guest on a healthy host outlasts an outage of the cluster. Only the simulator checks this, in guests.go.
//
// A modeled host runs exactly the VMs that its daemon last assigned to it, and stops all others instantly. Its register
// (its acceptor state) fences the VMs that are not tied. Record, in record.go, checks the history of epochs. Checker,
// in checker.go, drives the hosts of a simulation. User, in user.go, submits commands for the explorer.
package vms

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// Checker holds the global state of the simulated VM hosts, which no single host can see. It reports violations to Fail
// and writes trace lines to Trace.
type Checker struct {
	Fail  func(guarantee, format string, args ...any)
	Trace func(host int, format string, args ...any)

	Refused string // Refused is the reason for the most recent command that failed.

	LocalDisks bool // LocalDisks is set if the hosts share no disks. SubmitAny then requests no live migration.
	// ReportsDisks makes the hosts report their local disks, and SubmitAny mark every second cluster as disposable.
	ReportsDisks bool

	Spared []string // Spared names the hosts that no fault will hit, and whose guests must therefore continue.

	// abandoned holds the clusters for whose VMs an operator has asserted that their hosts no longer run them.
	abandoned     map[string]bool
	newestTable   *virtual.Table // newestTable is the table of the epoch newestTableIn.
	newestTableIn Epoch

	hosts     []*Host
	record    Record
	clusterOf map[uint64]string // clusterOf maps the number of each command to the cluster that it is about.
	ids       uint64
	created   int // created counts the clusters that SubmitAny has requested.

	newest        Epoch              // newest is the epoch from which guests was taken.
	guests        map[vmKey]guest    // guests holds the VMs that run on the spared hosts.
	lostGuests    map[vmKey]guest    // lostGuests replaces guests from LoseTable until the next epoch with a table.
	clustersOf    map[vmKey][]string // clustersOf names the clusters in which each VM has appeared.
	mayHaveShrunk map[string]bool    // mayHaveShrunk holds the clusters from which a command may have removed VMs.
}

// Host is the checker's interface to a simulated host.
type Host struct {
	ID   int
	Name string
	// HasDaemon reports whether the host has a running daemon that accepts commands.
	HasDaemon func() bool
	Submit    func(protocol.VirtualCommand) // Submit passes a command to that daemon.
	// Register returns the host's level-0 register and its current time. The register is nil if the host is powered off.
	Register func() (*rules.Register, rules.Time)

	table *virtual.Table
	// transferred maps the ID of each VM that the host has paused for a handover to the Since of that migration.
	transferred map[uint64]uint64
}

// New returns a Checker without hosts.
func New(fail func(guarantee, format string, args ...any), trace func(host int, format string, args ...any)) *Checker {
	return &Checker{
		Fail: fail, Trace: trace, clusterOf: map[uint64]string{}, clustersOf: map[vmKey][]string{}, mayHaveShrunk: map[string]bool{},
		abandoned: map[string]bool{},
	}
}

// Add registers a VM host and returns it.
func (ck *Checker) Add(h *Host) *Host {
	h.transferred = map[uint64]uint64{}
	ck.hosts = append(ck.hosts, h)
	return h
}

// Offers returns the capacity of all registered hosts.
func (ck *Checker) Offers() (hosts []virtual.Host) {
	for _, h := range ck.hosts {
		hosts = append(hosts, Offer(h.Name, 6))
	}
	return hosts
}

// Placed is called when a host's daemon publishes the placement for an epoch with the given level-0 groups. It checks
// V1 to V3, V5, V6 and V8, and submits the reports that the host would send in response.
func (ck *Checker) Placed(h *Host, k Epoch, groups []*view.Group, table *virtual.Table) {
	if guarantee, violation := ck.record.AddPlacement(k, groups, table); guarantee != "" {
		ck.Fail(guarantee, "%s: %s", h.Name, violation)
	}
	ck.Trace(h.ID, "%s", Describe(table))
	ck.followGuests(k, table)
	ck.checkEnded(k, table)
	ck.checkLocalDisks(k, table)
	h.table = table
	ck.CheckOneCopy(h)
	for i := range table.Clusters {
		c := &table.Clusters[i]
		for j := range c.Machines {
			m := &c.Machines[j]
			switch {
			case m.Host != h.Name:
			case m.Stopped:
				ck.SubmitCommand(h, c.Name, virtual.Command{
					Kind: virtual.CommandRelease, Names: c.MachineName(m), Host: h.Name, Version: table.Version,
				})
			case ck.reportsDisk(table, c, m):
				ck.reportDisk(h, table, c, m)
			case ck.created > 0 && m.ID%4 == 0: // In runs with random orders, some VMs fail on every host.
				ck.SubmitCommand(h, c.Name, virtual.Command{Kind: virtual.CommandFail, Names: c.MachineName(m), Host: h.Name, Version: m.Since})
			case m.Moving && ck.created > 0 && m.Since%3 == 0 && h.transferred[m.ID] != m.Since: // Some migrations fail.
				ck.SubmitCommand(h, c.Name, virtual.Command{Kind: virtual.CommandStay, Names: c.MachineName(m), Host: h.Name, Version: m.Since})
			case m.Moving:
				h.transferred[m.ID] = m.Since
				ck.record.addDisk(keyOf(table, c, m), m.Next)
				ck.SubmitCommand(h, c.Name, virtual.Command{Kind: virtual.CommandMoved, Names: c.MachineName(m), Host: h.Name, Version: m.Since})
			// Some VMs are never reported as running, as if their host left before they started.
			case m.Disk != "" && m.ID%3 != 0:
				ck.record.addDisk(keyOf(table, c, m), h.Name)
				ck.SubmitCommand(h, c.Name, virtual.Command{
					Kind: virtual.CommandRun, Names: c.MachineName(m), Host: h.Name, Version: table.Home(h.Name).Incarnation,
				})
			}
		}
	}
}

// Table returns the table that the host received last, or nil.
func (h *Host) Table() *virtual.Table { return h.table }

// PowerOff stops all VMs of a host that has lost power.
func (h *Host) PowerOff() {
	h.table = nil
	clear(h.transferred)
}

// Running returns the IDs of the VMs that the host runs under its lease.
func (h *Host) Running() map[uint64]bool {
	r, now := h.Register()
	run := Running(h.Name, h.table, r, now)
	maps.DeleteFunc(run, func(id uint64, _ bool) bool { return h.transferred[id] != 0 && h.awaitsHandover(id) })
	return run
}

// awaitsHandover reports whether a VM that the host has transferred is still paused, because no table has decided the
// outcome of the migration yet.
func (h *Host) awaitsHandover(id uint64) bool {
	for i := range h.table.Clusters {
		for _, m := range h.table.Clusters[i].Machines {
			if m.ID == id {
				return m.Moving && m.Since == h.transferred[id]
			}
		}
	}
	return false
}

// Running returns the IDs of the VMs whose frames reach the network, for a host with the given latest table and level-0
// register. Either may be nil.
func Running(host string, table *virtual.Table, r *rules.Register, now rules.Time) map[uint64]bool {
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

// reachable is like Running, but includes the tied VMs that the host runs without a lease.
func (h *Host) reachable() map[uint64]bool {
	run := map[uint64]bool{}
	maps.Copy(run, h.Running())
	addTied(run, h.Name, h.table)
	return run
}

// CheckOneCopy checks that no VM of the host also runs on another host (V1).
func (ck *Checker) CheckOneCopy(h *Host) {
	run := h.reachable()
	for _, o := range ck.hosts {
		if o == h || len(run) == 0 {
			continue
		}
		for id := range o.reachable() {
			if run[id] && !ck.mayRunTwice(id, h, o) {
				ck.Fail("V1", "VM %d runs on both %s and %s", id, h.Name, o.Name)
			}
		}
	}
}

// mayRunTwice reports whether two hosts may both have a VM with the given ID on the network. One of them must lack a lease,
// and either an operator has abandoned its disk, or the cluster has lost its table and assigned the ID again.
func (ck *Checker) mayRunTwice(id uint64, a, b *Host) bool {
	c, m := Find(a.table, id)
	d, n := Find(b.table, id)
	areLeased := a.Running()[id] && b.Running()[id]
	return !areLeased && (ck.abandoned[c.Name] || keyOf(a.table, c, m) != keyOf(b.table, d, n))
}

// Describe formats the placement of each VM as name(ID):host[standby].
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

// Fate returns the fate of the named cluster.
func (ck *Checker) Fate(cluster string) Fate { return ck.record.Fate(cluster) }

// SubmitAny submits a random order at a random host.
func (ck *Checker) SubmitAny(r *rand.Rand) {
	h := ck.hosts[r.IntN(len(ck.hosts))]
	name := "vc" + strings.Repeat("x", r.IntN(ck.created+1))
	o := virtual.Command{
		Kind:  []virtual.CommandKind{virtual.CommandStart, virtual.CommandStop, virtual.CommandScale, virtual.CommandDelete}[r.IntN(4)],
		Names: name, Count: r.IntN(5),
	}
	if ck.created == 0 || ck.created < 12 && r.IntN(2) == 0 {
		o = virtual.Command{Kind: virtual.CommandCreate, Spec: &virtual.Spec{
			Name: "vc" + strings.Repeat("x", ck.created), Count: 1 + r.IntN(4),
			Image: "/disk.qcow2", CPUs: 1 + r.IntN(2), Memory: 1 << 30, MaxPerHost: r.IntN(3),
		}}
		if ck.ReportsDisks && ck.created%2 == 1 {
			o.Spec.Wait = 1
		}
		name = o.Spec.Name
		ck.created++
	}
	// Migrate instead. This draws no random number, so that existing seeds keep their runs.
	if ck.ids%5 == 4 && ck.created > 0 && !ck.LocalDisks {
		o = virtual.Command{Kind: virtual.CommandMove, Names: name + "1", To: ck.hosts[int(ck.ids)%len(ck.hosts)].Name}
	}
	ck.SubmitCommand(h, name, o)
}

// Create submits a command at the host that creates a cluster of small VMs.
func (ck *Checker) Create(h *Host, name string, count int, hosts string) {
	ck.SubmitCommand(h, name, virtual.Command{
		Kind: virtual.CommandCreate, Spec: &virtual.Spec{Name: name, Count: count, Image: "/disk.qcow2", CPUs: 1, Memory: 1 << 30, Hosts: hosts},
	})
}

// SubmitCommand submits a command at the host, if its daemon is running.
func (ck *Checker) SubmitCommand(h *Host, cluster string, o virtual.Command) {
	if !h.HasDaemon() {
		return
	}
	ck.ids++
	ck.clusterOf[ck.ids] = cluster
	ck.noteCommand(cluster, &o)
	if fateAfter(o.Kind) != Unclear {
		ck.record.AddCommand(cluster)
	}
	ck.Trace(h.ID, "order %d: %s %s%s", ck.ids, o.Kind, cluster, o.Host)
	h.Submit(protocol.VirtualCommand{ID: ck.ids<<4 | uint64(fateAfter(o.Kind)), Command: &o})
}

// fateAfter returns the fate that an order of kind k gives its cluster, or Unclear if it neither creates nor deletes
// one.
func fateAfter(k virtual.CommandKind) Fate {
	switch k {
	case virtual.CommandCreate:
		return Exists
	case virtual.CommandDelete:
		return Deleted
	}
	return Unclear
}

// CommandCompleted records the outcome of a command.
func (ck *Checker) CommandCompleted(h *Host, o protocol.VirtualOutcome) {
	ck.Trace(h.ID, "order %d: %q", o.ID>>4, o.Why)
	if o.Why != "" {
		ck.Refused = o.Why
	}
	if is := Fate(o.ID & 15); o.Why == "" && is != Unclear {
		ck.record.AddOutcome(ck.clusterOf[o.ID>>4], is)
	}
}

// CheckConfirmed checks that a host of a healthy cluster reflects all confirmed commands (V3).
func (ck *Checker) CheckConfirmed(h *Host) {
	if violation := ck.record.findLostCommand(cmp.Or(h.table, new(virtual.Table))); violation != "" {
		ck.Fail("V3", "%s: %s", h.Name, violation)
	}
}

// Offer returns a host with capacity for the given number of VMs with one CPU each.
func Offer(host string, machines int) virtual.Host {
	return virtual.Host{Home: virtual.Home{Name: host}, CPUs: machines, Memory: 1 << 40}
}
