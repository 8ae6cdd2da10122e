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

// A VM with a local disk loses its data if another host starts it (V6). The root therefore gives such a VM no standby
// host, and places it elsewhere only after its host has been out of the view for the grace period.
//
// The root measures that time on its own clock, and only while the host could have rejoined. The grace period starts
// again if another node becomes the root, if the root loses its lease or stalls, and when network maintenance ends.
//
// Once a VM's record shows that it has a local disk, the grace period applies only if the VM was running and its host
// was lost alone. In every other case the VM waits without a limit (see holds and losses.go).

// While a grace period runs, the root checks its lease every absenceCheckEvery. If more than absenceCheckGap passes
// between two checks, the root has stalled or has lost its quorum.
const (
	absenceCheckEvery = 250 * time.Millisecond
	absenceCheckGap   = time.Second
)

// absences tracks the hosts that have the disk of a VM and are out of the view.
type absences struct {
	hosts       []absence  // sorted by name
	seq         uint64     // the decided view that hosts was computed from
	checked     rules.Time // the time of the last check
	maintenance uint64     // the version of the maintenance list at the last check
}

// absence is the state of one host's grace period.
type absence struct {
	name  string
	since rules.Time // when the period started; 0 if it has not
	over  bool
}

// of returns the absence of a host, and false if the host is not absent.
func (a *absences) of(host string) (absence, bool) {
	if i, found := slices.BinarySearchFunc(a.hosts, host, func(h absence, name string) int { return cmp.Compare(h.name, name) }); found {
		return a.hosts[i], true
	}
	return absence{name: host}, false
}

// TrackAbsences advances the grace periods, and schedules a new placement when one of them ends.
func (l *Scheduler) TrackAbsences(n *member.State) {
	if t, _ := n.VMTable(l.proposer.Roster()); t == nil || !mayHaveLocalDisks(n, t) {
		return
	}
	l.State.lost.watchGroups(n)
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
		switch {
		case n.Cfg.Announced.Maintenance[host.name]:
			host.since, host.over = 0, false
			continue
		case host.over:
			continue
		case host.since == 0 || interrupted:
			host.since = n.Now
		}
		if end := host.since.Add(n.Cfg.VirtualGrace); n.Now.Before(end) {
			n.WakeAt(min(end, n.Now.Add(absenceCheckEvery)))
		} else {
			host.over, l.State.placed = true, 0
		}
	}
}

// mayHaveLocalDisks reports whether VMs get local disks, or still have some from before the storage was shared.
func mayHaveLocalDisks(n *member.State, t *virtual.Table) bool {
	return n.Cfg.VirtualLocalDisks || t.HasLocalDisks()
}

// findAbsentHosts updates the set of absent hosts from the newly decided view.
func (l *Scheduler) findAbsentHosts(n *member.State) {
	a := &l.State.absent
	before := *a
	a.hosts = nil
	groups, known := l.groupsNow(n)
	if !known {
		return
	}
	a.seq = l.proposer.Proposal().Seq
	t := l.tableNow(n)
	wanted := t.DiskHosts()
	present := homesOf(wanted, groups, t)
	for _, name := range wanted {
		if _, in := present[name]; !in {
			host, _ := before.of(name)
			a.hosts = append(a.hosts, host)
		}
	}
}

// homesOf looks the named hosts up in the groups of a view. If a name is in two groups because the node has moved,
// the entry that the table knows is returned.
func homesOf(hosts []string, groups []*view.Group, t *virtual.Table) map[string]virtual.Home {
	homes, names := map[string]virtual.Home{}, member.NameSet(hosts)
	for _, g := range groups {
		for i := 0; i < len(g.Members) && len(names) > 0; i++ {
			m := &g.Members[i]
			if !names[m.Name] {
				continue
			}
			home, known := virtual.Home{Name: m.Name, Incarnation: m.Incarnation, Generation: g.Generation}, t.Home(m.Name)
			if _, twice := homes[m.Name]; !twice || known != nil && *known == home {
				homes[m.Name] = home
			}
		}
	}
	return homes
}

// holds reports whether a VM whose record shows a local disk must wait for the disk's host, whatever the grace period.
// Without a majority of the founders, a power failure would erase the record of the disk's loss.
func (l *Scheduler) holds(n *member.State, present bool, loss virtual.Loss, r *virtual.Record) bool {
	isUnlimited := loss.Several || r.Marks.Has(virtual.MarkBooting|virtual.MarkQueued|virtual.MarkUnusable)
	return present || isUnlimited || !n.HasFounderMajority(l.proposer.Roster(), l.proposer.Proposal().New)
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

// placeWithGrace returns the VMs of a host that has returned to that host, and leaves the VMs of a host that is within
// its grace period unassigned.
func (l *Scheduler) placeWithGrace(n *member.State, t *virtual.Table, groups []*view.Group) *virtual.Table {
	cfg := &n.Cfg
	// A table for daemons below VersionDisks cannot record which host has the disk of an unassigned VM.
	if l.describeOutdated(n, rules.VersionDisks) != "" {
		return t.PlaceWithGrace(HostsIn(groups, cfg.VirtualHosts, t), virtual.Grace{Overdue: l.overdueAt(n.Now)})
	}
	next := t.At(Presence(groups, t))
	booting := next.BootingHosts()
	present := homesOf(append(next.DiskHosts(), booting...), groups, t)
	isPresent := func(host string) bool { _, in := present[host]; return in }
	loss := l.trackLosses(n, t, groups)
	grace := virtual.Grace{
		SharedStorage:  !cfg.VirtualLocalDisks,
		Overdue:        l.overdueAt(n.Now),
		HostsMayReturn: l.awaitHosts(n, booting, isPresent),
		Protects:       cfg.ProtectsDisks,
		Holds:          func(host string, r *virtual.Record) bool { return l.holds(n, isPresent(host), loss, r) },
		Awaits: func(host string) bool {
			a, _ := l.State.absent.of(host)
			inGrace := cfg.VirtualGrace > 0 && !isPresent(host) && !a.over
			return cfg.Announced.Maintenance[host] || inGrace
		},
	}
	back, wasAwaited := map[string]virtual.Home{}, member.NameSet(booting)
	for _, h := range cfg.VirtualHosts {
		if home, in := present[h.Name]; in && (cfg.ProtectsDisks(h.Name) || wasAwaited[h.Name]) {
			back[h.Name] = home
		}
	}
	if agreed, _ := n.VMTable(l.proposer.Roster()); len(back) > 0 {
		if reunited := next.ReuniteWithGrace(back, cmp.Or(agreed, new(virtual.Table)).Version, grace); reunited != next {
			t = reunited
		}
	}
	return l.withWaitsMarked(n, t.PlaceWithGrace(HostsIn(groups, cfg.VirtualHosts, t), grace), loss, isPresent)
}

// withWaitsMarked brings the marks of the waits up to date. If the table has no room for the exact marks, more VMs wait
// than need to, until a later placement.
func (l *Scheduler) withWaitsMarked(n *member.State, t *virtual.Table, loss virtual.Loss, isPresent func(host string) bool) *virtual.Table {
	if exact := t.WithWaitsAfter(loss, isPresent); exact == t || l.whyTooLarge(n, exact) == "" {
		return exact
	}
	return t.WithAllBooting()
}
