package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// The leader carries out orders about virtual clusters, and finds hosts for their machines. Either way it draws up the
// next table, which goes the way of a roster with joiners: when enough daemons hold it, the next view is proposed under
// it, be it of the same members. So the view that removes a host waits for nothing: who takes its machines over is in
// the table already. The next table says who would take over then.

// Scheduler is the part of the root that applies requests about virtual clusters and assigns VMs to hosts.
type Scheduler struct {
	proposer *consensus.Proposer
	local    *LocalRequests // the requests that were submitted on this host
	// State is what the scheduler knows beyond the table.
	State virtualAffairs
}

// NewScheduler returns a scheduler for the views of p. It answers the requests of its own host directly in local.
func NewScheduler(p *consensus.Proposer, local *LocalRequests) Scheduler {
	return Scheduler{proposer: p, local: local}
}

// virtualAffairs is what a leader knows of them beyond the table.
type virtualAffairs struct {
	Pending  []PendingRequest
	ordered  map[string]uint64     // seq of the view by which an order last changed a cluster
	before   uint64                // … or at the latest, where that does not tell of a cluster; 0: leadership.took
	version  uint64                // of the table that was drawn up last
	placed   uint64                // seq of the last view whose hosts were looked at
	awaited  uint64                // seq of the last view in which those of the instance before were looked for
	missing  bool                  // … and not all found
	hostless map[uint64]rules.Time // since when machines wait for their hosts, by ID, as far as this leader knows
	absent   absences
}

// tableNow tells who runs what in the newest view.
func (l *Scheduler) tableNow(n *member.State) *virtual.Table {
	t, _ := n.VMTable(l.proposer.Roster)
	if t == nil {
		return new(virtual.Table)
	}
	groups, known := l.groupsNow(n)
	if !known {
		return t
	}
	return t.At(Presence(groups, t))
}

// groupsNow are the groups of level 0 in the newest view; false while nobody here knows them.
func (l *Scheduler) groupsNow(n *member.State) ([]*view.Group, bool) {
	if n.Children == nil {
		return l.groupsOf(n, l.proposer.View.New, l.proposer.Roster)
	}
	now := n.Children.Proposed
	if l.proposer.Decided {
		now = n.Children.Decided
	}
	if now == nil {
		return nil, false
	}
	return now.Below, true
}

// groupsOf are those that the next view would have with these members.
func (l *Scheduler) groupsOf(n *member.State, members rules.Bitmap, r *rules.Roster) ([]*view.Group, bool) {
	if n.Children != nil {
		return n.Children.Groups(members), true
	}
	v := n.BuildView(n.Reg.Instance, l.proposer.Ballot.Generation(), l.proposer.View.Seq+1, members, r)
	if v == nil { // a member that no roster names: a broken invariant
		return nil, false
	}
	return GroupsOf(v), true
}

// undrawn reports whether there are orders that the table of the newest view does not have.
func (l *Scheduler) undrawn(n *member.State) bool {
	last, _ := n.VMTable(l.proposer.Roster)
	return slices.ContainsFunc(l.State.Pending, func(w PendingRequest) bool { return last == nil || w.InVersion == 0 || w.InVersion > last.Version })
}

// TableDue reports whether the table may need to change, because of a request or a newly decided view.
func (l *Scheduler) TableDue(n *member.State) bool {
	if len(l.proposer.Roster.Virtual) == 0 && !l.undrawn(n) {
		return false
	}
	if !l.undrawn(n) && l.State.placed == l.proposer.View.Seq && l.waitedEnough(n) == "" {
		return false
	}
	_, known := l.groupsNow(n)
	return known && !l.awaitsHosts(n)
}

// awaitsHosts reports whether hosts may still come that had machines in the instance before: when the power is back,
// those that boot first are not to get them all. They have three times as long as founders wait for each other.
func (l *Scheduler) awaitsHosts(n *member.State) bool {
	t, _ := n.VMTable(l.proposer.Roster)
	until := l.proposer.ElectedAt.Add(3 * n.Cfg.FoundWait)
	if t == nil || t.Instance == n.Reg.Instance || !n.Now.Before(until) {
		return false
	}
	if v := &l.State; v.awaited != l.proposer.View.Seq {
		groups, _ := l.groupsNow(n)
		names := map[string]bool{}
		for _, g := range groups {
			for i := range g.Members {
				names[g.Members[i].Name] = true
			}
		}
		v.awaited = l.proposer.View.Seq
		v.missing = t.Lacks(names)
	}
	if l.State.missing {
		n.WakeAt(until)
	}
	return l.State.missing
}

// drawTable draws up the next table for a view of these members; nil: the last one serves. Who comes in gets machines
// that have no host at once: its own, if it was away and nobody could take them over.
func (l *Scheduler) drawTable(n *member.State, r *rules.Roster, members rules.Bitmap) *virtual.Table {
	v := &l.State
	last, _ := n.VMTable(l.proposer.Roster)
	undrawn := l.undrawn(n)
	groups, known := l.groupsOf(n, members, r)
	if last == nil && !undrawn || !known || l.awaitsHosts(n) {
		return nil
	}
	v.placed = l.proposer.View.Seq
	enough := l.waitedEnough(n)
	if undrawn || enough != "" { // orders are about where the machines are, and Place also goes by where they were
		last = l.tableNow(n)
	}
	t := last
	kept := l.mostFounders(n, l.proposer.View.New)
	var given, later []PendingRequest
	var changed []string // clusters
	for _, w := range v.Pending {
		switch {
		case l.overtaken(&w): // it comes again, if it still has to
		case !kept:
			l.tellOrdered(n, w.from, w.id, tooFewFounders)
		case slices.ContainsFunc(w.about, func(cluster string) bool { return slices.Contains(changed, cluster) }):
			// one of the two may be a late copy, whose order was confirmed before the other was given
			w.InVersion = 0
			later = append(later, w)
		default:
			next, err := t.Give(w.Order)
			if err != nil { // an earlier leader's table had what it refers to
				l.tellOrdered(n, w.from, w.id, err.Error())
				continue
			}
			if next != t {
				changed = append(changed, w.about...)
			}
			t = next
			given = append(given, w)
		}
	}
	v.Pending = append(given, later...)
	if enough != "" {
		if next, err := t.Give(&virtual.Order{Kind: virtual.OrderMove, Names: enough}); err == nil { // else they were deleted
			t = next
		}
	}
	if t = l.forAll(n, l.place(n, t, groups)); t == last {
		l.confirmUnchanged(n)
		return nil
	}
	next := *t
	next.Drawn = virtual.Drawn{Instance: n.Reg.Instance, Ballot: uint64(l.proposer.Ballot)}
	v.version = max(v.version, t.Version) + 1
	next.Version = v.version
	for i := range given {
		v.Pending[i].InVersion = next.Version
	}
	return &next
}

// waitedEnough are machines whose hosts are gone for longer than their clusters wait, as a list. A new leader counts
// from when it leads.
func (l *Scheduler) waitedEnough(n *member.State) string {
	v := &l.State
	last, _ := n.VMTable(l.proposer.Roster)
	if last == nil || !last.Waits() {
		return ""
	}
	t, hostless, names := l.tableNow(n), map[uint64]rules.Time{}, []string{}
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			m := &c.Machines[j]
			if c.Wait <= 0 || m.Host != "" || m.Disk == "" || m.Stopped || m.Anew {
				continue
			}
			since, known := v.hostless[m.ID]
			if !known {
				since = n.Now
			}
			hostless[m.ID] = since
			if due := since.Add(time.Duration(c.Wait) * time.Second); n.Now.Before(due) {
				n.WakeAt(due)
			} else if !l.inGrace(n, m.Disk) {
				names = append(names, c.MachineName(m))
			}
		}
	}
	v.hostless = hostless
	return strings.Join(names, ",")
}

// forAll is a table as all daemons can read it, as far as is known. Where one is of an earlier version, a disk is lost
// when its machine moves, whether that is started elsewhere or not.
func (l *Scheduler) forAll(n *member.State, t *virtual.Table) *virtual.Table {
	if !t.Plain() && !t.Bound() && l.earlier(n, rules.HealthDisks, rules.HealthGroupDisks) != "" {
		return t.AsPlain()
	}
	return t
}

// MayFollow reports whether a view of the given members under r may directly follow the decided view. It may not if
// a VM would move between two live hosts, which can happen if a host was removed after r was drawn up.
func (l *Scheduler) MayFollow(n *member.State, members rules.Bitmap, r *rules.Roster) bool {
	joiners := members.Minus(l.proposer.View.New)
	for s := joiners.First(); s < rules.FirstSeat && n.Children != nil; s = joiners.Next(s + 1) {
		if l.proposer.MustReform(l.proposer.Roster, s, r.At(s).Below) {
			return false
		}
	}
	now := l.tableNow(n)
	if len(now.Clusters) == 0 {
		return true
	}
	groups, known := l.groupsOf(n, members, r)
	next, _ := n.VMTable(r)
	if !known || next == nil {
		return false
	}
	in := Presence(groups, now, next)
	return next.At(in).Follows(now, in)
}

// LeavingHosts returns those of the leaving members that may run VMs. Other hosts start these VMs as soon as the
// removal is decided, so the leases must end first. In a cluster of several groups every configured VM host counts,
// because the group's leader may learn of a table later than the host does.
func (l *Scheduler) LeavingHosts(n *member.State, leaving rules.Bitmap) (b rules.Bitmap) {
	if n.Cfg.Level > 0 {
		return b
	}
	t, _ := n.VMTable(l.proposer.Roster)
	if n.Cluster.Top > 0 {
		t = n.Cluster.Table
	}
	b = leaving.And(l.proposer.View.New)
	for s := b.First(); s < rules.Slots; s = b.Next(s + 1) {
		name := n.NameOf(s)
		late := n.Cluster.Top > 0 && slices.ContainsFunc(n.Cfg.VirtualHosts, func(h virtual.Host) bool { return h.Name == name })
		if !late && (t == nil || t.Home(name) == nil) {
			b.Clear(s)
		}
	}
	return b
}

// An order about virtual clusters is confirmed when a view is decided under a table that it is in. By then a quorum
// holds that table, and a majority of all founders has it on disk.
//
// Who gave an order sends it again until that is confirmed. A copy that the network held back could undo what others
// ordered since. So each says which epoch its sender showed, and counts for nothing once a later one has another order
// about the same virtual cluster.

// PendingRequest is a request that the root has not confirmed yet.
type PendingRequest struct {
	*virtual.Order
	from  rules.Peer
	id    uint64
	about []string // as Order.About has it
	epoch uint64   // that from showed when it sent the newest copy
	round uint64   // the newest when it came
	// InVersion is the version of the table that contains the request, or 0 if none does yet.
	InVersion uint64
}

// Submit accepts a request from a node, which may be this one. The epoch is the one that the sender had installed.
func (l *Scheduler) Submit(n *member.State, from rules.Peer, id, epoch uint64, o *virtual.Order) {
	v := &l.State
	if i := slices.IndexFunc(v.Pending, func(w PendingRequest) bool { return w.id == id && w.from.Name == from.Name }); i >= 0 {
		v.Pending[i].epoch = max(v.Pending[i].epoch, epoch)
		return
	}
	within := *o
	within.Network = n.Cfg.VirtualNetwork
	o = &within
	w := PendingRequest{Order: o, from: from, id: id, epoch: epoch, round: n.Tally.Round, about: o.About()}
	if l.overtaken(&w) {
		return
	}
	if why := l.refusesOrder(n, o); why != "" {
		l.tellOrdered(n, from, id, why)
		return
	}
	v.Pending = append(v.Pending, w)
}

// overtaken reports whether a view has a later order about the same cluster than any that was confirmed to the sender.
func (l *Scheduler) overtaken(w *PendingRequest) bool {
	return slices.ContainsFunc(w.about, func(cluster string) bool {
		last, known := l.State.ordered[cluster]
		if !known {
			last = max(l.proposer.StartSeq, l.State.before)
		}
		return w.epoch < last
	})
}

// refusesOrder is why an order can not be carried out; empty: it can.
func (l *Scheduler) refusesOrder(n *member.State, o *virtual.Order) string {
	if len(l.State.Pending) >= 4*MaxLocalRequests {
		return "too many orders about virtual clusters at once; give it again"
	}
	if old := l.earlier(n, rules.HealthVirtual, rules.HealthGroupVirtual); old != "" {
		return old + "knows no virtual clusters: upgrade it first"
	}
	if old := l.earlier(n, rules.HealthDisks, rules.HealthGroupDisks); old != "" && newTo(o) != "" {
		return old + newTo(o) + ": upgrade it first"
	}
	if o.HostIsUnlisted() && slices.ContainsFunc(n.Cfg.VirtualHosts, func(h virtual.Host) bool { return h.Name == o.Host }) {
		return n.Cfg.Self.Name + " has " + o.Host + " among the hosts of virtual machines: give all nodes the same configuration"
	}
	if !l.mostFounders(n, l.proposer.View.New) {
		return tooFewFounders
	}
	before, err := l.withOrders(n)
	if err != nil {
		return err.Error()
	}
	next, err := before.Give(o)
	if err != nil {
		return err.Error()
	}
	groups, _ := l.groupsNow(n)
	hosts := HostsIn(groups, n.Cfg.VirtualHosts, before)
	if o.Spec != nil && o.Spec.Count > 0 {
		if err := o.Spec.Fits(hosts); err != nil {
			return err.Error()
		}
	}
	if err := cmp.Or(before.Unneeded(o, hosts), next.Stays(o, hosts)); err != nil {
		return err.Error()
	}
	if next == before {
		return ""
	}
	if o.Host == "" { // a host says how things are
		if err := next.Crowds(before, hosts); err != nil {
			return err.Error()
		}
	}
	if size := len(next.Place(hosts).Encode()); size > rules.VirtualMax {
		return fmt.Sprintf("the table of virtual clusters would have %d bytes, at most %d: make fewer machines", size, rules.VirtualMax)
	}
	return ""
}

// earlier says whose rollcalld is of an earlier version, by the bits of health that it lacks: its own, or that by which
// a leader vouches for its group. Nobody's, it is empty.
func (l *Scheduler) earlier(n *member.State, own, group uint16) string {
	if old := l.proposer.MembersLacking(n, n.Tally, own); len(old) > 0 {
		return fmt.Sprintf("%.200s: the rollcalld there is of an earlier version, which ", hostlist.Fold(old))
	}
	if old := l.proposer.MembersLacking(n, n.Tally, group); n.Children != nil && len(old) > 0 {
		return fmt.Sprintf("a rollcalld in the group of %.200s is of an earlier version, which ", hostlist.Fold(old))
	}
	return ""
}

// newTo is what an order needs that a daemon does not do which reads plain tables alone; empty: nothing.
func newTo(o *virtual.Order) string {
	switch {
	case o.Kind == virtual.OrderAway: // nobody would remember, and give the host others
		return "does not know of hosts that are away"
	case o.Spec != nil && o.Spec.Wait != 0:
		return "waits for no host"
	case o.Kind == virtual.OrderRestore:
		return "cannot restore retained disks"
	case o.Kind == virtual.OrderDrain, o.Kind == virtual.OrderMove && o.To+o.Host != "":
		return "moves no machines that run"
	}
	return ""
}

const tooFewFounders = "most founders are not in the view: the order could be lost with the power"

// mostFounders reports whether a majority of all founders is in a set of slots.
func (l *Scheduler) mostFounders(n *member.State, slots rules.Bitmap) bool {
	in := 0
	for _, f := range n.Cfg.Founders {
		if s := n.Cfg.VoterNamed(l.proposer.Roster, f); s != nil && slots.Has(s.Slot) {
			in++
		}
	}
	return 2*in > len(n.Cfg.Founders)
}

// withOrders is that table with all orders that wait.
func (l *Scheduler) withOrders(n *member.State) (*virtual.Table, error) {
	t := l.tableNow(n)
	for _, w := range l.State.Pending {
		next, err := t.Give(w.Order)
		if err != nil {
			return nil, err
		}
		t = next
	}
	return t, nil
}

// ConfirmDecided confirms the requests in the table of the view that has just been decided.
func (l *Scheduler) ConfirmDecided(n *member.State) {
	t, _ := n.VMTable(l.proposer.Roster)
	if t == nil {
		return
	}
	v := &l.State
	v.Pending = slices.DeleteFunc(v.Pending, func(w PendingRequest) bool {
		if w.InVersion == 0 || w.InVersion > t.Version {
			return false
		}
		v.note(w.about, l.proposer.View.Seq)
		l.tellOrdered(n, w.from, w.id, "")
		return true
	})
}

// note takes note of clusters that an order changed. Of more than there can be it forgets which.
func (v *virtualAffairs) note(clusters []string, seq uint64) {
	if len(v.ordered)+len(clusters) > virtual.ClustersMax {
		v.ordered, v.before = nil, seq
	}
	if v.ordered == nil {
		v.ordered = map[string]uint64{}
	}
	for _, c := range clusters {
		v.ordered[c] = seq
	}
}

// confirmUnchanged tells those who ordered what is so already. A node that stood still may not know yet that another
// leads and changed it: so a quorum has to follow it in a later round.
func (l *Scheduler) confirmUnchanged(n *member.State) {
	v := &l.State
	v.Pending = slices.DeleteFunc(v.Pending, func(w PendingRequest) bool {
		if !l.followedSince(n, w.round) {
			n.WakeAt(l.proposer.NextRoundEnd(n))
			return false
		}
		l.tellOrdered(n, w.from, w.id, "")
		return true
	})
}

func (l *Scheduler) followedSince(n *member.State, round uint64) bool {
	members := l.proposer.View.New
	following := rules.Of(n.Reg.Slot)
	for s := members.First(); s < rules.Slots; s = members.Next(s + 1) {
		if n.Tally.Heard[s].Round > round {
			following.Set(s)
		}
	}
	return n.IsQuorum(following, members)
}

// tellOrdered tells who gave an order what became of it.
func (l *Scheduler) tellOrdered(n *member.State, to rules.Peer, id uint64, why string) {
	if to.Name == n.Cfg.Self.Name && n.Children == nil {
		l.local.Answer(id, why, l.proposer.View.Seq)
		return
	}
	why = strings.ToValidUTF8(why[:min(len(why), protocol.MaxReasonLength)], "")
	n.SendMessage(to.RPC, protocol.Message{
		Kind: protocol.MessageOrdered, Instance: n.Reg.Instance, Version: id, Epoch: l.proposer.View.Seq,
		Answer: &protocol.Answer{Why: why},
	})
}

// NextTable returns the encoded table for a view of the given members, or nil if the current table still serves. The
// table is urgent if it assigns hosts to VMs that have none.
func (l *Scheduler) NextTable(n *member.State, r *rules.Roster, members rules.Bitmap) (table []byte, urgent bool) {
	t := l.drawTable(n, r, members)
	if t == nil {
		return nil, false
	}
	return t.Encode(), t.Waiting() < l.tableNow(n).Waiting()
}

// DiscardTable notes that the next roster was abandoned, so that the table must be drawn up again.
func (l *Scheduler) DiscardTable() { l.State.placed = 0 }

// RequestsDurable reports whether the requests in the next table survive a power failure once holders have stored it.
// The next instance of the cluster starts from the newest table that a majority of the founders knows.
func (l *Scheduler) RequestsDurable(n *member.State, holders rules.Bitmap) bool {
	ordered := slices.ContainsFunc(l.State.Pending, func(w PendingRequest) bool { return w.InVersion != 0 })
	return !ordered || l.mostFounders(n, holders)
}
