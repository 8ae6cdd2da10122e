package sim

import (
	"rollcall/control"
	"rollcall/view"
)

// checkCollateral checks G11 in runs of class BadLinks, for the latest view v that follows last. Only a host with a bad
// link may leave the view, because all others can reach each other. See noteChance for the exception.
func (w *World) checkCollateral(last, v *view.ClusterView) {
	for m := range last.Top.All() {
		if h := w.hostNamed(m.Name); !contains(v, m.Incarnation) && !h.hadBadLink && h.unlucky != m.Incarnation {
			w.fail("G11", "epoch %d lacks %s, although only another host has a bad link", v.Epoch(), m.Name)
		}
	}
}

// noteChance excuses the removal of some members by a leader that is a quorum together with one other member, if that
// member's replies have arrived in each of the last k rounds. The leader cannot distinguish that from a crash, and with
// a single witness it happens by chance in about one of several thousand runs.
func (h *host) noteChance(members, gone control.Bitmap) {
	witnesses := h.led.answeredLast(h.w.Rounds, h.Clock(), h.tally.Interval())
	witnesses.Clear(h.reg.Slot)
	for s := range witnesses.All() {
		if !control.Quorum(control.Of(h.reg.Slot, s), members) {
			continue
		}
		for _, other := range h.w.hosts {
			if other.group == h.group && gone.Has(other.reg.Slot) {
				other.unlucky = other.reg.Incarnation
			}
		}
	}
}
