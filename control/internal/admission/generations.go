package admission

import (
	"rollcall/control/internal/consensus"
	"rollcall/control/internal/member"
	"rollcall/control/rules"
)

// The leader of the group above gives generations, and gives none of a group twice (G1). The roster that appoints a
// host to form the group also names the generation, and a quorum holds that roster before the host begins. So later
// leaders of the same generation above know the highest that was given.
//
// When the group above itself begins anew, its leader may not know them: all registers there may be lost, or those
// that are left never saw the last rosters. So each generation above has a range of its own to give, and the top all
// that come after its own first.
//
// Where a range is used up the group stays without a leader, and everybody who asks is told so. The group above could
// be formed anew, but until that was done all its other groups would be in no view.

// NextGeneration returns the generation in which a child group would be re-formed, or 0 if none is left.
func (l *Admitter) NextGeneration(n *member.State, slot uint16) uint16 {
	first, last := l.proposer.FirstChildGeneration(), 1<<16-1
	if !n.Children.IsTop {
		last = min(last, first+consensus.GenerationsPerParent-1)
	}
	r, _ := l.NewestRoster()
	if entry := r.At(slot); entry != nil {
		first = max(first, int(entry.Below.Generation())+1)
	}
	if first > last {
		return 0
	}
	return uint16(first)
}

// Appoint chooses a host to re-form a child group in its next generation. The host takes the group's slot, and
// starts once the view that includes it is decided.
func (l *Admitter) Appoint(n *member.State, p rules.Peer, slot uint16) {
	if g := l.NextGeneration(n, slot); g != 0 {
		l.Enqueue(n, Applicant{Peer: p, Slot: slot, ChildBallot: rules.NewBallot(g, 0, 0)})
	}
}

// displaces reports whether an applicant leads a later generation of its group than the leader that has the slot.
// That happens where this group was formed anew and the earlier leader asked first. The lease of that one has to end
// before the applicant gets the slot.
func (l *Admitter) displaces(p *Applicant) bool {
	if p.Slot >= rules.Slots || !l.proposer.InView().Has(p.Slot) {
		return false
	}
	entry := l.proposer.Roster.At(p.Slot)
	return entry != nil && entry.Below.Generation() < p.ChildBallot.Generation()
}

// Displaced returns the slots whose holders must give way to the leader of a later generation.
func (l *Admitter) Displaced() (b rules.Bitmap) {
	for i := range l.Batch.Queue {
		if p := &l.Batch.Queue[i]; l.displaces(p) {
			b.Set(p.Slot)
		}
	}
	return b
}
