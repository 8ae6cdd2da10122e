package rules

// A member that misses a round has not necessarily failed. Its link may be lossy, multicast may not reach it, or only
// its path to the leader may be broken. The leader therefore repeats each heartbeat for such a member, both directly
// and through other members, until the member replies directly again. A healthy group needs no retries.
//
// The number of retries follows from the rate of false removals. If each frame to or from a member is lost with
// probability p, a round trip fails with probability q = 1 - (1-p)^2. The same holds for a relayed round trip, because
// it uses the same lossy link. With n retries per round, the member misses the first of k rounds with probability q,
// and each further round with probability q^(n+1). At a rounds per second, the mean time between false removals is
//
//	1 / (a * (1-q) * q * q^((n+1)(k-1)))   seconds.
//
// For p = 0.2, k = 5 and an interval of 10 ms, that is 2.6 seconds with n = 0, 2.6 minutes with 1, 2.5 hours with 2, 6
// days with 3, and about a year with 4. For p = 0.05 and an interval of 1 ms, it is 2 minutes with n = 0, 16 days with
// 1, and practically forever with 4.
const (
	relaysPerRetry     = 3  // relays per member; with the direct retry, this makes n = 4
	maxFullyRelayed    = 8  // with more doubtful members than this, each gets only one relay
	maxRetriedPerRound = 32 // the limit of members retried per round; larger sets take turns
)

// Retries returns the copies of a heartbeat that must be sent to the doubtful members, directly and through relays.
// Each copy has the same round and send time as beat. The caller must send each copy to the slot that its Hop method
// returns.
func (a *Asking) Retries(heartbeat Frame) (retries []Frame) {
	doubtful, helpers := rotation(a.Doubtful, heartbeat.Round, maxRetriedPerRound), a.relaysFor(heartbeat.Round)
	for s := range doubtful.All() {
		f := heartbeat
		f.To = s
		retries = append(retries, f)
		for v := range helpers.All() {
			f.Flags, f.Via = heartbeat.Flags|FlagRelay, v
			retries = append(retries, f)
		}
	}
	return retries
}

// AsksThrough returns the members that serve as relays in the latest round.
func (a *Asking) AsksThrough() Bitmap { return a.relaysFor(a.Round) }

func (a *Asking) relaysFor(round uint64) Bitmap {
	if min(a.Doubtful.Len(), maxRetriedPerRound) > maxFullyRelayed {
		return rotation(a.Helpers, round, 1)
	}
	return rotation(a.Helpers, round, relaysPerRetry)
}

// Hop returns the slot to which the requester sends f. It is the relay if there is one.
func (f *Frame) Hop() uint16 {
	if f.Flags&FlagRelay != 0 {
		return f.Via
	}
	return f.To
}

// For returns the slot that should reply if f is sent to hop.
func (f *Frame) For(hop uint16) uint16 {
	if f.Flags&FlagRelay != 0 {
		return f.To
	}
	return hop
}

// rotation returns up to limit slots of a set for the given round. Each round continues where the previous one stopped.
func rotation(all Bitmap, round uint64, limit int) (selected Bitmap) {
	n := uint64(all.Len())
	if n <= uint64(limit) {
		return all
	}
	rank := n - round*uint64(limit)%n // the position of the lowest slot, relative to the start of this round's turn
	for s := range all.All() {
		if rank%n < uint64(limit) {
			selected.Set(s)
		}
		rank++
	}
	return selected
}
