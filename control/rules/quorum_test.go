package rules

import (
	"testing"

	"pgregory.net/rapid"
)

func TestQuorumTable(t *testing.T) {
	for _, c := range []struct {
		name string
		have Bitmap
		of   Bitmap
		want bool
	}{
		{"no votes, no voters", Bitmap{}, Bitmap{}, false},
		{"votes, but no voters", Of(1, 2), Bitmap{}, false},
		{"one of one", Of(7), Of(7), true},
		{"none of one", Of(8), Of(7), false},
		{"the lower of two", Of(3), Of(3, 9), true},
		{"the higher of two", Of(9), Of(3, 9), false},
		{"two of three", Of(5, 6), Of(4, 5, 6), true},
		{"one of three, the lowest", Of(4), Of(4, 5, 6), false},
		{"half of four with the lowest", Of(0, 3), Of(0, 1, 2, 3), true},
		{"half of four without it", Of(1, 3), Of(0, 1, 2, 3), false},
		{"non-members do not count", Of(0, 10, 11, 12), Of(0, 1, 2), false},
		{"across words", Of(0, 64, 255), Of(0, 64, 128, 192, 255), true},
	} {
		if got := Quorum(c.have, c.of); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

// TestOnlySeatsVoteAboveLevelZero checks that only slots 248 to 255 vote above level 0, and that these slots are not
// special at level 0.
func TestOnlySeatsVoteAboveLevelZero(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		have, members := slotSets().Draw(t, "have"), slotSets().Draw(t, "members")
		if Decides(0, have, members) != Quorum(have, members) {
			t.Fatal("at level 0, every member must vote")
		}
		level := rapid.Uint8Range(1, Levels-1).Draw(t, "level")
		var seats Bitmap
		for s := members.Next(FirstSeat); s < Slots; s = members.Next(s + 1) {
			seats.Set(s)
		}
		if Voters(level, members) != seats || Decides(level, have, members) != Quorum(have, seats) {
			t.Fatalf("voters of %v are %v", members, Voters(level, members))
		}
	})
	if Decides(1, Of(0, 1, 2), Of(0, 1, 2)) || !Decides(1, Of(248), Of(0, 1, 2, 248)) {
		t.Error("the leaders of child groups must not count toward a quorum")
	}
}

// TestQuorumsIntersect checks the property on which safety depends: any two quorums of a set have a voter in common.
func TestQuorumsIntersect(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		of := slotSets().Draw(t, "of")
		a, b := of, of
		for s := range of.All() { // Shrink both sets to about half.
			switch rapid.IntRange(0, 3).Draw(t, "removed from") {
			case 0:
				a.Clear(s)
			case 1:
				b.Clear(s)
			case 2:
				a.Clear(s)
				b.Clear(s)
			}
		}
		if Quorum(a, of) && Quorum(b, of) && a.And(b).Empty() {
			t.Fatalf("quorums %v and %v of %v do not intersect", a, b, of)
		}
	})
}

// TestExactlyOneSideHasQuorum checks that exactly one side of any two-way partition has a quorum, whatever the group's
// size.
func TestExactlyOneSideHasQuorum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		of, have := slotSets().Draw(t, "of"), slotSets().Draw(t, "have")
		if of.Empty() {
			return
		}
		if Quorum(have, of) == Quorum(of.Minus(have), of) {
			t.Fatalf("%v of %v", have, of)
		}
		if Quorum(have, of) && !Quorum(have.Or(Of(of.First())), of) {
			t.Fatalf("adding a voter destroys the quorum %v of %v", have, of)
		}
	})
}
