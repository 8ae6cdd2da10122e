package torture

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/control/rules"
	"rollcall/tests/lab/cluster"
	"rollcall/tests/lab/netlab"
	"rollcall/view/publish"
)

const (
	// gracePeriod is the default of the key grace_period. No shorter stall may cause a finding.
	gracePeriod = 10 * time.Second
	// findingLag is how long after the end of a fault a finding may still name it.
	findingLag = 10 * time.Second
	// namedWithin is the time within which a link that loses at least 5% must be named.
	namedWithin = 30 * time.Second
)

// anyPart is the key of damage for a fault that a finding may blame on any part of the network.
const anyPart = ""

// damage maps each node whose link had a lasting fault to the time at which the fault ended.
type damage map[string]time.Time

// markDamaged records that a lasting fault of a link ends now.
func (t *trial) markDamaged(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.damage[name] = time.Now()
}

// wrongVerdicts returns the findings that first appeared after began and that no fault explains.
func (d damage) wrongVerdicts(events map[string][]publish.EventDocument, began time.Time) []string {
	all := slices.Concat(slices.Collect(maps.Values(events))...)
	var wrong []string
	for _, e := range all {
		f := e.Finding
		if e.Kind != publish.EventDegraded || f.Since.Before(began) {
			continue
		}
		isDamaged := func(name string) bool { return f.Since.Before(d[name].Add(findingLag)) }
		isInnocent := func(name string) bool {
			if f.Code == publish.CodeUnsteady {
				return !wasRemoved(all, name, 0)
			}
			return !isDamaged(name)
		}
		isHostCheck := f.Code == publish.CodeCheckFailed || f.Code == publish.CodeCheckHung
		if isHostCheck || !isDamaged(anyPart) && (f.Scope != publish.ScopeNode || slices.ContainsFunc(f.Nodes, isInnocent)) {
			wrong = append(wrong, fmt.Sprintf("wrong verdict: %s (%s)", f, f.Evidence))
		}
	}
	slices.Sort(wrong)
	return slices.Compact(wrong)
}

func wasRemoved(events []publish.EventDocument, name string, since rules.Time) bool {
	return slices.ContainsFunc(events, func(e publish.EventDocument) bool {
		return e.Kind == "installed" && since.Before(rules.Time(e.AtNS)) && slices.Contains(e.Removed, name)
	})
}

// checkNamed checks that the leader reports a node with a lossy link as degraded, unless the node was removed or the
// scenario was too short. Without this check, a cluster that reports nothing would pass.
func (t *trial) checkNamed(name string, since rules.Time) error {
	state := t.watch.State(t.currentLeader())
	if t.plan.During <= namedWithin || state.View == nil || wasRemoved(state.Events, name, since) {
		return nil
	}
	if !slices.ContainsFunc(state.View.Findings, func(f publish.Finding) bool { return slices.Contains(f.Nodes, name) }) {
		return fmt.Errorf("no finding names the lossy link of %s after %v", name, t.plan.During)
	}
	t.count("link named", 1)
	return nil
}

// congested makes one link lose 20% of its frames in bursts of up to 5 s, with pauses of 5 to 10 s.
func congested(ctx context.Context, f *trial) error {
	name, err := f.member(ctx)
	random := rand.New(rand.NewPCG(f.plan.Seed, 2))
	upTo5s := func() time.Duration { return time.Duration(random.Int64N(int64(5 * time.Second))) }
	for err == nil && ctx.Err() == nil {
		if err := f.cluster.SetLoss(netlab.TotalLoss/5, netlab.TotalLoss/5, name); err != nil {
			return err
		}
		f.count("bursts", 1)
		cluster.Sleep(ctx, upTo5s())
		err = f.cluster.Heal(name)
		cluster.Sleep(ctx, 5*time.Second+upTo5s())
	}
	return err
}
