package hosting

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"rollcall/control/protocol"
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
	in := s.Installed()
	if in == nil {
		return
	}
	members := sync.OnceValue(func() map[string]bool { return memberNames(in.Cluster.Top) })
	for i := range c.Machines {
		m := &c.Machines[i]
		if m.Host != "" || m.Disk == "" || m.Stopped || m.Anew {
			continue
		}
		if reason, why := s.explainWait(t, c, m, members()); reason != "" {
			described[i].WaitsFor, described[i].Why = reason, why
		}
	}
}

// explainWait returns why a VM waits for its last host, or "" if it only lacks capacity. members holds the nodes in the
// view.
func (s *Hosting) explainWait(t *virtual.Table, c *virtual.Cluster, m *virtual.Machine, members map[string]bool) (publish.WaitReason, string) {
	r, name := t.RecordOf(c, m), c.MachineName(m)
	isPresent, isLocal := members[m.Disk], r.MayHaveLocalDisk(c, s.Config.Virtual.Disks == "")
	waits, remedy, then := "it waits for "+m.Disk, "rollcall vc move "+name+" starts it elsewhere", "starts it"
	if isLocal {
		waits += ", which has its disk"
		remedy, then = "rollcall vc disks abandon "+name+" starts it elsewhere without its data", "starts it without its data"
	} else {
		waits += ", which ran it last"
	}
	wait := max(s.Config.VirtualGracePeriod(), time.Duration(c.Wait)*time.Second)
	switch {
	case isPresent && (isLocal || r.IsTied(c)):
		return publish.WaitUnavailable, fmt.Sprintf("%s but %s; %s", waits, s.whyUnavailable(t, m.Disk), remedy)
	case isPresent:
		return "", ""
	case s.inMaintenance(m.Disk):
		return publish.WaitMaintenance, waits + " and is under network maintenance"
	case r.IsTied(c), isLocal && c.Wait == 0:
		return publish.WaitHost, fmt.Sprintf("%s and is out of the view; if that host will not return, %s", waits, remedy)
	case len(members) == 1:
		return publish.WaitBoot, waits + "; no VM moves while the view has only one node"
	case r.Marks.Has(virtual.MarkBooting):
		return publish.WaitBoot, fmt.Sprintf("%s and has not returned since the outage; after %v, a host with capacity %s",
			waits, max(wait, protocol.ReturnTime(s.Config.FoundWait)), then)
	case wait == 0:
		return "", ""
	}
	return publish.WaitGracePeriod, fmt.Sprintf("%s and is out of the view; after %v, a host with capacity %s", waits, wait, then)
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

// withStandbys returns the table as operators should see it. With a grace period, VMs have no standby host in the
// agreed table, so it fills in the hosts that have the capacity to start them after that period.
func (s *Hosting) withStandbys(t *virtual.Table) *virtual.Table {
	in, cache := s.Installed(), &s.standbys
	if in == nil || s.Config.VirtualGracePeriod() == 0 {
		return t
	}
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if top := in.Cluster.Top; cache.table != t || cache.view != top {
		cache.table, cache.view, cache.result = t, top, t.WithStandbys(hostsIn(&s.Config.Virtual, top, t))
	}
	return cache.result
}
