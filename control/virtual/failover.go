package virtual

import "slices"

// At applies failover to the table for an epoch whose members are the hosts for which in returns true. Each VM whose
// Host is not a member passes to its standby host, Next. In the result, Host is the host that runs the VM in that
// epoch, or empty if there is none. For a stopped VM, Host is empty once no host can still be running it.
//
// The result is valid as long as hosts have only left the view since Place. A host that has rejoined has a different
// Home, so in must not accept its old one.
func (t *Table) At(in func(Home) bool) *Table {
	gone := make(map[string]bool)
	for _, h := range t.Hosts {
		if h.Incarnation != 0 && !in(h) {
			gone[h.Name] = true
		}
	}
	if len(gone) == 0 {
		return t
	}
	n := *t
	n.Clusters = slices.Clone(t.Clusters)
	for i := range n.Clusters {
		c := &n.Clusters[i]
		copied := false // copied is set once c.Machines no longer shares memory with t.
		for j := range c.Machines {
			m := &c.Machines[j]
			if !gone[m.Host] && !gone[m.Next] {
				continue
			}
			if !copied {
				c.Machines, copied = slices.Clone(c.Machines), true
				m = &c.Machines[j]
			}
			if gone[m.Next] {
				m.Next, m.Moving = "", false
			}
			if gone[m.Host] {
				m.recordLastHost(c)
				m.Host, m.Next, m.Moving = m.Next, "", false
				if c.Wait != 0 { // Next was the destination of a migration, not a standby host.
					m.Host = ""
				}
				m.normalizeDisk()
			}
		}
	}
	return &n
}

// recordLastHost sets Disk to the host that the VM is leaving. If Disk is already set, it is kept, because the current
// host never reported the VM as running. Disk is also recorded for a running VM without an image, because hosts use it
// to decide whether a guest that they still have is up to date. A stopped VM without an image leaves no state behind.
func (m *Machine) recordLastHost(c *Cluster) {
	if m.Disk == "" && (c.Image != "" || !m.Stopped) {
		m.Disk = m.Host
	}
}

// normalizeDisk clears Anew after the VM or its disk has been assigned to a host, and clears Disk if both are on the
// same host.
func (m *Machine) normalizeDisk() {
	m.Anew = false
	if m.Disk == m.Host {
		m.Disk = ""
	}
}

// Follows reports whether an epoch with this table may directly follow an epoch with the table before. Both tables must
// be results of At. It returns false if a running VM would change hosts although its host is still a member and has not
// handed it over, because the VM could then run twice.
func (t *Table) Follows(before *Table, in func(Home) bool) bool {
	ran := make(map[uint64]*Machine)
	homes := make(map[string]bool)
	for _, h := range before.Hosts {
		homes[h.Name] = in(h)
	}
	for i := range before.Clusters {
		for j := range before.Clusters[i].Machines {
			if m := &before.Clusters[i].Machines[j]; !m.Stopped && homes[m.Host] {
				ran[m.ID] = m
			}
		}
	}
	for i := range t.Clusters {
		for _, m := range t.Clusters[i].Machines {
			if previous, found := ran[m.ID]; found && previous.Host != m.Host && !m.migratedFrom(previous) {
				return false
			}
		}
	}
	return true
}

// migratedFrom reports whether the VM reached its host by completing the live migration that was in progress in
// previous. After a failover, Disk would name the old host instead.
func (m *Machine) migratedFrom(previous *Machine) bool {
	return previous.Moving && m.Host == previous.Next && m.Disk == ""
}
