package placement

import (
	"cmp"
	"slices"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// A host's silence does not prove that its VMs have ended (V6). A tied VM therefore never leaves its host by itself (see
// virtual.Record.IsTied). Any other VM starts elsewhere once its host has been out of the view for the grace period, or
// for virtual.Spec.Wait if that is longer.
//
// The root measures that time on its own clock, and only while the host could have rejoined. The time starts again if
// another node becomes the root, if the root loses its lease, stalls or is isolated, and when network maintenance ends.
// The table never records that a wait has ended, because the host may return, or the setting may change, before another
// host has capacity.

// While a wait runs, the root checks its lease every absenceCheckEvery. If more than absenceCheckGap passes between two
// checks, the root has stalled or has lost its quorum.
const (
	absenceCheckEvery = 250 * time.Millisecond
	absenceCheckGap   = time.Second
)

// absences tracks the hosts that ran a VM last and are out of the view.
type absences struct {
	hosts       []absence       // hosts is sorted by name.
	limits      []time.Duration // limits holds the result of waitOf for each virtual cluster, in ascending order.
	seq         uint64          // seq is the decided view from which hosts and limits were computed.
	checked     rules.Time      // checked is the time of the last check.
	maintenance uint64          // maintenance is the version of the maintenance list at the last check.
}

// absence is the time for which one host has been out of the view.
type absence struct {
	name  string
	since rules.Time // since is when that time began to count, or 0 if it does not count.
	// lasted is the time that had counted at the last check. It stops growing when it has reached all limits.
	lasted time.Duration
}

// of returns the absence of a host. It has not begun if the host was in the last decided view.
func (a *absences) of(host string) absence {
	if i, found := slices.BinarySearchFunc(a.hosts, host, func(h absence, name string) int { return cmp.Compare(h.name, name) }); found {
		return a.hosts[i]
	}
	return absence{name: host}
}

// waitOf returns how long the VMs of c wait for a host that is out of the view, unless they are tied.
func waitOf(n *member.State, c *virtual.Cluster) time.Duration {
	return max(n.Cfg.VirtualGrace, time.Duration(c.Wait)*time.Second)
}

// TrackAbsences advances the waits for absent hosts, and schedules a new placement when one of them ends.
func (l *Scheduler) TrackAbsences(n *member.State) {
	if len(l.proposer.Roster().Virtual) == 0 {
		return
	}
	a := &l.State.absent
	if version := n.Cfg.Announced.MaintenanceVersion; a.maintenance != version {
		a.maintenance, l.State.placed = version, 0
	}
	if l.proposer.Decided() && a.seq != l.proposer.Proposal().Seq {
		l.findAbsentHosts(n)
	}
	interrupted := !n.Reg.Leased(n.Now) || n.Now.Since(a.checked) > absenceCheckGap
	a.checked = n.Now
	for i := range a.hosts {
		host := &a.hosts[i]
		next, _ := slices.BinarySearch(a.limits, host.lasted+1)
		switch {
		case n.Cfg.Announced.Maintenance[host.name], l.State.isolated:
			*host = absence{name: host.name}
			continue
		case next == len(a.limits):
			continue
		case host.since == 0 || interrupted:
			host.since = n.Now
		}
		host.lasted = n.Now.Since(host.since)
		if host.lasted >= a.limits[next] {
			l.State.placed = 0
		}
		n.WakeAt(n.Now.Add(min(max(0, a.limits[next]-host.lasted), absenceCheckEvery)))
	}
}

// findAbsentHosts updates the set of absent hosts from the newly decided view.
func (l *Scheduler) findAbsentHosts(n *member.State) {
	a := &l.State.absent
	before := *a
	a.hosts, a.limits = nil, nil
	groups, known := l.groupsNow(n)
	if !known {
		return
	}
	a.seq = l.proposer.Proposal().Seq
	t := l.tableNow(n)
	for i := range t.Clusters {
		a.limits = append(a.limits, waitOf(n, &t.Clusters[i]))
	}
	slices.Sort(a.limits)
	wanted := t.DiskHosts()
	present := homesOf(wanted, groups, t)
	for _, name := range wanted {
		if _, in := present[name]; !in {
			a.hosts = append(a.hosts, before.of(name))
		}
	}
}

// awaits implements virtual.Grace.Awaits. isPresent is set if the VM's last host is in the view.
func (l *Scheduler) awaits(n *member.State, c *virtual.Cluster, m *virtual.Machine, r *virtual.Record, isPresent bool) bool {
	isLocal := r.MayHaveLocalDisk(c, n.Cfg.VirtualLocalDisks)
	switch {
	case isPresent: // The host has released the VM. If the VM had a disk there, the host would have reported it.
		return isLocal && (r.Disk.IsLocal() || r.PredatesRecords())
	case isLocal && c.Wait == 0: // The host may not have had time to report the disk.
		return true
	case isLocal && !n.HasFounderMajority(l.proposer.Roster(), l.proposer.Proposal().New):
		return true // A power failure would erase the record of the disk's loss.
	}
	return n.Cfg.Announced.Maintenance[m.Disk] || l.State.absent.of(m.Disk).lasted < waitOf(n, c)
}

// place assigns hosts to the VMs of t for a view with the given groups.
func (l *Scheduler) place(n *member.State, t *virtual.Table, groups []*view.Group) *virtual.Table {
	t = l.placeWithGrace(n, t, groups)
	freed := t.WithoutNeedlessWaits(func(host string) bool {
		return slices.ContainsFunc(n.Cfg.VirtualHosts, func(h virtual.Host) bool { return h.Name == host })
	})
	if freed == t {
		return t
	}
	return l.placeWithGrace(n, freed, groups)
}

// placeWithGrace returns the VMs of a host that has returned to that host, and leaves the VMs that must wait unassigned.
func (l *Scheduler) placeWithGrace(n *member.State, t *virtual.Table, groups []*view.Group) *virtual.Table {
	cfg, in := &n.Cfg, Presence(groups, t)
	now := t.At(in)
	present := homesOf(now.DiskHosts(), groups, t)
	isPresent := func(host string) bool { _, in := present[host]; return in }
	if marked := l.withWaitsMarked(n, t, now, l.noteAway(n, t, groups), isPresent); marked != t {
		t, now = marked, marked.At(in)
	}
	grace := virtual.Grace{
		HostsMayReturn: l.awaitHosts(n, now.HasBootingHosts()),
		Delays: func(c *virtual.Cluster, m *virtual.Machine, r *virtual.Record) bool {
			return cfg.DelaysFailover(m.Host) || cfg.DelaysFailover(m.Disk) || r.MayHaveLocalDisk(c, n.Cfg.VirtualLocalDisks)
		},
		Awaits: func(c *virtual.Cluster, m *virtual.Machine, r *virtual.Record) bool {
			return l.awaits(n, c, m, r, isPresent(m.Disk))
		},
	}
	back := map[string]virtual.Home{}
	for _, h := range cfg.VirtualHosts {
		if isPresent(h.Name) {
			back[h.Name] = present[h.Name]
		}
	}
	if reunited := now.Reunite(back); reunited != now {
		t = reunited
	}
	t = t.PlaceWithGrace(HostsIn(groups, cfg.VirtualHosts, t), grace)
	return l.withWaitsMarked(n, t, t, false, isPresent)
}
