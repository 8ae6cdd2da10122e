package vms

import (
	"fmt"
	"slices"
	"sync"

	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/publish"
)

// inMaintenance reports whether a host is under announced network maintenance.
func (s *Hosting) inMaintenance(host string) bool { return s.Maintenance != nil && s.Maintenance(host) }

// waitingFor returns the IDs of the VMs that should run, have no host, and last ran on the given host.
func waitingFor(t *virtual.Table, host string) (ids []uint64) {
	for _, m := range allVMs(t) {
		if m.Host == "" && m.Disk == host && !m.Stopped {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// explainWaits says of each VM that waits for its last host why it waits. The entries of described
// correspond to c.Machines.
func (s *Hosting) explainWaits(t *virtual.Table, c *virtual.Cluster, described []publish.VirtualMachine) {
	in, grace := s.Installed(), s.Config.VirtualGracePeriod()
	if in == nil {
		return
	}
	members := sync.OnceValue(func() map[string]bool { return memberNames(in.Cluster.Top) })
	for i := range c.Machines {
		m, d := &c.Machines[i], &described[i]
		switch r := t.RecordOf(c, m); {
		case m.Host != "" || m.Disk == "" || m.Stopped || m.Anew:
		case !r.Disk.IsLocal() && !hasLocalDisks(&s.Config.Virtual, c):
			if r.Marks.Has(virtual.MarkBooting) && c.Wait == 0 {
				d.Why = fmt.Sprintf("it waits up to %v for %s, which ran it before the outage, and then for a host with capacity",
					control.ReturnTime(s.Config.FoundWait), m.Disk)
			}
		case s.inMaintenance(m.Disk):
			d.WaitsFor = publish.WaitMaintenance
			d.Why = fmt.Sprintf("it waits for %s, which has its disk and is under network maintenance", m.Disk)
		case members()[m.Disk] && r.Disk.IsLocal():
			d.WaitsFor = publish.WaitUnavailable
			d.Why = waitsUntilMoved(m.Disk, "but "+s.whyUnavailable(t, m.Disk), d.Name)
		case members()[m.Disk]:
		case (r.Marks.Has(virtual.MarkQueued) || isHeldAsUnusable(&r)) && c.Wait >= 0:
			d.WaitsFor = publish.WaitStopped
			d.Why = waitsUntilMoved(m.Disk, "and was not running it", d.Name)
		case r.Marks.Has(virtual.MarkBooting) && r.Disk.IsLocal() && c.Wait >= 0:
			d.WaitsFor = publish.WaitBoot
			d.Why = waitsUntilMoved(m.Disk, "and was lost with other nodes", d.Name)
		case c.Wait != 0:
			d.WaitsFor = publish.WaitHost
		case grace > 0:
			d.WaitsFor = publish.WaitGracePeriod
			d.Why = fmt.Sprintf("it waits for %s, which has its disk and is out of the view; after %v a host with capacity starts it from its image",
				m.Disk, grace)
			if r.Disk.IsLocal() {
				d.Why += ", if a majority of the founders is in the view"
			}
		case r.Disk.IsLocal():
			d.Why = fmt.Sprintf("it waits for %s, which has its disk, or for a majority of the founders and a host with capacity", m.Disk)
		}
	}
}

// isHeldAsUnusable reports whether a VM waits without a limit because its host could not start it with its local disk.
func isHeldAsUnusable(r *virtual.Record) bool {
	return r.Disk.IsLocal() && r.Marks.Has(virtual.MarkUnusable)
}

// waitsUntilMoved explains a wait without a limit. state continues the sentence about the host.
func waitsUntilMoved(host, state, vm string) string {
	return fmt.Sprintf("it waits for %s, which has its disk %s; rollcall vc move %s starts it elsewhere without its data", host, state, vm)
}

// whyUnavailable says why a host that is in the view does not run a VM whose disk it has.
func (s *Hosting) whyUnavailable(t *virtual.Table, host string) string {
	switch {
	case !slices.Contains(s.Config.Virtual.Hosts, host):
		return "is no longer a VM host"
	case isDrained(t, host):
		return "is drained"
	case isUnavailable(t, host):
		return "lacks rollcall-vmd or its storage"
	}
	return "is full or not eligible"
}

// standbys caches the result of Hosting.withStandbys, because a placement of all VMs is expensive.
type standbys struct {
	mu     sync.Mutex
	table  *virtual.Table
	view   *view.Group
	result *virtual.Table
}

// withStandbys returns the table as operators should see it. VMs with local disks have no standby host in the agreed
// table, so it fills in the hosts that have the capacity to start them after the grace period.
func (s *Hosting) withStandbys(t *virtual.Table) *virtual.Table {
	in, cache := s.Installed(), &s.standbys
	if in == nil || s.Config.Virtual.Disks != "" {
		return t
	}
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if top := in.Cluster.Top; cache.table != t || cache.view != top {
		cache.table, cache.view, cache.result = t, top, t.WithStandbys(hostsIn(&s.Config.Virtual, top, t))
	}
	return cache.result
}
