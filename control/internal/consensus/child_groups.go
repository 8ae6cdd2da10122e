package consensus

import (
	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// A lease from above vouches for the epoch that is told with it. That is not enough where a group below the top
// removes a leader from a slot and gives the slot again: the current epoch may still hold the group of the removed
// leader, while the next epoch, without it, is about to be decided and waits for nobody. So a leader below the top
// extends no lease in a slot before the epoch that it tells of holds the last view in which the slot was free, or a
// later one. That costs nothing: until then the new holder is not in the epoch anyway.

// ReassignedSlots returns the slots that were reassigned after the view of this group that the current epoch
// contains.
func (l *Proposer) ReassignedSlots(n *member.State) (b rules.Bitmap) {
	v := n.Children
	if v == nil || v.IsTop {
		return b
	}
	known := uint64(0)
	if g := v.InEpoch; g != nil && g.Generation == l.Ballot.Generation() {
		known = g.Seq
	}
	for s := l.View.New.First(); s < rules.FirstSeat; s = l.View.New.Next(s + 1) {
		if l.SlotHeldSince(s) > known+1 {
			b.Set(s)
		}
	}
	return b
}

// SlotHeldSince returns the sequence number of the view since which a slot has been occupied, as far as this leader
// knows.
func (l *Proposer) SlotHeldSince(slot uint16) uint64 {
	if s, ok := l.Tenures[slot]; ok {
		return s.Seq
	}
	return l.StartSeq
}

// FirstChildGeneration returns the first generation that this generation of a parent group may assign to its
// children.
func (l *Proposer) FirstChildGeneration() int {
	return 1 + (max(int(l.Ballot.Generation()), 1)-1)*GenerationsPerParent
}

// GenerationsPerParent is how many generations of one child group a parent below the top level can assign during one
// of its own generations.
const GenerationsPerParent = 64

// MustReform reports whether a child group that was out of the view must be re-formed before it returns. That is
// required if there are virtual clusters, because other hosts may run the group's VMs by now, and only a new
// generation permanently fences the old hosts (virtual.Home). After a restart of the top level it applies to every
// group, because the last decisions before the restart may be unknown.
func (l *Proposer) MustReform(r *rules.Roster, slot uint16, ballot rules.Ballot) bool {
	if len(r.Virtual) == 0 || slot >= rules.FirstSeat || l.InView().Has(slot) || ballot == 0 {
		return false
	}
	entry := r.At(slot)
	return int(ballot.Generation()) < l.FirstChildGeneration() || entry != nil && ballot.Generation() == entry.Below.Generation()
}
