package placement

import (
	"slices"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
)

// This file applies the rule for a cluster that was away (see protocol.ReturnTime) to VMs. The root's first table marks
// each VM that depends on a host with virtual.MarkBooting. A marked VM resumes as soon as its own host is back, and
// starts on no other host until that host has had time to return. The marks are in the table, so a new root keeps them.

// withHostsAwaited returns t with those marks if the cluster was away after the agreed table was drawn up. If the table
// has no room for the exact marks, more VMs wait than need to.
func (l *Scheduler) withHostsAwaited(n *member.State, t *virtual.Table) *virtual.Table {
	agreed, _ := n.VMTable(l.proposer.Roster())
	if agreed == nil || t.Records == nil || !l.wasAwaySince(n, agreed) {
		return t
	}
	if exact := t.WithHostsAwaited(agreed); l.whyTooLarge(n, exact) == "" {
		return exact
	}
	return t.WithAllBooting()
}

// wasAwaySince reports whether the cluster was away after t was drawn up.
func (l *Scheduler) wasAwaySince(n *member.State, t *virtual.Table) bool {
	return t.Instance != n.Reg.Instance || rules.Ballot(t.Ballot).Generation() != l.proposer.Ballot().Generation()
}

// returnEnd returns when the hosts' time to return ends. That time begins again with each root's election.
func (l *Scheduler) returnEnd(n *member.State) rules.Time {
	return l.proposer.ElectedAt().Add(protocol.ReturnTime(n.Cfg.FoundWait))
}

// awaitHosts reports whether one of the given hosts is missing and still has time to return. If so, it schedules a new
// placement for the end of that time.
func (l *Scheduler) awaitHosts(n *member.State, hosts []string, isPresent func(host string) bool) bool {
	isMissing := func(host string) bool { return !isPresent(host) }
	l.State.awaitsHosts = n.Now.Before(l.awaitEnd(n)) && slices.ContainsFunc(hosts, isMissing)
	l.trackReturn(n)
	return l.State.awaitsHosts
}

// trackReturn schedules a new placement when the time of the awaited hosts has ended.
func (l *Scheduler) trackReturn(n *member.State) {
	if !l.State.awaitsHosts {
		return
	}
	if end := l.awaitEnd(n); n.Now.Before(end) {
		n.WakeAt(end)
		return
	}
	l.State.awaitsHosts = false
	l.State.placed = 0
}

// awaitEnd is like returnEnd, but the time also begins again when the first host returns after the loss of all hosts.
func (l *Scheduler) awaitEnd(n *member.State) rules.Time {
	return max(l.returnEnd(n), l.State.lost.returnEnd)
}
