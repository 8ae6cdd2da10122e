package e2e

import (
	"context"
	"testing"
	"time"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/netlab"
)

// TestLossAtTheBridge checks that the lab's packet loss also applies to a node's XDP program. A node with total loss in
// either direction must be removed, and a loss rate of zero must have no effect.
func TestLossAtTheBridge(t *testing.T) {
	for name, loss := range map[string]struct{ to, from uint32 }{
		"to the node":   {netlab.TotalLoss, 0},
		"from the node": {0, netlab.TotalLoss},
	} {
		t.Run(name, retryOnStall(func(t T) {
			r := sharedCluster(t)
			victims := r.members(2)
			victim, spared := victims[0], victims[1]
			r.must(r.SetLoss(0, 0, spared))
			fault := plane.Now()
			r.must(r.SetLoss(loss.to, loss.from, victim))
			removal := r.removed(fault, victim)
			if got := removal.Record.Removed; len(got) != 1 || got[0] != victim {
				t.Errorf("removed %v, want just %s", got, victim)
			}
			r.agreed(r.without(victim)...)
			r.must(r.Heal(victim))
			r.agreed(r.Names()...)
		}))
	}
}

// TestLossKeepsNode checks that a node with 20% loss in each direction stays in the view. Without retries it would miss
// five consecutive rounds every few seconds, but the leader probes it again after each miss, also indirectly through
// other members.
func TestLossKeepsNode(t *testing.T) { retryOnStall(func(t T) { sharedCluster(t).lossKeepsNode() })(t) }

// lossKeepsNode applies loss to a member until ten of its replies have been relayed, and checks that it was not
// removed.
func (r *rig) lossKeepsNode() {
	r.Helper()
	began, victim := plane.Now(), r.members(1)[0]
	relayed := func() (n uint64) {
		for _, counted := range r.frameCounts() {
			n += counted[rules.ReasonRelayedReply.String()]
		}
		return n
	}
	before := relayed()
	r.must(r.SetLoss(netlab.TotalLoss/5, netlab.TotalLoss/5, victim))
	// Poll, because counters have no stream.
	for ctx := r.waitContext(); relayed() < before+10; time.Sleep(100 * time.Millisecond) {
		r.must(context.Cause(ctx))
	}
	r.must(r.Heal(victim))
	r.checkMembersUnchanged()
	r.checkNoRemovals(began)
}
