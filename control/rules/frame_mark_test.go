package rules

import "testing"

// TestMarksOfNearbyBallotsDiffer covers the ballots that may follow each other at the top level, also across restarts.
func TestMarksOfNearbyBallotsDiffer(t *testing.T) {
	owners := map[uint16]Ballot{}
	for generation := uint16(1); generation <= 8; generation++ {
		for term := uint32(1); term <= 500; term++ {
			for slot := uint16(FirstSeat); slot < Slots; slot++ {
				b := NewBallot(generation, term, slot)
				mark := ConfirmedUnder(b)
				if other, taken := owners[mark]; taken || mark == Provisional || mark < confirmed {
					t.Fatalf("ballot %v has the mark %#x, which is reserved or belongs to %v", b, mark, other)
				}
				owners[mark] = b
			}
		}
	}
}
