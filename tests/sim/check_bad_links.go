package sim

import (
	"slices"

	"rollcall/control/rules"
	"rollcall/view"
)

// checkCollateral checks G11 in runs of class BadLinks, for the latest view v that follows last. Only a host with a bad
// link may leave the view, because all others can reach each other. See noteChance for the exception.
func (w *World) checkCollateral(last, v *view.ClusterView) {
	for m := range last.Top.All() {
		if !contains(v, m.Incarnation) && !w.hostNamed(m.Name).hadBadLink && !w.wasRemovedByChance(m.Incarnation) {
			w.fail("G11", "epoch %d lacks %s, although only another host has a bad link", v.Epoch(), m.Name)
		}
	}
}

// chanceRemoval is a proposal that removes an incarnation because chance made the leader's loss look like a crash.
type chanceRemoval struct {
	viewKey
	remaining   rules.Bitmap // remaining holds the members of the proposed view.
	incarnation uint64
}

// noteChance excuses the proposal c for removing members that missed k rounds, if the leader's link loses frames and a
// single witness has replied in each of those rounds and completes the leader's quorum. The leader cannot distinguish
// that from a crash. With more witnesses it is too unlikely to excuse.
func (h *host) noteChance(c *rules.Operation, gone rules.Bitmap) {
	if h.link.Inbound+h.link.Outbound == 0 || !h.hasSingleWitness(c.New.Or(gone)) {
		return
	}
	key := viewKey{groupOf(h.reg), c.Ballot.Generation(), c.Seq}
	for m := range gone.All() {
		// A node that has discarded its register sends no replies, so chance cannot have lost them.
		if other := h.routes.To(0, m); other == nil || other.reg.Incarnation != h.tally.Members[m].Expected {
			continue
		}
		if n, _ := h.led.missed(m, h.reg.Slot, false, h.Clock(), h.tally.Interval()); n >= h.w.Rounds {
			h.w.byChance = append(h.w.byChance, chanceRemoval{key, c.New, h.tally.Members[m].Expected})
		}
	}
}

// hasSingleWitness reports whether this leader is a quorum of members together with one other member that has replied
// in each of the last k rounds.
func (h *host) hasSingleWitness(members rules.Bitmap) bool {
	witnesses := h.led.answeredLast(h.w.Rounds, h.Clock(), h.tally.Interval()).And(members)
	witnesses.Clear(h.reg.Slot)
	for s := range witnesses.All() {
		if rules.Quorum(rules.Of(h.reg.Slot, s), members) {
			return true
		}
	}
	return false
}

// wasRemovedByChance reports whether a group has decided a proposal that noteChance excused for the incarnation.
func (w *World) wasRemovedByChance(incarnation uint64) bool {
	return slices.ContainsFunc(w.byChance, func(r chanceRemoval) bool {
		d := w.ledger.decisions[r.viewKey]
		return r.incarnation == incarnation && d != nil && d.proposal.New == r.remaining
	})
}
