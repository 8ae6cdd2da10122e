package rules

// Relay records the requests and replies that a member has relayed for one requester in its latest round. It has the
// layout of struct rc_relay in bpf/follower/relay.h.
//
// Relaying is a SWIM-style indirect probe, which keeps a broken path between two nodes from looking like a failure. If
// a direct heartbeat or probe gets no reply, the requester also sends it with FlagRelay and Via set. Both are covered
// by the authentication tag. The member in slot Via forwards the frame unchanged to slot To. The reply keeps the flag
// and Via, so it returns along the same path.
//
// Relaying can neither loop nor amplify traffic. A frame names exactly one relay, which forwards it to a different
// slot. The relay forwards only authenticated frames between two members of its view whose ballot is at least the one
// that it has promised. It forwards at most one request and one reply for each target in each round.
//
// Leases do not depend on the path of a frame. A relayed heartbeat is a copy of the round's heartbeat and has the same
// send time. Its reply is therefore on time only within one interval of the round, and the lease is measured from the
// member's first reply in that round. That is all that lease rules 1, 2 and 4 require.
type Relay struct {
	Incarnation uint64 // the incarnation of the relaying register
	Ballot      Ballot
	Round       uint64
	Asked       Bitmap // the members to which a request was relayed in this round
	Answered    Bitmap // the members whose reply was relayed back
}

// Relays holds the relay state for each requester, by slot.
type Relays [Slots]Relay

// Passes reports whether f is addressed to another member and names this register as its relay.
func (r *Register) Passes(f *Frame) bool {
	return f.Flags&FlagRelay != 0 && r.State == RegisterMember && f.Via == r.Slot && f.To != r.Slot &&
		f.Cluster == r.Cluster && f.Instance == r.Instance && f.Level == r.Level && f.Group == r.Group
}

// PassOn decides whether to relay a frame for which Passes returned true. If it sets Outcome.PassOn, the caller must
// forward the frame unchanged to slot f.To.
func (r *Register) PassOn(relays *Relays, f *Frame) Outcome {
	requester, member, answer := f.From, f.To, false
	switch f.Kind {
	case KindHeartbeat, KindProbe:
	case KindReply, KindAnswer:
		requester, member, answer = f.To, f.From, true
	default:
		return Outcome{Reason: ReasonBadKind}
	}
	members := &r.Committed.Members
	betweenMembers := max(f.From, f.To) < Slots && members.Has(f.From) && members.Has(f.To)
	if !betweenMembers || f.From == r.Slot || f.From == f.To {
		return Outcome{Reason: ReasonBadSlot}
	}
	x := &relays[requester]
	known := x.Incarnation == r.Incarnation
	same := known && f.Ballot == x.Ballot && f.Round == x.Round
	switch {
	case f.Ballot < r.Promised, !answer && known && f.Ballot < x.Ballot:
		return Outcome{Reason: ReasonOldBallot}
	case answer && (!same || !x.Asked.Has(member)):
		return Outcome{Reason: ReasonNotAsking}
	case !answer && known && f.Ballot == x.Ballot && f.Round < x.Round:
		return Outcome{Reason: ReasonOldRound}
	case !same:
		*x = Relay{Incarnation: r.Incarnation, Ballot: f.Ballot, Round: f.Round}
	}
	done := &x.Asked
	if answer {
		done = &x.Answered
	}
	if done.Has(member) {
		return Outcome{Reason: ReasonReplayed}
	}
	done.Set(member)
	return Outcome{Reason: ReasonRelayed, PassOn: true}
}
