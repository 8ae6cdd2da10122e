package torture

import (
	"context"
	"fmt"
	"slices"

	"rollcall/control/protocol"
	"rollcall/control/rules"
	"rollcall/view"
)

// checkLossyNode checks a node whose link has been losing most frames since the given time. If the node was removed, it
// must have been removed only once and must still be out of the view.
//
// Most of the node's RPCs are lost too. Once a join request reaches the leader, the node is on probation. If quarantine
// is disabled, removals are not counted and there is no probation, so there is nothing to check.
func (t *trial) checkLossyNode(name string, since rules.Time) error {
	// A stall of the host at the end of the scenario can leave the cluster without a leader for a moment.
	ctx, cancel := context.WithTimeoutCause(context.Background(), waitTimeout, fmt.Errorf("timed out after %v", waitTimeout))
	defer cancel()
	leader, err := t.leader(ctx)
	if err != nil {
		return fmt.Errorf("cannot check the state of %s: %w", name, err)
	}
	s := t.watch.State(leader)
	if s.View == nil {
		return fmt.Errorf("cannot check the state of %s because there is no leader", name)
	}
	removals := 0
	for _, e := range s.Events {
		if e.Top && e.Kind == protocol.EventInstalled.String() && since.Before(rules.Time(e.AtNS)) && slices.Contains(e.Removed, name) {
			removals++
		}
	}
	if removals == 0 {
		return nil
	}
	state := view.Absent
	for _, m := range s.View.Members {
		if m.Name == name {
			state = m.State
		}
	}
	t.count("removed and now "+state.String(), 1)
	if t.cluster.Options().Quarantine == 0 {
		return nil
	}
	return checkStaysOut(name, removals, state)
}

// checkStaysOut returns an error if the state is wrong for a lossy node with the given number of removals.
func checkStaysOut(name string, removals int, state view.State) error {
	switch state {
	case view.Gone, view.Absent, view.Probation, view.Quarantined:
	default:
		return fmt.Errorf("%s was removed and then admitted again (%s), although it still loses most frames", name, state)
	}
	if removals > 1 && state != view.Quarantined {
		return fmt.Errorf("%s was removed %d times, but should have stayed out after the first removal", name, removals)
	}
	return nil
}
