package control

import (
	"cmp"
	"slices"
	"time"
)

// invitations are those to free seats, where this host leads above level 0. A leader that has a seat passes its own on.
type invitations struct {
	vacantSince [Levels]Time   // since when a seat is free
	taken       [Levels]Bitmap // seats, then or since
	spreadOf    uint64         // seq of the last view whose seats were found to be spread evenly
	passed      int            // to members of the own group
}

// inviteAfter is how long a founder's seat stays free before others are invited to it: the founder may come back and
// ask for it.
const inviteAfter = 3 * time.Second

// send asks for who should take a free seat: in the groups that have the fewest, preferred leaders first. A group's
// leader that has one already asks another member of its group.
func (v *invitations) send(h *places, level uint8, n *Node) bool {
	l := &n.lead
	taken := Voters(level, l.inView())
	free, lost := l.seatsWanted(n.member)-taken.Len(), v.taken[level].Minus(taken)
	if v.taken[level] = taken; v.vacantSince[level] == 0 || !lost.Empty() {
		v.vacantSince[level] = h.now
	}
	patience := inviteAfter
	if free > l.foundersAway(n.member) {
		patience = 0
	}
	if wait := v.vacantSince[level].Add(patience); l.adm.roster != nil || h.now.Before(wait) {
		if free > 0 {
			h.wakeAt(max(wait, h.now.Add(n.cfg.Interval)))
		}
		return false
	}
	guests := v.guests(h, level, n, free > 0)
	if calm := n.branch.decidedAt.Add(tellAfter); len(guests) > 0 && n.branch.shrank && h.now.Before(calm) {
		h.wakeAt(calm) // all are taking in who is gone
		return false
	}
	for _, leader := range guests[:min(max(free, 1), len(guests))] {
		h.sendMessage(leader.RPC, level, n.cfg.Group, Message{Kind: MessageInvite, Instance: n.reg.Instance})
	}
	return len(guests) > 0
}

// guests are the leaders of the groups that are to have a seat more, in that order: of all that have nodes without one
// where seats are free, else of those that have two fewer than others.
func (v *invitations) guests(h *places, level uint8, n *Node, free bool) (guests []*Entry) {
	l := &n.lead
	if !free && v.spreadOf == l.view.Seq { // thousands of names are looked through once a view
		return nil
	}
	seats := l.seatsGiven(n.member)
	most, _ := seats.richest()
	for s := l.view.New.First(); s < FirstSeat; s = l.view.New.Next(s + 1) {
		entry, g := l.roster.At(s), h.branches[level].at(s)
		if entry != nil && g != nil && g.Len() > seats.in[s] && (free || seats.in[s]+2 <= most) {
			guests = append(guests, entry)
		}
	}
	if len(guests) == 0 {
		v.spreadOf = l.view.Seq
	}
	slices.SortStableFunc(guests, func(a, b *Entry) int {
		return cmp.Or(cmp.Compare(seats.in[a.Slot], seats.in[b.Slot]), cmp.Compare(h.candidateRank(a.Name), h.candidateRank(b.Name)))
	})
	return guests
}

// pass asks another member of the groups that this host leads to take a seat, since it has one itself. They are asked
// by turns: the one asked before may be away.
func (v *invitations) pass(h *places, m *Message) {
	var others []*Entry
	for level := m.Level; level > 0 && len(others) == 0; level-- {
		others = unseated(h, h.leads(level-1), SeatAt(m.Level))
	}
	if len(others) == 0 {
		return
	}
	slices.SortStableFunc(others, func(a, b *Entry) int { return cmp.Compare(h.candidateRank(a.Name), h.candidateRank(b.Name)) })
	h.sendMessage(others[v.passed%len(others)].RPC, m.Level, m.Group, Message{Kind: MessageInvite, Instance: m.Instance})
	v.passed++
}

// unseated are the other members of a group that n leads, if it does, who have no seat where this host has that one.
func unseated(h *places, n *Node, seat Place) (others []*Entry) {
	top := h.nodes[seat]
	if n == nil || len(top.rosters) == 0 {
		return nil
	}
	seated := func(name string) bool { // rosters also name those that had a seat once
		e := top.voterNamed(top.rosters[0].Roster, name)
		return e != nil && h.in.Registers[seat].Committed.Members.Has(e.Slot)
	}
	for i := range n.lead.roster.Seats {
		e := &n.lead.roster.Seats[i]
		if n.lead.view.New.Has(e.Slot) && e.Name != h.cfg.Self.Name && !seated(e.Name) {
			others = append(others, e)
		}
	}
	return others
}
