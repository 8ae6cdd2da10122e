package placement

import (
	"fmt"

	"rollcall/control/internal/member"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view/hostlist"
)

// describeOutdated returns the start of a sentence that names the daemons below a protocol version, or "" if there are
// none.
func (l *Scheduler) describeOutdated(n *member.State, v rules.Version) string {
	if old := l.proposer.MembersBelow(n, v, rules.DaemonVersion); len(old) > 0 {
		return fmt.Sprintf("rollcalld on %.200s is an older release that ", hostlist.Fold(old))
	}
	if old := l.proposer.MembersBelow(n, v, rules.GroupVersion); n.Children != nil && len(old) > 0 {
		return fmt.Sprintf("a rollcalld in the group of %.200s is an older release that ", hostlist.Fold(old))
	}
	return ""
}

// missingFeature describes why a daemon that reads only plain tables cannot handle a request, or returns "" if it can.
func missingFeature(o *virtual.Order) string {
	switch {
	case o.Kind == virtual.OrderAway: // A plain table cannot record this, so the host would get new VMs.
		return "cannot mark hosts as away"
	case o.Spec != nil && o.Spec.Wait != 0:
		return "cannot make VMs wait for their hosts"
	case o.Kind == virtual.OrderRestore:
		return "cannot restore retained disks"
	case o.Kind == virtual.OrderDrain, o.Kind == virtual.OrderMove && o.To+o.Host != "":
		return "does not support live migration"
	}
	return ""
}

// withRecords returns t with a record for each VM. It returns t itself if a daemon cannot read a table with records, or
// if a table from an older release has no room for them.
func (l *Scheduler) withRecords(n *member.State, t *virtual.Table) *virtual.Table {
	recorded := t.WithRecords(n.Cfg.VirtualNetwork.Addresses)
	if recorded == t || l.describeOutdated(n, rules.VersionDisks) != "" || l.whyTooLarge(n, recorded) != "" {
		return t
	}
	return recorded
}

// compatibleTable converts t to the plain format if a daemon is below rules.VersionDisks, because such a daemon
// cannot read any other. In that format, a VM loses its disk as soon as it is assigned to another host, even if it
// never starts there.
func (l *Scheduler) compatibleTable(n *member.State, t *virtual.Table) *virtual.Table {
	if !t.Plain() && !t.Bound() && l.describeOutdated(n, rules.VersionDisks) != "" {
		return t.AsPlain()
	}
	return t
}
