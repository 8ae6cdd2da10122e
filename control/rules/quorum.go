package rules

// Quorum reports whether have contains a quorum of the voters in of. A quorum is more than half of the voters, or
// exactly half if it includes the lowest slot. Any two quorums of the same set intersect. The empty set has no quorum.
func Quorum(have, of Bitmap) bool {
	h, n := have.And(of).Len(), of.Len()
	winsTie := 2*h == n && n > 0 && have.Has(of.First())
	return 2*h > n || winsTie
}

// Voters returns the members that vote. At level 0 all members vote, and above it only those in seats. The leaders of
// child groups do not vote, because they change often and a new leader does not know its predecessor's votes. If they
// voted, a cluster of two groups could stop permanently when one group leader failed.
func Voters(level uint8, members Bitmap) Bitmap {
	if level == 0 {
		return members
	}
	return Bitmap{FirstSeat / 64: members[FirstSeat/64] &^ (1<<(FirstSeat%64) - 1)}
}

// Decides reports whether have contains a quorum of the voters among the members of a group at the given level.
func Decides(level uint8, have, members Bitmap) bool { return Quorum(have, Voters(level, members)) }
