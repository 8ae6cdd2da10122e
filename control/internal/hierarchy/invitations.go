package hierarchy

import (
	"cmp"
	"slices"

	"rollcall/control/internal/node"
	"rollcall/control/internal/protocol"
	"rollcall/control/rules"
)

// invitations are those to free seats, where this host leads above level 0. A leader that has a seat passes its own on.
type invitations struct {
	vacantSince [rules.Levels]rules.Time   // since when a seat is free
	taken       [rules.Levels]rules.Bitmap // seats, then or since
	spreadOf    uint64                     // seq of the last view whose seats were found to be spread evenly
	passed      int                        // to members of the own group
}

// send asks for who should take a free seat: in the groups that have the fewest, preferred leaders first. A group's
// leader that has one already asks another member of its group.
func (v *invitations) send(h *places, level uint8, n *node.Handle) bool {
	l := n.Leader()
	taken := rules.Voters(level, l.InView())
	free, lost := l.SeatsWanted()-taken.Len(), v.taken[level].Minus(taken)
	if v.taken[level] = taken; v.vacantSince[level] == 0 || !lost.Empty() {
		v.vacantSince[level] = h.now
	}
	patience := protocol.InviteDelay
	if free > l.FoundersAway() {
		patience = 0
	}
	if wait := v.vacantSince[level].Add(patience); l.IsAdmitting() || h.now.Before(wait) {
		if free > 0 {
			h.wakeAt(max(wait, h.now.Add(n.Config().Interval)))
		}
		return false
	}
	guests := v.guests(h, level, n, free > 0)
	if calm := n.Children().DecidedAt.Add(tellAfter); len(guests) > 0 && n.Children().Shrank && h.now.Before(calm) {
		h.wakeAt(calm) // all are taking in who is gone
		return false
	}
	for _, leader := range guests[:min(max(free, 1), len(guests))] {
		h.sendMessage(leader.RPC, level, n.Config().Group, protocol.Message{Kind: protocol.MessageInvite, Instance: n.Register().Instance})
	}
	return len(guests) > 0
}

// guests are the leaders of the groups that are to have a seat more, in that order: of all that have nodes without one
// where seats are free, else of those that have two fewer than others.
func (v *invitations) guests(h *places, level uint8, n *node.Handle, free bool) (guests []*rules.Entry) {
	l := n.Leader()
	if !free && v.spreadOf == l.Proposal().Seq { // thousands of names are looked through once a view
		return nil
	}
	seats := l.SeatsGiven()
	most, _ := seats.Largest()
	for s := l.Proposal().New.First(); s < rules.FirstSeat; s = l.Proposal().New.Next(s + 1) {
		entry, g := l.Roster().At(s), h.branches[level].At(s)
		if entry != nil && g != nil && g.Len() > seats.ByGroup[s] && (free || seats.ByGroup[s]+2 <= most) {
			guests = append(guests, entry)
		}
	}
	if len(guests) == 0 {
		v.spreadOf = l.Proposal().Seq
	}
	slices.SortStableFunc(guests, func(a, b *rules.Entry) int {
		return cmp.Or(cmp.Compare(seats.ByGroup[a.Slot], seats.ByGroup[b.Slot]), cmp.Compare(h.candidateRank(a.Name), h.candidateRank(b.Name)))
	})
	return guests
}

// pass asks another member of the groups that this host leads to take a seat, since it has one itself. They are asked
// by turns: the one asked before may be away.
func (v *invitations) pass(h *places, m *protocol.Message) {
	var others []*rules.Entry
	for level := m.Level; level > 0 && len(others) == 0; level-- {
		others = unseated(h, h.leads(level-1), rules.SeatAt(m.Level))
	}
	if len(others) == 0 {
		return
	}
	slices.SortStableFunc(others, func(a, b *rules.Entry) int { return cmp.Compare(h.candidateRank(a.Name), h.candidateRank(b.Name)) })
	h.sendMessage(others[v.passed%len(others)].RPC, m.Level, m.Group, protocol.Message{Kind: protocol.MessageInvite, Instance: m.Instance})
	v.passed++
}

// unseated are the other members of a group that n leads, if it does, who have no seat where this host has that one.
func unseated(h *places, n *node.Handle, seat rules.Place) (others []*rules.Entry) {
	top := h.nodes[seat]
	if n == nil || len(top.Rosters()) == 0 {
		return nil
	}
	seated := func(name string) bool { // rosters also name those that had a seat once
		e := top.Config().VoterNamed(top.Rosters()[0].Roster, name)
		return e != nil && h.in.Registers[seat].Committed.Members.Has(e.Slot)
	}
	for i := range n.Leader().Roster().Seats {
		e := &n.Leader().Roster().Seats[i]
		if n.Leader().Proposal().New.Has(e.Slot) && e.Name != h.cfg.Self.Name && !seated(e.Name) {
			others = append(others, e)
		}
	}
	return others
}
