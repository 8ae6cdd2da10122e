package survey

import (
	"context"
	"time"

	"rollcall/cmd/internal/rpc"
)

// A daemon that has missed views learns what happened meanwhile from the daemons upstream. Those may have been away too,
// so each answer says whether it is provisional.

// Answer rates the result of a query to a daemon upstream. Higher is better.
type Answer int

// These are the ratings of an answer.
const (
	NoAnswer    Answer = iota // NoAnswer means that the query has failed.
	Incomplete                // Incomplete means that the answer lacks something that another daemon may know.
	Provisional               // Provisional means that the sender is still catching up.
	Final                     // Final means that the sender will learn nothing more.
)

// upstreamPeersMax is the number of daemons that AskUpstream queries.
const upstreamPeersMax = 4

// CatchUp calls fetch after each of the pauses, until it returns Final or ctx ends. It repeats the last pause until any
// answer arrives. The members of a group take turns, so each pause is longer by stagger for each slot.
func (s *Survey) CatchUp(ctx context.Context, pauses []time.Duration, stagger time.Duration, fetch func() Answer) {
	for round := 0; ; round++ {
		last := len(pauses) - 1
		select {
		case <-ctx.Done():
			return
		case <-time.After(pauses[min(round, last)] + time.Duration(s.Rank())*stagger):
		}
		answer := fetch()
		if answer == Final || (round >= last && answer != NoAnswer) {
			return
		}
	}
}

// AskUpstream queries one daemon upstream after another until an answer is at least Provisional, and returns the best
// rating. All queries share one deadline, so that the members of an overloaded leader do not turn to the contacts.
func (s *Survey) AskUpstream(ctx context.Context, ask func(ctx context.Context, daemon string) Answer) Answer {
	daemons := s.Upstream()
	if len(daemons) == 0 && s.GroupStatus().Leader == s.Config.Node { // No daemon knows more than this one.
		return Final
	}
	ctx, cancel := context.WithTimeout(ctx, Timeouts[rpc.ScopeGroup].One)
	defer cancel()
	best := NoAnswer
	for _, daemon := range daemons[:min(len(daemons), upstreamPeersMax)] {
		best = max(best, ask(ctx, daemon.RPC))
		if best >= Provisional || ctx.Err() != nil {
			break
		}
	}
	return best
}
