package virtual

import (
	"cmp"
	"slices"
)

// IsTied reports whether a VM of c with this record starts on another host only at an operator's request. That holds
// for a VM with a local disk unless a positive Spec.Wait marks it as disposable, and for every VM with WaitForever.
func (r *Record) IsTied(c *Cluster) bool {
	keepsLocalDisk := c.Wait == 0 && c.Image != "" && r.Disk.IsLocal()
	return keepsLocalDisk || c.Wait == WaitForever
}

// MayHaveLocalDisk reports whether a VM of c with this record may have data that only its last host can read. A disk is
// recorded only after the guest has started with it. newAreLocal is set if the hosts share no storage for new disks.
func (r *Record) MayHaveLocalDisk(c *Cluster, newAreLocal bool) bool {
	mayBeUnrecorded := r.Disk.Serial == 0 && (newAreLocal || r.PredatesRecords())
	return c.Image != "" && (r.Disk.IsLocal() || mayBeUnrecorded)
}

// Grace keeps VMs with their hosts while those may still return. It is the leader's policy and not part of the table,
// so every daemon that reads the table computes the same placement from it. With the zero value, only tied VMs and
// those with a Spec.Wait are kept.
type Grace struct {
	// Delays reports whether the VM with the given record must do without a standby host (Machine.Next), so that the
	// view which removes its host does not start it elsewhere.
	Delays func(c *Cluster, m *Machine, r *Record) bool
	// Awaits reports whether a VM that has no host and is not tied must keep waiting for the host in Machine.Disk.
	Awaits func(c *Cluster, m *Machine, r *Record) bool
	// HostsMayReturn is set while hosts have time to return after the cluster was away. A VM with MarkBooting then
	// starts on no other host. No VM gets a new standby host, because the first hosts to return would get all those
	// reservations.
	HostsMayReturn bool

	records *Records // PlaceWithGrace sets records to those of its table.
}

// deniesStandby reports whether the VM must have no standby host.
func (g Grace) deniesStandby(c *Cluster, m *Machine) bool {
	r, _ := g.records.find(m.ID)
	isDelayed := g.Delays != nil && g.Delays(c, m, &r)
	return c.Wait != 0 || r.IsTied(c) || isDelayed
}

// pins reports whether a VM without a host may start only on the host that ran it last.
func (g Grace) pins(c *Cluster, m *Machine) bool {
	switch r, _ := g.records.find(m.ID); {
	case m.Disk == "" || m.Anew:
		return false
	case r.IsTied(c), g.HostsMayReturn && r.Marks.Has(MarkBooting):
		return true
	case g.Awaits == nil:
		return c.Wait != 0
	default:
		return g.Awaits(c, m, &r)
	}
}

// DiskHosts returns the hosts that last ran a VM which is not assigned to them now, sorted by name.
func (t *Table) DiskHosts() (hosts []string) {
	for i := range t.Clusters {
		for j := range t.Clusters[i].Machines {
			if disk := t.Clusters[i].Machines[j].Disk; disk != "" {
				hosts = append(hosts, disk)
			}
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// Reunite assigns each VM that lost its host while it should run to that same host, if the host is in back. It returns
// t itself if there is no such VM. The table must be the result of At for the view that back was taken from.
//
// Unlike Place, Reunite ignores what the host offers. The VM would still run there if the network had not failed, even
// if the host is drained or full. A VM with MarkQueued has no such claim, and is left to Place.
func (t *Table) Reunite(back map[string]Home) *Table {
	n, changed := *t, false
	n.Clusters, n.Hosts = slices.Clone(t.Clusters), slices.Clone(t.Hosts)
	for i := range n.Clusters {
		c := &n.Clusters[i]
		c.Machines = slices.Clone(c.Machines)
		for j := range c.Machines {
			m := &c.Machines[j]
			home, isBack := back[m.Disk]
			r, _ := t.Records.find(m.ID)
			if !isBack || m.Host != "" || m.Stopped || r.Marks.Has(MarkQueued) {
				continue
			}
			m.Host, changed = home.Name, true
			m.normalizeDisk()
			at, _ := slices.BinarySearchFunc(n.Hosts, home.Name, func(h Home, name string) int { return cmp.Compare(h.Name, name) })
			n.Hosts[at] = home // Hosts lists every host that has a disk, so the entry exists.
		}
	}
	if !changed {
		return t
	}
	n.pruneHosts()
	return &n
}

// WithStandbys returns a copy of the table for display. In it, each VM has the standby host that it would have without
// a Grace.
func (t *Table) WithStandbys(hosts []Host) *Table {
	placed, n := t.Place(hosts), *t
	n.Clusters = slices.Clone(t.Clusters)
	for i := range n.Clusters {
		c := &n.Clusters[i]
		c.Machines = slices.Clone(c.Machines)
		for j := range c.Machines {
			if m, placedVM := &c.Machines[j], &placed.Clusters[i].Machines[j]; m.Next == "" && m.Host == placedVM.Host {
				m.Next = placedVM.Next
			}
		}
	}
	return &n
}
