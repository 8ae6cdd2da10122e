package placement

import (
	"rollcall/control/internal/member"
	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
)

// This file applies the rule for a cluster that was away (see protocol.ReturnTime) to VMs. The root's first table marks
// each VM whose host is missing with virtual.MarkBooting. A marked VM resumes as soon as its own host is back, and
// starts on no other host until that host has had time to return. The marks are in the table, so a new root keeps them.
//
// A root that is a quorum by itself keeps its lease when its own link fails. The cluster therefore also counts as away
// while the root is isolated, which means that its view has no other node, or no host that could run a VM.

// noteAway notes whether the root is isolated in a view with the given groups. It reports whether that is the case, or
// whether the cluster was away after the agreed table was drawn up.
func (l *Scheduler) noteAway(n *member.State, t *virtual.Table, groups []*view.Group) bool {
	v, nodes := &l.State, 0
	for _, g := range groups {
		nodes += len(g.Members)
	}
	wasIsolated := v.isolated
	v.isolated = nodes <= 1 || len(HostsIn(groups, n.Cfg.VirtualHosts, t)) == 0
	if v.isolated || wasIsolated {
		v.isolatedUntil = n.Now
	}
	agreed, _ := n.VMTable(l.proposer.Roster())
	return v.isolated || (agreed != nil && l.wasAwaySince(n, agreed))
}

// wasAwaySince reports whether the cluster was away after t was drawn up.
func (l *Scheduler) wasAwaySince(n *member.State, t *virtual.Table) bool {
	return t.Instance != n.Reg.Instance || rules.Ballot(t.Ballot).Generation() != l.proposer.Ballot().Generation()
}

// withWaitsMarked is virtual.Table.WithWaitsMarked within the size limit of a table. If the exact marks do not fit, more
// VMs wait than need to, until a later placement.
func (l *Scheduler) withWaitsMarked(n *member.State, t, now *virtual.Table, away bool, isPresent func(host string) bool) *virtual.Table {
	if exact := t.WithWaitsMarked(now, away, isPresent); exact == t || l.whyTooLarge(n, exact) == "" {
		return exact
	}
	return t.WithAllBooting()
}

// returnEnd returns when the hosts' time to return ends. That time begins again with each root's election, and at the
// end of the root's isolation.
func (l *Scheduler) returnEnd(n *member.State) rules.Time {
	return max(l.proposer.ElectedAt(), l.State.isolatedUntil).Add(protocol.ReturnTime(n.Cfg.FoundWait))
}

// awaitHosts reports whether hosts are missing and still have time to return. If so, it schedules a new placement for
// the end of that time.
func (l *Scheduler) awaitHosts(n *member.State, areMissing bool) bool {
	l.State.awaitsHosts = areMissing && n.Now.Before(l.returnEnd(n))
	l.trackReturn(n)
	return l.State.awaitsHosts
}

// trackReturn schedules a new placement when the time of the awaited hosts has ended.
func (l *Scheduler) trackReturn(n *member.State) {
	if !l.State.awaitsHosts {
		return
	}
	if end := l.returnEnd(n); n.Now.Before(end) {
		n.WakeAt(end)
		return
	}
	l.State.awaitsHosts = false
	l.State.placed = 0
}
