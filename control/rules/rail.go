package rules

// A rail is one of the networks that connect all nodes. Rail 0 of every node is on the same network, and so on. A
// request is sent on every rail that the receiver also has, and each copy is answered on the rail on which it arrived.
// One reply on any rail is enough, so the failure of a rail removes no node.
//
// A frame is identical on all rails. The receiver derives the rail from the destination address. A register answers the
// first copy of the latest heartbeat on each rail. A tally processes the first reply of a round, and records only the
// rail of later copies. Relayed frames do not count for any rail.
//
// A member has lost a rail if it has missed k rounds on that rail while replying on another. The loss is reported but
// has no other effect.

// noRail is the value of Frame.Rail for a request that a host delivers to itself.
const noRail = RailsMax

// resetRails is called for the first heartbeat of a ballot, whose round numbers start over. It marks every rail as
// having missed no round.
func (r *Register) resetRails(round uint64) {
	for i := range r.HeartbeatRails {
		r.HeartbeatRails[i] = round - 1
	}
}

// newByRail records that the latest heartbeat arrived on f's rail, and reports whether it is the first copy on that
// rail.
func (r *Register) newByRail(f *Frame) bool { return newByRail(&r.HeartbeatRails, f) }

// newByRail records that a reply arrived on f's rail, and reports whether its round is the highest so far on that rail.
func (h *Heard) newByRail(f *Frame) bool { return newByRail(&h.Rails, f) }

func newByRail(rails *[RailsMax]uint64, f *Frame) bool {
	if f.Rail == noRail || f.Flags&FlagRelay != 0 || int64(f.Round-rails[f.Rail]) <= 0 {
		return false
	}
	rails[f.Rail] = f.Round
	return true
}
