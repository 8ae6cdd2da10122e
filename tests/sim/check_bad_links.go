package sim

import "rollcall/view"

// checkCollateral checks G11 in runs of class BadLinks, for the latest view v that follows last. Only a host with a bad
// link may leave the view, because all others can reach each other.
func (w *World) checkCollateral(last, v *view.ClusterView) {
	for m := range last.Top.All() {
		if !contains(v, m.Incarnation) && !w.hostNamed(m.Name).hadBadLink {
			w.fail("G11", "epoch %d lacks %s, although only another host has a bad link", v.Epoch(), m.Name)
		}
	}
}
