package world

import "rollcall/control/rules"

// Life identifies one lifetime of the cluster: an instance and a generation of its top level. At most one life may be
// active (G3).
type Life struct {
	Instance   uint32
	Generation uint16
}

// Before reports whether l is earlier than o.
func (l Life) Before(o Life) bool {
	return l.Instance < o.Instance || l.Instance == o.Instance && l.Generation < o.Generation
}

// LifeOf returns the life in which a register takes part.
func LifeOf(r *rules.Register) Life { return Life{r.Instance, r.Committed.Ballot.Generation()} }

// Vote holds a proposal, in the form in which a register first accepted it, and the slots that have accepted it.
type Vote struct {
	rules.Proposal
	Voters rules.Bitmap
	Late   rules.Bitmap // Late is the subset of Voters that voted after a later life of the cluster had begun.
}

// Is reports whether a is the same proposal, as G1 requires of two proposals with one ballot and sequence number. The
// proposal may have become its own anchor since it was first accepted.
func (v *Vote) Is(a rules.Proposal) bool {
	if a.Old == a.New {
		a.Old = v.Old
	}
	return v.Proposal == a
}

// Cast counts the vote of a slot.
func (v *Vote) Cast(slot uint16, late bool) {
	v.Voters.Set(slot)
	if late {
		v.Late.Set(slot)
	}
}

// Decided reports whether a joint quorum of the anchor and the new view has accepted the proposal. The caller defines
// what a quorum is.
func (v *Vote) Decided(quorum func(have, of rules.Bitmap) bool) bool {
	return quorum(v.Voters, v.Old) && quorum(v.Voters, v.New)
}

// DecidedLate reports whether the late votes alone form a joint quorum. With fewer late votes, no node can get a lease
// on the view.
func (v *Vote) DecidedLate(quorum func(have, of rules.Bitmap) bool) bool {
	return quorum(v.Late, v.Old) && quorum(v.Late, v.New)
}
