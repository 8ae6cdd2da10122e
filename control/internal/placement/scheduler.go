package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"rollcall/control/internal/member"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
	"rollcall/control/virtual"
	"rollcall/view"
	"rollcall/view/hostlist"
)

// The root builds a new VM table when it applies a request and when VMs need hosts. The table takes the same path as a
// roster with joining nodes: once enough daemons hold it, the root proposes a view under it, even if the members are
// unchanged.
//
// A view that removes a host never waits for a new table, because the current table already names each VM's standby
// host. The next table then assigns new standby hosts.

// Scheduler is the part of the root that applies requests about virtual clusters and assigns VMs to hosts.
type Scheduler struct {
	proposer Proposer
	local    *LocalRequests // the requests that were submitted on this host
	// State is what the scheduler knows beyond the table.
	State schedulerState
}

// Proposer is what the scheduler may see of the leader that it works for.
type Proposer interface {
	Ballot() rules.Ballot
	ElectedAt() rules.Time
	StartSeq() uint64
	Proposal() *rules.Proposal
	Decided() bool
	Roster() *rules.Roster
	MustReform(r *rules.Roster, slot uint16, ballot rules.Ballot) bool
	MembersBelow(n *member.State, v rules.Version, read func(health uint16) rules.Version) []string
	NextRoundEnd(n *member.State) rules.Time
}

// NewScheduler returns a scheduler for the views of p. It answers the requests of its own host directly in local.
func NewScheduler(p Proposer, local *LocalRequests) Scheduler {
	return Scheduler{proposer: p, local: local}
}

// schedulerState is the root's local state about virtual clusters. It is not replicated, so a new root starts without
// it.
type schedulerState struct {
	Pending []PendingRequest
	// confirmed lists the requests that this root has confirmed most recently, oldest first.
	confirmed []requestKey
	// changedIn holds, by virtual cluster, the sequence number of the last view in which a request changed that
	// cluster.
	changedIn map[string]uint64
	// forgottenUpTo is an upper bound on the last change of clusters that are missing from changedIn. If it is 0, the
	// bound is the view with which this term began.
	forgottenUpTo uint64
	version       uint64 // version is the version of the last table that this root built.
	durable       uint64 // durable is the version of the last table with which it confirmed a request.
	// placed is the sequence number of the last view for whose hosts the placement was computed. Zero forces a new
	// placement.
	placed uint64
	// searchedSeq is the sequence number of the last view that was searched for the hosts of the previous instance.
	searchedSeq  uint64
	hostsMissing bool // hostsMissing is set if that view lacks some of those hosts.
	// hostlessSince holds, by VM ID, when this root first saw the VM wait for its host.
	hostlessSince map[uint64]rules.Time
	absent        absences
}

// tableNow returns the placement in the newest view.
func (l *Scheduler) tableNow(n *member.State) *virtual.Table {
	t, _ := n.VMTable(l.proposer.Roster())
	if t == nil {
		return new(virtual.Table)
	}
	groups, known := l.groupsNow(n)
	if !known {
		return t
	}
	return t.At(Presence(groups, t))
}

// groupsNow returns the level 0 groups of the newest view, or false if this node does not know them yet.
func (l *Scheduler) groupsNow(n *member.State) ([]*view.Group, bool) {
	if n.Children == nil {
		return l.groupsOf(n, l.proposer.Proposal().New, l.proposer.Roster())
	}
	now := n.Children.Proposed
	if l.proposer.Decided() {
		now = n.Children.Decided
	}
	if now == nil {
		return nil, false
	}
	return now.Below, true
}

// groupsOf returns the level 0 groups that the next view would contain if it had the given members.
func (l *Scheduler) groupsOf(n *member.State, members rules.Bitmap, r *rules.Roster) ([]*view.Group, bool) {
	if n.Children != nil {
		return n.Children.Groups(members), true
	}
	v := n.BuildView(n.Reg.Instance, l.proposer.Ballot().Generation(), l.proposer.Proposal().Seq+1, members, r)
	if v == nil {
		n.ReportBug("cannot place the VMs: the next roster lacks a member")
		return nil, false
	}
	return GroupsOf(v), true
}

// hasUnappliedRequests reports whether any pending request is missing from the table of the newest view.
func (l *Scheduler) hasUnappliedRequests(n *member.State) bool {
	last, _ := n.VMTable(l.proposer.Roster())
	return slices.ContainsFunc(l.State.Pending, func(w PendingRequest) bool { return last == nil || w.InVersion == 0 || w.InVersion > last.Version })
}

// TableDue reports whether the table may need to change, because of a request or a newly decided view.
func (l *Scheduler) TableDue(n *member.State) bool {
	if len(l.proposer.Roster().Virtual) == 0 && !l.hasUnappliedRequests(n) {
		return false
	}
	if !l.hasUnappliedRequests(n) && l.State.placed == l.proposer.Proposal().Seq && l.overdueVMs(n) == "" {
		return false
	}
	_, known := l.groupsNow(n)
	return known && !l.awaitsHosts(n)
}

// awaitsHosts reports whether the root still waits for hosts that ran VMs in the previous instance. Otherwise the first
// hosts to boot after a power failure would get all VMs. The wait ends three times Config.FoundWait after the election.
func (l *Scheduler) awaitsHosts(n *member.State) bool {
	t, _ := n.VMTable(l.proposer.Roster())
	until := l.proposer.ElectedAt().Add(3 * n.Cfg.FoundWait)
	if t == nil || t.Instance == n.Reg.Instance || !n.Now.Before(until) {
		return false
	}
	if v := &l.State; v.searchedSeq != l.proposer.Proposal().Seq {
		groups, _ := l.groupsNow(n)
		names := map[string]bool{}
		for _, g := range groups {
			for i := range g.Members {
				names[g.Members[i].Name] = true
			}
		}
		v.searchedSeq = l.proposer.Proposal().Seq
		v.hostsMissing = t.Lacks(names)
	}
	if l.State.hostsMissing {
		n.WakeAt(until)
	}
	return l.State.hostsMissing
}

// buildTable returns the next table for a view of the given members, or nil if the current table still serves. A
// joining host immediately gets VMs that have no host, including its own if no other host could take them over while it
// was away.
func (l *Scheduler) buildTable(n *member.State, r *rules.Roster, members rules.Bitmap) *virtual.Table {
	v := &l.State
	last, _ := n.VMTable(l.proposer.Roster())
	unapplied := l.hasUnappliedRequests(n)
	groups, known := l.groupsOf(n, members, r)
	if last == nil && !unapplied || !known || l.awaitsHosts(n) {
		return nil
	}
	v.placed = l.proposer.Proposal().Seq
	overdue := l.overdueVMs(n)
	// Requests refer to the current placement. Without requests, keep the stored table, because Place also considers
	// where the VMs ran before.
	if unapplied || overdue != "" {
		last = l.tableNow(n)
	}
	t := last
	hasFounders := n.Cfg.HasFounderMajority(l.proposer.Roster(), l.proposer.Proposal().New)
	var applied, later []PendingRequest
	var changed []string // the virtual clusters that this table changes
	for _, w := range v.Pending {
		switch {
		case l.isOutdated(&w): // Drop the request. Its sender repeats it if it is still needed.
		case !hasFounders:
			l.reply(n, w.from, w.id, tooFewFounders)
		case slices.ContainsFunc(w.about, func(cluster string) bool { return slices.Contains(changed, cluster) }):
			// Apply only one request per cluster in each table. Either one may be a delayed duplicate of a request that
			// was confirmed before the other was submitted.
			w.InVersion = 0
			later = append(later, w)
		default:
			next, err := t.Give(w.Order)
			if err != nil { // The request may refer to something that only an earlier root's table contained.
				l.reply(n, w.from, w.id, err.Error())
				continue
			}
			if next != t {
				changed = append(changed, w.about...)
			}
			t = next
			applied = append(applied, w)
		}
	}
	v.Pending = append(applied, later...)
	if overdue != "" {
		// An error means that the VMs have been deleted.
		if next, err := t.Give(&virtual.Order{Kind: virtual.OrderMove, Names: overdue}); err == nil {
			t = next
		}
	}
	if t = l.compatibleTable(n, l.place(n, t, groups)); t == last && (len(applied) == 0 || v.isTableDurable()) {
		l.confirmUnchanged(n)
		return nil
	}
	next := *t
	next.Drawn = virtual.Drawn{Instance: n.Reg.Instance, Ballot: uint64(l.proposer.Ballot())}
	v.version = max(v.version, t.Version) + 1
	next.Version = v.version
	for i := range applied {
		v.Pending[i].InVersion = next.Version
	}
	return &next
}

// overdueVMs returns a comma-separated list of the VMs whose hosts have been gone for longer than their virtual
// clusters are configured to wait. The wait starts again under a new root.
func (l *Scheduler) overdueVMs(n *member.State) string {
	v := &l.State
	last, _ := n.VMTable(l.proposer.Roster())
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
			since, known := v.hostlessSince[m.ID]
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
	v.hostlessSince = hostless
	return strings.Join(names, ",")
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

// MayFollow reports whether a view of the given members under r may directly follow the decided view. It may not if
// a VM would move between two live hosts, which can happen if a host was removed after r was drawn up.
func (l *Scheduler) MayFollow(n *member.State, members rules.Bitmap, r *rules.Roster) bool {
	joiners := members.Minus(l.proposer.Proposal().New)
	for s := joiners.First(); s < rules.FirstSeat && n.Children != nil; s = joiners.Next(s + 1) {
		if l.proposer.MustReform(l.proposer.Roster(), s, r.At(s).Below) {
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

// The root confirms a request once a view is decided whose table contains it. By then a quorum holds that table, and a
// majority of the founders has it on disk (V3).
//
// The sender repeats a request until it is confirmed, so a duplicate that the network has delayed could undo a later
// request. Each copy therefore carries the epoch that its sender had installed. The root drops the copy if another
// request has changed the same virtual cluster in a later epoch.

// PendingRequest is a request that the root has not confirmed yet.
type PendingRequest struct {
	*virtual.Order
	from  rules.Peer
	id    uint64
	about []string // the affected virtual clusters, from Order.About
	epoch uint64   // the epoch that the sender had installed when it sent the newest copy
	round uint64   // the heartbeat round in which the request arrived
	// InVersion is the version of the table that contains the request, or 0 if none does yet.
	InVersion uint64
}

// requestKey identifies a request by its sender's name and its ID.
type requestKey struct {
	from string
	id   uint64
}

// maxConfirmed is the number of confirmed requests that a root remembers.
const maxConfirmed = 16 * MaxLocalRequests

// confirm reports the success of a request, and remembers it. If the reply is lost, the sender repeats the request with
// a newer epoch, and that copy must not undo a later request.
func (l *Scheduler) confirm(n *member.State, w *PendingRequest) {
	v := &l.State
	v.confirmed = append(v.confirmed[max(0, len(v.confirmed)+1-maxConfirmed):], requestKey{w.from.Name, w.id})
	l.reply(n, w.from, w.id, "")
}

// Submit accepts a request from a node, which may be this one. The epoch is the one that the sender had installed.
func (l *Scheduler) Submit(n *member.State, from rules.Peer, id, epoch uint64, o *virtual.Order) {
	v := &l.State
	if i := slices.IndexFunc(v.Pending, func(w PendingRequest) bool { return w.id == id && w.from.Name == from.Name }); i >= 0 {
		v.Pending[i].epoch = max(v.Pending[i].epoch, epoch)
		return
	}
	if slices.Contains(v.confirmed, requestKey{from.Name, id}) {
		l.reply(n, from, id, "")
		return
	}
	within := *o
	within.Network = n.Cfg.VirtualNetwork
	o = &within
	w := PendingRequest{Order: o, from: from, id: id, epoch: epoch, round: n.Tally.Round, about: o.About()}
	if l.isOutdated(&w) {
		return
	}
	if why := l.whyRefused(n, o); why != "" {
		l.reply(n, from, id, why)
		return
	}
	v.Pending = append(v.Pending, w)
}

// isOutdated reports whether one of the request's virtual clusters may have changed in a view that the sender had not
// installed yet.
func (l *Scheduler) isOutdated(w *PendingRequest) bool {
	return slices.ContainsFunc(w.about, func(cluster string) bool {
		last, known := l.State.changedIn[cluster]
		if !known {
			last = max(l.proposer.StartSeq(), l.State.forgottenUpTo)
		}
		return w.epoch < last
	})
}

// whyRefused explains why a request cannot be applied, or returns "" if it can.
func (l *Scheduler) whyRefused(n *member.State, o *virtual.Order) string {
	if len(l.State.Pending) >= 4*MaxLocalRequests {
		return "too many commands for virtual clusters are pending; try again"
	}
	if old := l.describeOutdated(n, rules.VersionVirtual); old != "" {
		return old + "does not support virtual clusters; upgrade it first"
	}
	if old := l.describeOutdated(n, rules.VersionDisks); old != "" && missingFeature(o) != "" {
		return old + missingFeature(o) + "; upgrade it first"
	}
	if o.HostIsUnlisted() && slices.ContainsFunc(n.Cfg.VirtualHosts, func(h virtual.Host) bool { return h.Name == o.Host }) {
		return n.Cfg.Self.Name + " lists " + o.Host + " as a VM host in its configuration; give all nodes the same configuration"
	}
	if !n.Cfg.HasFounderMajority(l.proposer.Roster(), l.proposer.Proposal().New) {
		return tooFewFounders
	}
	before, err := l.tableWithPending(n)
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
	if o.Host == "" { // A host's report states a fact, so it is not refused for lack of capacity.
		if err := next.Crowds(before, hosts); err != nil {
			return err.Error()
		}
	}
	if size := len(next.Place(hosts).Encode()); size > rules.VirtualMax {
		return fmt.Sprintf("the VM table would grow to %d bytes, and the limit is %d; create fewer VMs", size, rules.VirtualMax)
	}
	return ""
}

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

const tooFewFounders = "a majority of the founders must be in the view, or a power failure could lose the command"

// tableWithPending returns the current placement with all pending requests applied.
func (l *Scheduler) tableWithPending(n *member.State) (*virtual.Table, error) {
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
	t, _ := n.VMTable(l.proposer.Roster())
	if t == nil {
		return
	}
	v := &l.State
	v.Pending = slices.DeleteFunc(v.Pending, func(w PendingRequest) bool {
		if w.InVersion == 0 || w.InVersion > t.Version {
			return false
		}
		v.durable = t.Version
		v.noteChanged(w.about, l.proposer.Proposal().Seq)
		l.confirm(n, &w)
		return true
	})
}

// noteChanged records that requests changed the given virtual clusters in view seq. If the map would exceed
// virtual.ClustersMax entries, it is cleared, and all clusters count as changed in that view.
func (v *schedulerState) noteChanged(clusters []string, seq uint64) {
	if len(v.changedIn)+len(clusters) > virtual.ClustersMax {
		v.changedIn, v.forgottenUpTo = nil, seq
	}
	if v.changedIn == nil {
		v.changedIn = map[string]uint64{}
	}
	for _, c := range clusters {
		v.changedIn[c] = seq
	}
}

// isTableDurable reports whether the decided table would win after a power failure. Otherwise too few founders may have
// stored it, or one may have a later table that this root or an earlier one has abandoned. Even a request that changes
// nothing then needs a new table (V3).
func (v *schedulerState) isTableDurable() bool { return v.version != 0 && v.durable == v.version }

// confirmUnchanged confirms the requests that needed no change to the table. A root that has stalled may not know that
// another root has changed the table since. Each request is therefore confirmed only after a quorum has answered a
// later round, as with Raft's ReadIndex.
func (l *Scheduler) confirmUnchanged(n *member.State) {
	v := &l.State
	v.Pending = slices.DeleteFunc(v.Pending, func(w PendingRequest) bool {
		if !l.quorumAnsweredAfter(n, w.round) {
			n.WakeAt(l.proposer.NextRoundEnd(n))
			return false
		}
		l.confirm(n, &w)
		return true
	})
}

// quorumAnsweredAfter reports whether a joint quorum has followed this root in a round later than the given one.
func (l *Scheduler) quorumAnsweredAfter(n *member.State, round uint64) bool {
	p, following := l.proposer.Proposal(), rules.Of(n.Reg.Slot)
	for s := range p.New.All() {
		if h := &n.Tally.Heard[s]; h.Round > round && h.Strayed == 0 {
			following.Set(s)
		}
	}
	return n.IsQuorum(following, p.New) && n.IsQuorum(following, p.Old)
}

// reply sends the outcome of a request to the node that submitted it. An empty reason means success.
func (l *Scheduler) reply(n *member.State, to rules.Peer, id uint64, why string) {
	if to.Name == n.Cfg.Self.Name && n.Children == nil {
		l.local.Answer(id, why, l.proposer.Proposal().Seq)
		return
	}
	why = strings.ToValidUTF8(why[:min(len(why), protocol.MaxReasonLength)], "")
	n.SendMessage(to.RPC, protocol.Message{
		Kind: protocol.MessageOrdered, Instance: n.Reg.Instance, Version: id, Epoch: l.proposer.Proposal().Seq,
		Answer: &protocol.Answer{Why: why},
	})
}

// NextTable returns the encoded table for a view of the given members, or nil if the current table still serves. The
// table is urgent if it assigns hosts to VMs that have none.
func (l *Scheduler) NextTable(n *member.State, r *rules.Roster, members rules.Bitmap) (table []byte, urgent bool) {
	t := l.buildTable(n, r, members)
	if t == nil {
		return nil, false
	}
	return t.Encode(), t.Waiting() < l.tableNow(n).Waiting()
}

// DiscardTable notes that the next roster was abandoned, so that the table must be drawn up again.
func (l *Scheduler) DiscardTable() { l.State.placed = 0 }

// DropRequests discards the pending requests, and reports whether there were any. Senders that still wait repeat them.
func (l *Scheduler) DropRequests() bool {
	had := len(l.State.Pending) > 0
	l.State.Pending = nil
	return had
}

// RequestsDurable reports whether the requests in the next table survive a power failure once holders have stored it.
// The next instance of the cluster starts from the newest table that a majority of the founders knows.
func (l *Scheduler) RequestsDurable(n *member.State, holders rules.Bitmap) bool {
	hasRequests := slices.ContainsFunc(l.State.Pending, func(w PendingRequest) bool { return w.InVersion != 0 })
	return !hasRequests || n.Cfg.HasFounderMajority(l.proposer.Roster(), holders)
}
