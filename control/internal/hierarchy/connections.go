package hierarchy

import (
	"slices"

	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/internal/node"
	"rollcall/control/rules"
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
		if n == nil || n.Register().State != rules.RegisterMember || n.Role() != member.Follower && n.Role() != member.Leader {
			continue
		}
		next := rules.Place(p).Votes() && (n.Role() == member.Leader || n.Rank() == 0)
		switch members := n.Register().Committed.Members; {
		case p == 0 && next:
			all = append(all, h.cfg.Contacts[:min(len(h.cfg.Contacts), rules.SeatsMax)]...)
		case p > 0 && next:
			for s := members.First(); s < rules.Slots; s = members.Next(s + 1) {
				all = append(all, n.AddressAt(s))
			}
		case p > 0:
			all = append(all, n.AddressAt(n.Register().Leader()))
		}
		if rules.Place(p) == rules.SeatAt(1) {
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
func (h *Host) heirsBelow(seat *node.Handle) (all []string) {
	if h.content.current == nil {
		return nil
	}
	groups := h.content.current.Top.Find(1, seat.Config().Group)
	if groups == nil {
		return nil
	}
	if h.visits.successors == nil {
		h.visits.successors = new([rules.FirstSeat]successor)
	}
	for _, g := range groups.Below {
		_, slot := rules.Parent(g.Number)
		heir := h.visits.successors[slot].in(g, seat.NameOf(slot), seat.Config().Preferences)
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
func (s *successor) in(g *view.Group, leader string, p member.Preferences) uint16 {
	if s.digest != g.Digest || s.leader != leader {
		*s = successor{g.Digest, leader, rules.Slots}
		if i := slices.IndexFunc(g.Members, func(m view.Identity) bool { return m.Name == leader }); i >= 0 {
			s.slot = p.SuccessorIn(g, g.Members[i].Slot)
		}
	}
	return s.slot
}

// ElectionProbes returns one probe for each group in which this host is among the first successors of the leader. The
// probe is addressed to every member that the host would contact in an election.
//
// The protocol does not need these probes, and ignores their answers while the leader is heard. A daemon sends them on
// networks where the first packet to a peer is slow, so that an election finds the paths in both directions resolved.
func (h *Host) ElectionProbes() (probes []rules.Outgoing) {
	for p, n := range h.nodes {
		if n == nil || !rules.Place(p).Votes() || n.Register().State != rules.RegisterMember ||
			n.Role() != member.Follower || n.Rank() >= consensus.Deputies {
			continue
		}
		others := n.Register().Accepted.New.Or(n.Register().Committed.Members)
		others.Clear(n.Register().Slot)
		probes = append(probes, rules.Outgoing{Place: n.Config().Place(), To: others, Frame: rules.Frame{
			Kind: rules.KindProbe, Cluster: n.Config().ClusterID, Instance: n.Register().Instance, Level: n.Config().Level, Group: n.Config().Group,
			From: n.Register().Slot, To: rules.ToAll, Key: n.Register().Key, Ballot: n.Register().Promised,
		}})
	}
	return probes
}
