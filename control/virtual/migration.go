package virtual

import (
	"cmp"
	"fmt"
	"slices"

	"rollcall/view/hostlist"
)

// In a live migration, the source host copies the VM's state to Next and pauses the VM. Only then is the transfer
// reported with CommandMoved. The table that includes this order assigns the VM to Next. Neither host runs the VM until
// that table is decided, and the source resumes the VM only if a table assigns it to the source again. At most one host
// therefore runs the VM at any time, whichever host fails. Each report identifies its migration by Machine.Since, so a
// delayed report cannot affect a later migration. handover.go has the rules for the two paused copies.

// move applies a CommandMove to the VM. It starts a live migration if an operator has named a destination, or if the
// VM's own host asks for one. In the latter case the destination may be left for Place to choose. If no destination
// is named, a VM without a host is allowed to start on any host, provided that it is known to lose no disk.
func (m *Machine) move(c *Cluster, r *Record, o *Command, version uint64) {
	to := cmp.Or(o.To, m.Next)
	fromOtherHost := o.Host != "" && o.Host != m.Host
	underWay := m.Moving && (m.Next == to || o.To == "")
	switch {
	case !o.startsMigrations():
		if r.IsPortable(c) {
			m.endWait()
		}
	case m.Stopped || fromOtherHost, m.Host == "", to == m.Host || m.Disk != "", underWay:
	case m.Moving && !m.mayRedirect(c):
	default:
		m.Next, m.Moving, m.Since = to, true, version
	}
}

// IsPortable reports whether a VM of c with this record is known to find its data on any host.
func (r *Record) IsPortable(c *Cluster) bool { return c.Image == "" || r.Disk.Shared }

// mayRedirect reports whether a migrating VM can get another destination without losing its guest. A new migration
// number makes both hosts of a handover discard their copies. It also makes a source discard the paused copy of a VM
// without an image (see MayHaveRestarted).
func (m *Machine) mayRedirect(c *Cluster) bool { return !m.InHandover() && c.Image != "" }

// startsMigrations reports whether the command requests live migrations.
func (o *Command) startsMigrations() bool { return o.Kind == CommandMove && o.To+o.Host != "" }

// endMove applies a report on the outcome of the current migration.
func (m *Machine) endMove(o *Command) {
	switch {
	case !m.Moving || m.Host != o.Host || m.Since != o.Version:
	case o.Kind == CommandMoved && o.To == m.Next:
		m.handOver()
	case o.Kind == CommandMoved:
		m.Host, m.Next, m.Moving = m.Next, "", false
	default:
		m.Next, m.Moving = "", false
	}
}

// withValidDestinations returns the table with all migrations canceled whose destination is not in hosts. Give does not
// validate the destination, so a new command may name any host.
func (t *Table) withValidDestinations(hosts map[string]int) *Table {
	return t.withoutMigrations(func(m *Machine) bool { _, found := hosts[m.Next]; return !found })
}

// withoutMigrations returns the table with all migrations canceled that have a destination and are excluded.
func (t *Table) withoutMigrations(excluded func(*Machine) bool) *Table {
	invalid := func(m Machine) bool { return m.Moving && m.Next != "" && excluded(&m) }
	if !slices.ContainsFunc(t.Clusters, func(c Cluster) bool { return slices.ContainsFunc(c.Machines, invalid) }) {
		return t
	}
	n := *t
	n.Clusters = slices.Clone(t.Clusters)
	for i := range n.Clusters {
		c := &n.Clusters[i]
		c.Machines = slices.Clone(c.Machines)
		for j := range c.Machines {
			if m := &c.Machines[j]; invalid(*m) {
				m.Next, m.Moving = "", false
			}
		}
	}
	return &n
}

// Stays returns an error that explains why a VM named by the move command o will not be migrated. t must be the table
// that results from o. It returns nil if all VMs can move, or if o requests no live migration.
func (t *Table) Stays(o *Command, hosts []Host) error {
	if !o.startsMigrations() {
		return nil
	}
	chosen, _, err := t.resolve(o.Names)
	if err != nil {
		return err
	}
	placed := t.Place(hosts)
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			m, placedVM := &c.Machines[j], &placed.Clusters[i].Machines[j]
			busy := m.Moving && o.To != "" && m.Next != o.To
			arrived := m.Host != "" && m.Host == o.To
			satisfied := placedVM.Moving && !busy || arrived
			fromOtherHost := o.Host != "" && m.Host != o.Host
			if !chosen[i].contains(m) || satisfied || fromOtherHost {
				continue
			}
			name := c.MachineName(m)
			switch {
			case busy:
				return fmt.Errorf("%s is already migrating: wait for the end, or run rollcall vc move --cancel %[1]s", name)
			case m.Stopped:
				return fmt.Errorf("%s is stopped, so there is nothing to move", name)
			case m.Host == "" && m.Disk != "":
				return fmt.Errorf("%s is not running, so it cannot be live-migrated: it waits for %s; see rollcall vc show %[1]s", name, m.Disk)
			case m.Host == "":
				return fmt.Errorf("%s has no host yet", name)
			case m.Disk != "":
				return fmt.Errorf("%s is still starting on %s: wait until it is running", name, m.Host)
			case o.To == "":
				return fmt.Errorf("%s stays on %s: no other eligible host has capacity", name, m.Host)
			}
			return fmt.Errorf("%s cannot take %s: it has no capacity left, is not eligible, or is not a VM host in the view", o.To, name)
		}
	}
	return nil
}

// drain applies a CommandDrain or CommandUndrain.
func (t *Table) drain(o *Command) (*Table, error) {
	names, err := hostlist.Expand(o.Names)
	if err == nil && (len(names) == 0 || len(o.Names) > HostsMax) {
		err = fmt.Errorf("the list has %d names in %d bytes, but needs at least one name and at most %d bytes", len(names), len(o.Names), HostsMax)
	}
	if err != nil {
		return nil, fmt.Errorf("%s hosts: %w", o.Kind, err)
	}
	drained := slices.Clone(t.Drained)
	for _, name := range names {
		at, isDrained := slices.BinarySearch(drained, name)
		switch {
		case isDrained && o.Kind == CommandUndrain:
			drained = slices.Delete(drained, at, at+1)
		case !isDrained && o.Kind == CommandDrain:
			drained = slices.Insert(drained, at, name)
		}
	}
	if slices.Equal(drained, t.Drained) {
		return t, nil
	}
	n := t.nextVersion()
	n.Drained = drained
	n = n.withoutMigrations(func(m *Machine) bool { return n.isDrained(m.Next) && !t.isDrained(m.Next) && !m.InHandover() })
	n.pruneHosts()
	return n, nil
}

func (t *Table) isDrained(host string) bool {
	_, drained := slices.BinarySearch(t.Drained, host)
	return drained
}
