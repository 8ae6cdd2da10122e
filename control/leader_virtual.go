package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// The leader carries out orders about virtual clusters, and finds hosts for their machines. Either way it draws up the
// next table, which goes the way of a roster with joiners: when enough daemons hold it, the next view is proposed under
// it, be it of the same members. So the view that removes a host waits for nothing: who takes its machines over is in
// the table already. The next table says who would take over then.

// scheduler is the part of a leader that gives virtual machines their hosts.
type scheduler struct {
	proposer
	virtual virtualAffairs
}

// virtualAffairs is what a leader knows of them beyond the table.
type virtualAffairs struct {
	waiting  []waitingOrder
	ordered  map[string]uint64 // seq of the view by which an order last changed a cluster
	before   uint64            // … or at the latest, where that does not tell of a cluster; 0: leadership.took
	version  uint64            // of the table that was drawn up last
	placed   uint64            // seq of the last view whose hosts were looked at
	awaited  uint64            // seq of the last view in which those of the instance before were looked for
	missing  bool              // … and not all found
	hostless map[uint64]Time   // since when machines wait for their hosts, by ID, as far as this leader knows
	absent   absences
}

// tableNow tells who runs what in the newest view.
func (l *scheduler) tableNow(n *member) *virtual.Table {
	t, _ := n.tableOf(l.roster)
	if t == nil {
		return new(virtual.Table)
	}
	groups, known := l.groupsNow(n)
	if !known {
		return t
	}
	return t.At(homesIn(groups, t))
}

// groupsNow are the groups of level 0 in the newest view; false while nobody here knows them.
func (l *scheduler) groupsNow(n *member) ([]*view.Group, bool) {
	if n.branch == nil {
		return l.groupsOf(n, l.view.New, l.roster)
	}
	now := n.branch.next
	if l.decided {
		now = n.branch.base
	}
	if now == nil {
		return nil, false
	}
	return now.Below, true
}

// groupsOf are those that the next view would have with these members.
func (l *scheduler) groupsOf(n *member, members Bitmap, r *Roster) ([]*view.Group, bool) {
	if n.branch != nil {
		return n.branch.below(members), true
	}
	v := n.viewOf(n.reg.Instance, l.ballot.Generation(), l.view.Seq+1, members, r)
	if v == nil { // a member that no roster names: a broken invariant
		return nil, false
	}
	return groupIn(v), true
}

// undrawn reports whether there are orders that the table of the newest view does not have.
func (l *scheduler) undrawn(n *member) bool {
	last, _ := n.tableOf(l.roster)
	return slices.ContainsFunc(l.virtual.waiting, func(w waitingOrder) bool { return last == nil || w.in == 0 || w.in > last.Version })
}

// tableDue reports whether the last table may have to be changed: for an order, or since a view was decided.
func (l *scheduler) tableDue(n *member) bool {
	if len(l.roster.Virtual) == 0 && !l.undrawn(n) {
		return false
	}
	if !l.undrawn(n) && l.virtual.placed == l.view.Seq && l.waitedEnough(n) == "" {
		return false
	}
	_, known := l.groupsNow(n)
	return known && !l.awaitsHosts(n)
}

// awaitsHosts reports whether hosts may still come that had machines in the instance before: when the power is back,
// those that boot first are not to get them all. They have three times as long as founders wait for each other.
func (l *scheduler) awaitsHosts(n *member) bool {
	t, _ := n.tableOf(l.roster)
	until := l.elected.Add(3 * n.cfg.FoundWait)
	if t == nil || t.Instance == n.reg.Instance || !n.now.Before(until) {
		return false
	}
	if v := &l.virtual; v.awaited != l.view.Seq {
		groups, _ := l.groupsNow(n)
		names := map[string]bool{}
		for _, g := range groups {
			for i := range g.Members {
				names[g.Members[i].Name] = true
			}
		}
		v.awaited = l.view.Seq
		v.missing = t.Lacks(names)
	}
	if l.virtual.missing {
		n.wakeAt(until)
	}
	return l.virtual.missing
}

// drawTable draws up the next table for a view of these members; nil: the last one serves. Who comes in gets machines
// that have no host at once: its own, if it was away and nobody could take them over.
func (l *scheduler) drawTable(n *member, r *Roster, members Bitmap) *virtual.Table {
	v := &l.virtual
	last, _ := n.tableOf(l.roster)
	undrawn := l.undrawn(n)
	groups, known := l.groupsOf(n, members, r)
	if last == nil && !undrawn || !known || l.awaitsHosts(n) {
		return nil
	}
	v.placed = l.view.Seq
	enough := l.waitedEnough(n)
	if undrawn || enough != "" { // orders are about where the machines are, and Place also goes by where they were
		last = l.tableNow(n)
	}
	t := last
	kept := l.mostFounders(n, l.view.New)
	var given, later []waitingOrder
	var changed []string // clusters
	for _, w := range v.waiting {
		switch {
		case l.overtaken(&w): // it comes again, if it still has to
		case !kept:
			l.tellOrdered(n, w.from, w.id, tooFewFounders)
		case slices.ContainsFunc(w.about, func(cluster string) bool { return slices.Contains(changed, cluster) }):
			// one of the two may be a late copy, whose order was confirmed before the other was given
			w.in = 0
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
	v.waiting = append(given, later...)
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
	next.Drawn = virtual.Drawn{Instance: n.reg.Instance, Ballot: uint64(l.ballot)}
	v.version = max(v.version, t.Version) + 1
	next.Version = v.version
	for i := range given {
		v.waiting[i].in = next.Version
	}
	return &next
}

// waitedEnough are machines whose hosts are gone for longer than their clusters wait, as a list. A new leader counts
// from when it leads.
func (l *scheduler) waitedEnough(n *member) string {
	v := &l.virtual
	last, _ := n.tableOf(l.roster)
	if last == nil || !last.Waits() {
		return ""
	}
	t, hostless, names := l.tableNow(n), map[uint64]Time{}, []string{}
	for i := range t.Clusters {
		c := &t.Clusters[i]
		for j := range c.Machines {
			m := &c.Machines[j]
			if c.Wait <= 0 || m.Host != "" || m.Disk == "" || m.Stopped || m.Anew {
				continue
			}
			since, known := v.hostless[m.ID]
			if !known {
				since = n.now
			}
			hostless[m.ID] = since
			if due := since.Add(time.Duration(c.Wait) * time.Second); n.now.Before(due) {
				n.wakeAt(due)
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
func (l *scheduler) forAll(n *member, t *virtual.Table) *virtual.Table {
	if !t.Plain() && !t.Bound() && l.earlier(n, HealthDisks, HealthGroupDisks) != "" {
		return t.AsPlain()
	}
	return t
}

// comesBack reports whether a group below was out of the view, and would be in it again by the same generation. Where
// there are virtual clusters it may not: others run the machines of its hosts meanwhile, and what ends the right of a
// host for good is that its group has another generation (virtual.Home). So the group is formed anew. All groups are
// when the top began again: what its last generation decided in the end may be known to nobody.
func (l *scheduler) comesBack(r *Roster, slot uint16, ballot Ballot) bool {
	if len(r.Virtual) == 0 || slot >= FirstSeat || l.inView().Has(slot) || ballot == 0 {
		return false
	}
	entry := r.At(slot)
	return int(ballot.Generation()) < l.firstGeneration() || entry != nil && ballot.Generation() == entry.Below.Generation()
}

// mayFollow reports whether the view of these members may come under a roster right after the decided one: a machine
// may not go from one host to another that both live. It would where a host went since the roster was drawn up.
func (l *scheduler) mayFollow(n *member, members Bitmap, r *Roster) bool {
	joiners := members.Minus(l.view.New)
	for s := joiners.First(); s < FirstSeat && n.branch != nil; s = joiners.Next(s + 1) {
		if l.comesBack(l.roster, s, r.At(s).Below) {
			return false
		}
	}
	now := l.tableNow(n)
	if len(now.Clusters) == 0 {
		return true
	}
	groups, known := l.groupsOf(n, members, r)
	next, _ := n.tableOf(r)
	if !known || next == nil {
		return false
	}
	in := homesIn(groups, now, next)
	return next.At(in).Follows(now, in)
}

// hostsLeaving are members that said goodbye and may have virtual machines. Others start these as soon as the view
// without them is decided, so their leases have to end before. The leader of one of several groups may hear of a table
// later than the host.
func (l *scheduler) hostsLeaving(n *member) (b Bitmap) {
	if n.cfg.Level > 0 {
		return b
	}
	t, _ := n.tableOf(l.roster)
	if n.above.level > 0 {
		t = n.above.table
	}
	b = l.goodbyes.And(l.view.New)
	for s := b.First(); s < Slots; s = b.Next(s + 1) {
		name := n.nameOf(s)
		late := n.above.level > 0 && slices.ContainsFunc(n.cfg.VirtualHosts, func(h virtual.Host) bool { return h.Name == name })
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

// waitingOrder is an order that is not confirmed yet.
type waitingOrder struct {
	*virtual.Order
	from  Peer
	id    uint64
	about []string // as Order.About has it
	epoch uint64   // that from showed when it sent the newest copy
	round uint64   // the newest when it came
	in    uint64   // version of the table that has it; 0: none yet
}

// takeOrder takes an order from a member that shows an epoch, or from this very node.
func (l *scheduler) takeOrder(n *member, from Peer, id, epoch uint64, o *virtual.Order) {
	v := &l.virtual
	if i := slices.IndexFunc(v.waiting, func(w waitingOrder) bool { return w.id == id && w.from.Name == from.Name }); i >= 0 {
		v.waiting[i].epoch = max(v.waiting[i].epoch, epoch)
		return
	}
	within := *o
	within.Network = n.cfg.VirtualNetwork
	o = &within
	w := waitingOrder{Order: o, from: from, id: id, epoch: epoch, round: n.tally.Round, about: o.About()}
	if l.overtaken(&w) {
		return
	}
	if why := l.refusesOrder(n, o); why != "" {
		l.tellOrdered(n, from, id, why)
		return
	}
	v.waiting = append(v.waiting, w)
}

// overtaken reports whether a view has a later order about the same cluster than any that was confirmed to the sender.
func (l *scheduler) overtaken(w *waitingOrder) bool {
	return slices.ContainsFunc(w.about, func(cluster string) bool {
		last, known := l.virtual.ordered[cluster]
		if !known {
			last = max(l.took, l.virtual.before)
		}
		return w.epoch < last
	})
}

// refusesOrder is why an order can not be carried out; empty: it can.
func (l *scheduler) refusesOrder(n *member, o *virtual.Order) string {
	if len(l.virtual.waiting) >= 4*virtualMost {
		return "too many orders about virtual clusters at once; give it again"
	}
	if old := l.earlier(n, HealthVirtual, HealthGroupVirtual); old != "" {
		return old + "knows no virtual clusters: upgrade it first"
	}
	if old := l.earlier(n, HealthDisks, HealthGroupDisks); old != "" && newTo(o) != "" {
		return old + newTo(o) + ": upgrade it first"
	}
	if o.HostIsUnlisted() && slices.ContainsFunc(n.cfg.VirtualHosts, func(h virtual.Host) bool { return h.Name == o.Host }) {
		return n.cfg.Self.Name + " has " + o.Host + " among the hosts of virtual machines: give all nodes the same configuration"
	}
	if !l.mostFounders(n, l.view.New) {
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
	hosts := HostsIn(groups, n.cfg.VirtualHosts, before)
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
	if size := len(next.Place(hosts).Encode()); size > VirtualMax {
		return fmt.Sprintf("the table of virtual clusters would have %d bytes, at most %d: make fewer machines", size, VirtualMax)
	}
	return ""
}

// earlier says whose rollcalld is of an earlier version, by the bits of health that it lacks: its own, or that by which
// a leader vouches for its group. Nobody's, it is empty.
func (l *scheduler) earlier(n *member, own, group uint16) string {
	if old := l.knowNoTable(n, n.tally, own); len(old) > 0 {
		return fmt.Sprintf("%.200s: the rollcalld there is of an earlier version, which ", hostlist.Fold(old))
	}
	if old := l.knowNoTable(n, n.tally, group); n.branch != nil && len(old) > 0 {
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

// knowNoTable names the members whose daemons answered without that bit of health.
func (l *scheduler) knowNoTable(n *member, t *Tally, bit uint16) (old []string) {
	members := l.view.New
	for s := members.First(); s < Slots; s = members.Next(s + 1) {
		if s != n.reg.Slot && t.Heard[s].Answered != 0 && t.Members[s].Health&bit == 0 {
			old = append(old, n.nameOf(s))
		}
	}
	return old
}

const tooFewFounders = "most founders are not in the view: the order could be lost with the power"

// mostFounders reports whether a majority of all founders is in a set of slots.
func (l *scheduler) mostFounders(n *member, slots Bitmap) bool {
	in := 0
	for _, f := range n.cfg.Founders {
		if s := n.voterNamed(l.roster, f); s != nil && slots.Has(s.Slot) {
			in++
		}
	}
	return 2*in > len(n.cfg.Founders)
}

// ordersKept reports whether the holders of the next roster have on disk what orders it has. The next instance begins
// with what a majority of the founders knows.
func (l *admitter) ordersKept(n *member, holders Bitmap) bool {
	ordered := l.adm.table && slices.ContainsFunc(l.virtual.waiting, func(w waitingOrder) bool { return w.in != 0 })
	return !ordered || l.mostFounders(n, holders)
}

// withOrders is that table with all orders that wait.
func (l *scheduler) withOrders(n *member) (*virtual.Table, error) {
	t := l.tableNow(n)
	for _, w := range l.virtual.waiting {
		next, err := t.Give(w.Order)
		if err != nil {
			return nil, err
		}
		t = next
	}
	return t, nil
}

// confirmDrawn tells those whose orders are in the table of the view that was just decided.
func (l *scheduler) confirmDrawn(n *member) {
	t, _ := n.tableOf(l.roster)
	if t == nil {
		return
	}
	v := &l.virtual
	v.waiting = slices.DeleteFunc(v.waiting, func(w waitingOrder) bool {
		if w.in == 0 || w.in > t.Version {
			return false
		}
		v.note(w.about, l.view.Seq)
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
func (l *scheduler) confirmUnchanged(n *member) {
	v := &l.virtual
	v.waiting = slices.DeleteFunc(v.waiting, func(w waitingOrder) bool {
		if !l.followedSince(n, w.round) {
			n.wakeAt(l.nextRoundOver(n))
			return false
		}
		l.tellOrdered(n, w.from, w.id, "")
		return true
	})
}

func (l *scheduler) followedSince(n *member, round uint64) bool {
	members := l.view.New
	following := Of(n.reg.Slot)
	for s := members.First(); s < Slots; s = members.Next(s + 1) {
		if n.tally.Heard[s].Round > round {
			following.Set(s)
		}
	}
	return n.decides(following, members)
}

// tellOrdered tells who gave an order what became of it.
func (l *scheduler) tellOrdered(n *member, to Peer, id uint64, why string) {
	if to.Name == n.cfg.Self.Name && n.branch == nil {
		n.given.answered(id, why, l.view.Seq)
		return
	}
	why = strings.ToValidUTF8(why[:min(len(why), wordsMax)], "")
	n.sendMessage(to.RPC, Message{Kind: MessageOrdered, Instance: n.reg.Instance, Version: id, Epoch: l.view.Seq, Answer: &Answer{Why: why}})
}
