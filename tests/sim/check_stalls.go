package sim

import (
	"fmt"
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/view"
)

// This file checks G12 in runs whose only faults are network stalls. The checker uses the true state of the network and
// never what a daemon believes. It has four rules:
//
//  1. When a leader first proposes to remove a node or a group, a quorum must have existed that could not reach it.
//     That must have lasted long enough to miss rounds, and must still have been true a moment ago. A restart of
//     the top level may omit a node or a group on the same grounds.
//  2. A node leaves the cluster's view only through such a removal.
//  3. Soon after the last stall, all nodes share one valid view.
//  4. After the top level has long had no quorum, its leader removes no node or group that has had no time to return.

// reach is the history of which hosts could exchange traffic.
type reach struct {
	periods []period
	excused map[uint64]bool // incarnations that a justified removal has taken out of a view
	latest  *view.ClusterView
}

// period is a span of time in which no port changed and no group decided a view. It ends when the next period starts.
type period struct {
	from time.Duration
	side []int // by host: hosts that can exchange traffic in both directions have the same number
}

// record starts a period with the current state of the network.
func (r *reach) record(w *World) {
	p := period{from: w.Now, side: make([]int, len(w.hosts))}
	for id, h := range w.hosts {
		p.side[id] = slices.IndexFunc(w.hosts, func(other *host) bool { return !w.net.stalls.separates(h, other) })
	}
	w.tracef(-1, "sides", "%v", p.side)
	r.periods = append(r.periods, p)
}

// electorate is a decided view of a group at any level, with the hosts that hold its slots.
type electorate struct {
	level   uint8
	members rules.Bitmap
	hosts   map[uint16]*host
}

// electorateOf returns the latest decided view of a group, which is empty if there is none.
func (l *ledger) electorateOf(of groupKey) electorate { return l.electorateIn(of, l.last[of]) }

// electorateIn returns the view of a group that decision c chose. It is empty if c is nil.
func (l *ledger) electorateIn(of groupKey, c *decision) electorate {
	e := electorate{level: of.level, hosts: map[uint16]*host{}}
	if c != nil {
		e.members = c.proposal.New
		for _, s := range l.rosters[c.proposal.Roster].Entries {
			e.hosts[s.Slot] = l.w.hostNamed(s.Name)
		}
	}
	return e
}

// quorumSide returns the side that holds a quorum of the view during the period, or -1 if no side does.
func (e electorate) quorumSide(p *period) int {
	for _, side := range p.side {
		var there rules.Bitmap
		for slot, h := range e.hosts {
			if p.side[h.id] == side {
				there.Set(slot)
			}
		}
		if rules.Decides(e.level, there, e.members) {
			return side
		}
	}
	return -1
}

// alone reports whether the side has a single host.
func (p *period) alone(side int) bool { return !slices.Contains(p.side[side+1:], side) }

// checkStallRemovals applies rule 1 to a proposal. A leader may repeat the proposal of a predecessor without grounds of
// its own. If it has grounds, they count, because the cluster's view may have lost and regained the group since.
func (l *ledger) checkStallRemovals(of groupKey, p *rules.Proposal, repeated bool) {
	w, last := l.w, l.last[of]
	if w.Class != Stalls || last == nil || last.seq >= p.Seq {
		return
	}
	if last.generation != p.Ballot.Generation() {
		if of.level == w.Top && !repeated {
			l.excuseOmissions(last)
		}
		return
	}
	gone := last.proposal.New.Minus(p.New)
	for slot := range gone.All() {
		// The cluster's view may not contain the nodes yet. Their removal is harmless unless a later epoch does.
		switch c := l.removableIn(last, slot); {
		case len(c.incarnations) == 0:
		case !repeated && of.level == w.Top && l.mayStillReturn(last, c):
			w.fail("G12", "a leader proposes to remove %s, which has had no time to return since the top level was away", c.name)
		case w.reach.whyKeep(w, c) == "":
			w.reach.excuse(c)
		case !repeated && slices.ContainsFunc(c.incarnations, w.reach.inView):
			w.fail("G12", "a leader proposes to remove %s, although %s", c.name, w.reach.whyKeep(w, c))
		}
	}
}

// excuseOmissions allows a restart of the top level to omit each node or group of its last view that a quorum of that
// view cannot reach.
func (l *ledger) excuseOmissions(last *decision) {
	w, members := l.w, last.proposal.New
	for slot := range members.All() {
		if c := l.removableIn(last, slot); len(c.incarnations) > 0 && w.reach.whyKeep(w, c) == "" {
			w.reach.excuse(c)
		}
	}
}

// removable is a node or a group that a leader might remove.
type removable struct {
	name         string
	incarnations []uint64           // incarnations lists the nodes that would leave the cluster's view.
	unreachable  func(*period) bool // unreachable reports whether a period counts as evidence for the removal.
}

// removableIn returns the node or group in a slot of a decided view. It has no incarnations if the slot is a seat.
func (l *ledger) removableIn(last *decision, slot uint16) removable {
	top := l.electorateOf(groupKey{last.instance, l.w.Top, 0})
	switch {
	case last.level == 0:
		return l.removableNode(top, last, l.rosters[last.proposal.Roster].At(slot))
	case slot < rules.FirstSeat:
		return l.removableGroup(top, groupKey{last.instance, 0, slot})
	}
	return removable{}
}

// removableNode requires that a quorum of the node's group could not reach it. One host that can reach no other is such
// a quorum only if it also decides for the whole cluster.
//
// A period before the group's last view was decided may also be judged by the view before it, because the leader
// gathered its evidence under that view.
func (l *ledger) removableNode(top electorate, last *decision, node *rules.Entry) removable {
	h := l.w.hostNamed(node.Name)
	current, previous := l.electorateIn(last.groupKey, last), l.electorateIn(last.groupKey, last.previous)
	return removable{node.Name, []uint64{node.Incarnation}, func(p *period) bool {
		cutOffFrom := func(group electorate) bool {
			side := group.quorumSide(p)
			return side >= 0 && side != p.side[h.id] && (!p.alone(side) || side == top.quorumSide(p))
		}
		return cutOffFrom(current) || p.from < last.at && cutOffFrom(previous)
	}}
}

// removableGroup requires that a quorum of the seats could not reach a quorum of the group. The root judges
// the group by the view that the latest epoch contains, and an election needs a quorum of the group's last view. So the
// group must have a quorum of each view from the one in the epoch to its last.
func (l *ledger) removableGroup(top electorate, of groupKey) removable {
	var incarnations []uint64
	last := l.last[of]
	views := []*decision{last}
	if v := l.w.reach.latest; v != nil && v.Group(of.group) != nil {
		for m := range v.Group(of.group).All() {
			incarnations = append(incarnations, m.Incarnation)
		}
		reported := v.Group(of.group)
		for c := last; c != nil && c.generation == reported.Generation && c.seq > reported.Seq; c = c.previous {
			views = append(views, c.previous)
		}
	}
	return removable{fmt.Sprint("group ", of.group), incarnations, func(p *period) bool {
		side := top.quorumSide(p)
		lacksQuorum := func(c *decision) bool { return side != l.electorateIn(of, c).quorumSide(p) }
		return side >= 0 && slices.ContainsFunc(views, lacksQuorum)
	}}
}

// excuse allows the nodes to leave the cluster's view.
func (r *reach) excuse(c removable) {
	for _, i := range c.incarnations {
		r.excused[i] = true
	}
}

// whyKeep returns the reason why a node or group must not be removed now. It returns "" if the node or group was
// unreachable for long enough, and recently enough.
func (r *reach) whyKeep(w *World, c removable) string {
	// A leader learns that the network is back from its next round, and may propose until that round is over.
	recent := 2 * w.Interval
	// A silent leader is removed after ceil(k/2) probes, whose first and last are this far apart. A shorter stall never
	// justifies a removal.
	least := time.Duration((w.Rounds+1)/2-1) * w.Interval * 3 / 4
	var total time.Duration
	lastAt, end := time.Duration(-1), w.Now
	for i := len(r.periods) - 1; i >= 0 && total < least; i-- {
		if p := &r.periods[i]; c.unreachable(p) {
			total, lastAt = total+end-p.from, max(lastAt, end)
		}
		end = r.periods[i].from
	}
	switch {
	case lastAt < 0:
		return "no quorum ever failed to reach it"
	case w.Now-lastAt > recent:
		return fmt.Sprint("no quorum has failed to reach it for ", w.Now-lastAt)
	case total < least:
		return fmt.Sprint("a quorum failed to reach it for only ", total)
	}
	return ""
}

// inView reports whether the cluster's latest view contains the incarnation.
func (r *reach) inView(incarnation uint64) bool { return contains(r.latest, incarnation) }

func contains(v *view.ClusterView, incarnation uint64) bool {
	if v == nil {
		return false
	}
	for m := range v.Top.All() {
		if m.Incarnation == incarnation {
			return true
		}
	}
	return false
}

// published applies rule 2 to a view that a host has published.
func (r *reach) published(w *World, v *view.ClusterView) {
	last := r.latest
	if w.Class != Stalls && w.Class != BadLinks ||
		last != nil && (v.Instance < last.Instance || v.Instance == last.Instance && v.Epoch() <= last.Epoch()) {
		return
	}
	if r.latest = v; last == nil {
		return
	}
	if w.Class == BadLinks {
		w.checkCollateral(last, v)
		return
	}
	for m := range last.Top.All() {
		if contains(v, m.Incarnation) {
			continue
		}
		if !r.excused[m.Incarnation] {
			w.fail("G12", "epoch %d lacks %s, although no leader had grounds to remove it", v.Epoch(), m.Name)
		}
		// A group may return with a view that predates a removal which it has decided. The excuse must outlast that.
		if w.ledger.isInItsGroup(v.Instance, m) {
			delete(r.excused, m.Incarnation)
		}
	}
}

// isInItsGroup reports whether the latest decided view of a node's group contains the node's incarnation.
func (l *ledger) isInItsGroup(instance uint32, m view.Identity) bool {
	c := l.last[groupKey{instance, 0, l.w.hostNamed(m.Name).group}]
	if c == nil || !c.proposal.New.Has(m.Slot) {
		return false
	}
	return l.rosters[c.proposal.Roster].At(m.Slot).Incarnation == m.Incarnation
}

// rejoinWithin bounds the time from the end of the last stall until all nodes share one valid view.
const rejoinWithin = 9 * time.Second

// outlastStalls waits until the last stall is over and applies rule 3. It then runs on until every timer that a stall
// may have started has expired. It returns how long the nodes took to agree.
func (w *World) outlastStalls() (Outcome, time.Duration) {
	w.until(max(w.Now, w.net.stalls.end)+2*w.Interval, nil)
	w.safetyOver = true
	took, agreed := w.awaitRejoin("the nodes do not share a valid view %v after the last stall")
	if w.Run(12 * time.Second); agreed {
		_, agreed = w.awaitRejoin("the nodes lost their view again after the last stall, for more than %v")
	}
	if !agreed {
		return w.failToAgree("the nodes did not agree after the last stall"), took
	}
	return Passed, took
}

// awaitRejoin waits until all nodes agree, and reports how long that took and whether the run may continue. It reports
// a violation of G12 with the given format if that takes longer than rejoinWithin.
func (w *World) awaitRejoin(format string) (time.Duration, bool) {
	began := w.Now
	agreed := w.Until(w.recoveryTime(), func() bool { return w.agreed(w.hosts) })
	if agreed && w.Now-began > rejoinWithin || !agreed && w.Only == "G12" {
		w.fail("G12", format, rejoinWithin)
	}
	return w.Now - began, agreed && w.failure == nil
}
