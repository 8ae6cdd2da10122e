package survey

import (
	"context"
	"errors"
	"time"

	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
)

// DaemonsOf returns the daemons that can answer for a group, starting with its leader. The list may include this node.
// It is empty if this node does not know the leader, and must therefore ask through Upstream.
func (s *Survey) DaemonsOf(group uint16) (daemons []rules.Peer) {
	if group == s.Config.OwnGroup().ID && s.Register().State == rules.RegisterMember {
		if leader := s.RosterEntry(s.GroupStatus().Leader); leader != nil && leader.Name != s.Config.Node {
			daemons = append(daemons, leader.Peer)
		}
		return append(daemons, rules.Peer{Name: s.Config.Node})
	}
	upper := s.Host().UpperStatus()
	if upper == nil || group >= rules.FirstSeat || !upper.Members.Has(group) {
		return nil
	}
	if leader := upper.Roster.At(group); leader != nil {
		return s.delegates(*leader, rpc.ScopeGroup)
	}
	return nil
}

// attemptsInTime is the number of silent daemons that FastestAnswer tries before its time is over.
const attemptsInTime = 4

// FastestAnswer is like FirstAnswer, but does not let a silent daemon use up the time. It also asks the next daemon
// whenever a part of that time has passed. If all fail, it returns the first error.
func FastestAnswer[D any](ctx context.Context, daemons []rules.Peer, timeout time.Duration,
	ask func(context.Context, rules.Peer) (*D, error),
) (*D, error) {
	if len(daemons) == 0 {
		return nil, errors.New("this node knows no daemon to query")
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	type result struct {
		answer *D
		err    error
	}
	results := make(chan result, len(daemons))
	var errs []error
	for asked := 0; len(errs) < len(daemons); asked++ {
		if asked < len(daemons) {
			go func(daemon rules.Peer) {
				answer, err := ask(ctx, daemon)
				results <- result{answer, err}
			}(daemons[asked])
		}
		select {
		case r := <-results:
			if r.err == nil {
				return r.answer, nil
			}
			errs = append(errs, r.err)
		case <-time.After(timeout / attemptsInTime):
		case <-ctx.Done():
			return nil, append(errs, ctx.Err())[0]
		}
	}
	return nil, errs[0]
}
