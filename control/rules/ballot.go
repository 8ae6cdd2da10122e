package rules

import "fmt"

// Ballot is a Paxos ballot number, which gives its owner the right to propose views in a group. From most to least
// significant, it consists of a 16-bit generation, a 32-bit term and a 16-bit slot. A higher ballot always wins, and
// zero is lower than any real ballot.
type Ballot uint64

// GenerationsPerParent is how many generations of each child group one generation of their parent owns.
const GenerationsPerParent = 64

// NewBallot builds a ballot from its three parts.
func NewBallot(generation uint16, term uint32, slot uint16) Ballot {
	return Ballot(uint64(generation)<<48 | uint64(term)<<16 | uint64(slot))
}

// Generation returns the ballot's generation, which increases when a group is re-formed after losing its quorum.
func (b Ballot) Generation() uint16 { return uint16(b >> 48) }

// Term returns the ballot's term, which each candidate increases.
func (b Ballot) Term() uint32 { return uint32(b >> 16) }

// Slot returns the slot of the candidate or leader that owns the ballot.
func (b Ballot) Slot() uint16 { return uint16(b) }

// String formats the ballot as generation.term.slot.
func (b Ballot) String() string {
	return fmt.Sprintf("%d.%d.%d", b.Generation(), b.Term(), b.Slot())
}
