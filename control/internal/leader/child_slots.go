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
	for s := range p.view.New.Groups() {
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
