package control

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

// generationsEach is how many generations of one group below can be given in one generation of a group that is not
// the top.
const generationsEach = 64

// nextGeneration is the one that a group below is to be formed in; 0: there is none left to give.
func (l *admitter) nextGeneration(n *member, slot uint16) uint16 {
	first, last := l.firstGeneration(), 1<<16-1
	if !n.branch.top {
		last = min(last, first+generationsEach-1)
	}
	r, _ := l.newest()
	if entry := r.At(slot); entry != nil {
		first = max(first, int(entry.Below.Generation())+1)
	}
	if first > last {
		return 0
	}
	return uint16(first)
}

// firstGeneration is the first that this generation of a group above level 0 gives to groups below.
func (l *proposer) firstGeneration() int {
	return 1 + (max(int(l.ballot.Generation()), 1)-1)*generationsEach
}

// appoint has a host form a group of the level below that has no leader, in the next generation. The host takes the
// group's slot like a leader, and begins when the view with it is decided.
func (l *admitter) appoint(n *member, p Peer, slot uint16) {
	if g := l.nextGeneration(n, slot); g != 0 {
		l.enqueue(n, applicant{Peer: p, slot: slot, below: NewBallot(g, 0, 0)})
	}
}

// displaces reports whether an applicant leads a later generation of its group than the leader that has the slot.
// That happens where this group was formed anew and the earlier leader asked first. The lease of that one has to end
// before the applicant gets the slot.
func (l *admitter) displaces(p *applicant) bool {
	if p.slot >= Slots || !l.inView().Has(p.slot) {
		return false
	}
	entry := l.roster.At(p.slot)
	return entry != nil && entry.Below.Generation() < p.below.Generation()
}

// displaced are the slots whose leaders give way to leaders of later generations.
func (l *admitter) displaced() (b Bitmap) {
	for i := range l.adm.asked {
		if p := &l.adm.asked[i]; l.displaces(p) {
			b.Set(p.slot)
		}
	}
	return b
}
