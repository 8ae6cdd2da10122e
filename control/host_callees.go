package control

import (
	"math"
	"slices"

	"rollcall/view"
)

// Callees are the daemons with which this host will exchange messages as soon as a leader falls silent, so connections
// had better stand by then, both ways. Whoever comes next in a group asks the contacts for the group's slot above, and
// is sent to who has a seat, of whom it knows no address yet. Above, who leads or comes next tells all others.
func (h *Host) Callees() (all []string) {
	if h.cfg.Top == 0 {
		return nil
	}
	for p, n := range h.nodes {
		if n == nil || n.reg.State != RegisterMember || n.role != roleFollower && n.role != roleLeader {
			continue
		}
		next := Place(p).Votes() && (n.role == roleLeader || n.rank() == 0)
		switch members := n.reg.Committed.Members; {
		case p == 0 && next:
			all = append(all, h.cfg.Contacts[:min(len(h.cfg.Contacts), SeatsMax)]...)
		case p > 0 && next:
			for s := members.First(); s < Slots; s = members.Next(s + 1) {
				all = append(all, n.rpcOf(s))
			}
		case p > 0:
			all = append(all, n.rpcOf(n.reg.Leader()))
		}
		if Place(p) == SeatAt(1) {
			all = append(all, h.heirsBelow(n)...)
		}
	}
	named := map[string]bool{"": true, h.cfg.Self.RPC: true}
	return slices.DeleteFunc(all, func(rpc string) (again bool) {
		again, named[rpc] = named[rpc], true
		return again
	})
}

// heirsBelow are the addresses of those who come next in the groups below a seat, as far as they are known.
func (h *Host) heirsBelow(seat *Node) (all []string) {
	if h.content.current == nil {
		return nil
	}
	groups := h.content.current.Top.Find(1, seat.cfg.Group)
	if groups == nil {
		return nil
	}
	if h.visits.successors == nil {
		h.visits.successors = new([FirstSeat]successor)
	}
	for _, g := range groups.Below {
		_, slot := Parent(g.Number)
		heir := h.visits.successors[slot].in(g, seat.nameOf(slot), seat.cfg.preferences)
		doors := h.visits.doors[slot].known()
		if i, found := slices.BinarySearchFunc(doors, heir, func(d door, s uint16) int { return int(d.slot) - int(s) }); found {
			all = append(all, doors[i].rpc)
		}
	}
	return all
}

// successor caches which member of a group is next in line to lead. Without it, each call of Callees on a seat would
// read every node of the cluster.
type successor struct {
	digest uint64 // of the group
	leader string
	slot   uint16
}

// in returns the slot of the leader's successor in g, or Slots if there is none.
func (s *successor) in(g *view.Group, leader string, p preferences) uint16 {
	if s.digest != g.Digest || s.leader != leader {
		*s = successor{g.Digest, leader, Slots}
		if i := slices.IndexFunc(g.Members, func(m view.Identity) bool { return m.Name == leader }); i >= 0 {
			s.slot = p.heirIn(g, g.Members[i].Slot)
		}
	}
	return s.slot
}

// heirIn is the slot that comes after a group's leader; Slots: it is alone.
func (p preferences) heirIn(g *view.Group, leader uint16) uint16 {
	heir, first := uint16(Slots), math.MaxInt
	for _, m := range g.Members {
		if at := p.inLine(m.Name, m.Slot, leader); m.Slot != leader && at < first {
			heir, first = m.Slot, at
		}
	}
	return heir
}
