package leader

import (
	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// A lease from the level above is valid for the epoch that the heartbeat carries with it. That is not enough if a group
// below the top level removes a child's leader and then reassigns the slot. The current epoch may still contain the
// removed leader's group, while the next epoch, without that group, is about to be decided and does not wait for the
// new holder's lease.
//
// A leader below the top level therefore extends no lease in a slot until the epoch in its heartbeats contains the last
// view in which the slot was free, or a later view. This costs no availability, because the new holder is not in the
// epoch until then.

// reassignedSlots returns the slots that were reassigned after the view of this group that the current epoch
// contains.
func (p *proposer) reassignedSlots(n *member.State) (b rules.Bitmap) {
	v := n.Children
	if v == nil || v.IsTop {
		return b
	}
	known := uint64(0)
	if g := v.InEpoch; g != nil && g.Generation == p.ballot.Generation() {
		known = g.Seq
	}
	for s := p.view.New.First(); s < rules.FirstSeat; s = p.view.New.Next(s + 1) {
		if p.slotHeldSince(s) > known+1 {
			b.Set(s)
		}
	}
	return b
}

// slotHeldSince returns the sequence number of the view since which a slot has been occupied, as far as this leader
// knows.
func (p *proposer) slotHeldSince(slot uint16) uint64 {
	if s, ok := p.tenures[slot]; ok {
		return s.seq
	}
	return p.startSeq
}

// firstChildGeneration returns the first generation that this generation of a parent group may assign to its
// children.
func (p *proposer) firstChildGeneration() int {
	return 1 + (max(int(p.ballot.Generation()), 1)-1)*GenerationsPerParent
}

// GenerationsPerParent is how many generations of one child group a parent below the top level can assign during one
// of its own generations.
const GenerationsPerParent = 64

// MustReform reports whether a child group that was out of the view must be re-formed before it returns. That is
// required if there are virtual clusters, because other hosts may run the group's VMs by now, and only a new
// generation permanently fences the old hosts (virtual.Home). After a restart of the top level it applies to every
// group, because the last decisions before the restart may be unknown.
func (p *proposer) MustReform(r *rules.Roster, slot uint16, ballot rules.Ballot) bool {
	if len(r.Virtual) == 0 || slot >= rules.FirstSeat || p.InView().Has(slot) || ballot == 0 {
		return false
	}
	entry := r.At(slot)
	return int(ballot.Generation()) < p.firstChildGeneration() || entry != nil && ballot.Generation() == entry.Below.Generation()
}
