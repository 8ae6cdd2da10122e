package explore

import (
	"maps"
	"slices"

	"rollcall/control"
	"rollcall/control/virtual"
	"rollcall/tests/world/vms"
)

// moves are a host's part in the moves of virtual machines, each of which is known by the order for it
// (virtual.Machine.Since).
type moves struct {
	orders uint8  // that its user may still give
	hands  uint64 // for which it is to hand a machine over, and has not said that it did; 0: none
	stands uint64 // the last for which it stopped one
	ids    uint64 // of orders
}

// ofMoves marks orders that are no cluster's fate.
const ofMoves = 1 << 63

// leaves is the machine that a host is to hand over by the table that it was told last; nil: none.
func (h *host) leaves() (*virtual.Cluster, *virtual.Machine) {
	for i := 0; h.runs != nil && i < len(h.runs.Clusters); i++ {
		c := &h.runs.Clusters[i]
		for j := range c.Machines {
			if m := &c.Machines[j]; m.Moving && m.Host == h.peer.Name {
				return c, m
			}
		}
	}
	return nil, nil
}

// told notes what the host is to hand over. A daemon that was started anew has to say again what it handed over.
func (h *host) told(anew bool) {
	h.moves.hands = 0
	if _, m := h.leaves(); m != nil && (anew || m.Since != h.moves.stands) {
		h.moves.hands = m.Since
	}
}

// hand has a host stop the machine that is to move, and say so.
func (w *World) hand(h *host) {
	c, m := h.leaves()
	h.moves.hands, h.moves.stands = 0, m.Since
	w.say(h, &virtual.Order{Kind: virtual.OrderMoved, Names: c.MachineName(m), Host: h.peer.Name, Version: m.Since})
}

// move has a host's user order the next move: of the first machine, to the host after its own.
func (w *World) move(h *host) {
	h.moves.orders--
	if h.runs == nil || len(h.runs.Clusters) == 0 {
		return
	}
	c := &h.runs.Clusters[0]
	if m := &c.Machines[0]; m.Host != "" {
		w.say(h, &virtual.Order{Kind: virtual.OrderMove, Names: c.MachineName(m), To: w.hosts[(number(m.Host)+1)%len(w.hosts)].peer.Name})
	}
}

func (w *World) say(h *host, o *virtual.Order) {
	w.tell(h, "  %s %s %s", o.Kind, o.Names, o.To)
	h.moves.ids++
	w.step(h, control.HostInput{Virtual: &control.VirtualOrder{ID: ofMoves | uint64(h.id)<<32 | h.moves.ids, Order: o}})
}

// running are the machines whose frames reach the network from a host: not one that it stopped to hand it over.
func (h *host) running() map[uint64]bool {
	run := vms.Running(h.peer.Name, h.runs, h.reg(0), h.clock)
	_, leaves := h.leaves()
	maps.DeleteFunc(run, func(id uint64, _ bool) bool {
		return leaves != nil && leaves.ID == id && leaves.Since == h.moves.stands
	})
	return run
}

// moving is a cluster at rest whose hosts run machines, one of which is to be moved by n1, which knows that. A user may
// order more moves.
func moving() *World {
	w := machinesOf(3, 1)
	for i := range w.hosts {
		w.own(i).user = vms.User{}
	}
	for w.handing() != 1 {
		w.moveOn()
	}
	w.own(2).moves.orders = 3
	w.parcels = nil
	return w
}

// handing is the host that is to hand a machine over; -1: none is.
func (w *World) handing() int {
	return slices.IndexFunc(w.hosts, func(h *host) bool { return h.moves.hands != 0 })
}

// moveOn has the first machine be handed over to the next host, or that be ordered.
func (w *World) moveOn() {
	if i := w.handing(); i >= 0 {
		w.happen(hand, i)
		w.settle(func() bool { _, m := w.hosts[i].leaves(); return m == nil && w.agreed(len(w.hosts)) })
		return
	}
	w.own(2).moves.orders = 1
	w.happen(Order, 2)
	w.settle(func() bool { return w.handing() >= 0 && w.agreed(len(w.hosts)) })
}

// movedBefore has n1 be about to hand a machine over once more, while a copy of its word on the first time is still on
// its way.
func movedBefore() *World {
	w := moving()
	w.happen(hand, 1)
	copies := slices.DeleteFunc(slices.Clone(w.parcels), func(p parcel) bool { return !p.says(control.MessageVirtual) })
	w.settle(func() bool { _, m := w.hosts[1].leaves(); return m == nil && w.agreed(len(w.hosts)) })
	for w.handing() != 1 {
		w.moveOn()
	}
	w.own(2).moves.orders = 0
	w.parcels = copies
	return w
}
