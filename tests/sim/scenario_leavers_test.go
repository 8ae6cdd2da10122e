package sim

import (
	"rollcall/control/protocol"
	"rollcall/view"
)

// This file contains the helpers that check what each node knows about graceful departures.

// leaverWatch records which leavers each daemon has output, and in which order relative to its views.
type leaverWatch struct {
	scenario
	known map[*host]map[protocol.Leaver]bool
	// late holds the leavers that a daemon learned only after a view that lacked them but contained their group.
	late map[protocol.Leaver]*host
}

// watchLeavers starts to watch the daemons' outputs. The hosts in expected are about to leave.
func (s scenario) watchLeavers(expected ...*host) *leaverWatch {
	w := &leaverWatch{s, map[*host]map[protocol.Leaver]bool{}, map[protocol.Leaver]*host{}}
	leavers := leaversFor(expected...)
	s.afterStep = func(h *host, _ *protocol.HostInput, out *protocol.HostOutput) {
		if w.known[h] == nil {
			w.known[h] = map[protocol.Leaver]bool{}
		}
		for _, leaver := range out.Left {
			w.known[h][leaver] = true
		}
		for _, leaver := range leavers {
			if out.View != nil && !w.known[h][leaver] && lacksMember(out.View, leaver) {
				w.late[leaver] = h
			}
		}
	}
	return w
}

func lacksMember(v *view.ClusterView, leaver protocol.Leaver) bool {
	g := v.Group(leaver.Group)
	return g != nil && g.Member(leaver.Slot) == nil
}

func leaversFor(hosts ...*host) (leavers []protocol.Leaver) {
	for _, h := range hosts {
		leavers = append(leavers, protocol.Leaver{Group: h.group, Slot: h.reg.Slot, Incarnation: h.reg.Incarnation})
	}
	return leavers
}

// expectKnown checks that each observer has learned exactly the given leavers, and none of them too late.
func (w *leaverWatch) expectKnown(observers []*host, leavers []protocol.Leaver) {
	w.t.Helper()
	for _, h := range observers {
		for _, leaver := range leavers {
			if !w.known[h][leaver] {
				w.t.Fatalf("seed %d: %s does not know that %+v left", w.Seed, h.name, leaver)
			}
			if first := w.late[leaver]; first != nil {
				w.t.Fatalf("seed %d: %s published a view without %+v before it knew that the node left", w.Seed, first.name, leaver)
			}
		}
		if len(w.known[h]) != len(leavers) {
			w.t.Fatalf("seed %d: %s reports the leavers %v, want %v", w.Seed, h.name, w.known[h], leavers)
		}
	}
}
