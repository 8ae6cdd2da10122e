package leader

import (
	"rollcall/control/internal/member"
	"rollcall/control/internal/record"
	"rollcall/control/rules"
)

// The leader of the parent group assigns the generations of its child groups, and must never assign one twice (G1). The
// roster that appoints a host to re-form a group also names the generation, and a quorum holds that roster before the
// host starts. Every later leader in the same parent generation therefore knows the highest assigned generation.
//
// When the parent itself starts a new generation, that knowledge may be lost: all its registers may be gone, or the
// survivors may have missed the last rosters. Each parent generation therefore assigns from its own range. Only the
// root can enter further ranges, once the founders have recorded that (see numbers.go in package record).
//
// If no generation is left, the child group stays without a leader, and nodes that ask get that as the reason.

// NextGeneration returns the generation in which a child group would be re-formed, or 0 if none is left.
func (ad *admitter) NextGeneration(n *member.State, slot uint16) uint16 {
	first, last := record.FirstChildGeneration(ad.proposer.ballot.Generation()), 1<<16-1
	if !n.Children.IsTop {
		last = min(last, first+record.GenerationsPerParent-1)
	}
	r, _ := ad.NewestRoster()
	if entry := r.At(slot); entry != nil {
		first = max(first, int(entry.Below.Generation())+1)
	}
	if first = max(first, int(ad.supersededBy[slot])); first > last {
		return 0
	}
	return uint16(first)
}

// Appoint chooses a host to re-form a child group in its next generation. The host takes the group's slot, and
// starts once the view that includes it is decided.
func (ad *admitter) Appoint(n *member.State, p rules.Peer, slot uint16) {
	if g := ad.NextGeneration(n, slot); g != 0 && ad.isReserved(n, record.OwnerOfGeneration(g), ad.proposer.view.New) {
		ad.enqueue(n, applicant{Peer: p, slot: slot, childBallot: rules.NewBallot(g, 0, 0)})
	}
}

// isReserved reports whether groups may use the range of generations that belongs to owner. If the range is new, the
// voters in holders must include a majority of the founders, because they store it with the roster.
func (ad *admitter) isReserved(n *member.State, owner uint16, holders rules.Bitmap) bool {
	p := ad.proposer
	return !n.HasFounders() || owner <= max(p.ballot.Generation(), 1, record.OwnerOfGenerations(p.roster)) ||
		n.Cfg.HasFounderMajority(p.roster, holders)
}

// displaces reports whether an applicant leads a later generation of its group than the slot's current holder. That
// happens if the parent was re-formed and the leader of the earlier generation asked first. The holder's lease must end
// before the applicant gets the slot.
func (ad *admitter) displaces(p *applicant) bool {
	if p.slot >= rules.Slots || !ad.proposer.InView().Has(p.slot) {
		return false
	}
	entry := ad.proposer.roster.At(p.slot)
	return entry != nil && entry.Below.Generation() < p.childBallot.Generation()
}

// displaced returns the slots whose holders must give way to the leader of a later generation.
func (ad *admitter) displaced() (b rules.Bitmap) {
	for i := range ad.batch.queue {
		if p := &ad.batch.queue[i]; ad.displaces(p) {
			b.Set(p.slot)
		}
	}
	return b
}
