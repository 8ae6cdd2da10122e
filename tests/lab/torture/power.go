package torture

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"rollcall/tests/lab/scenarios"
	"rollcall/view/publish"
)

// convergeTimeout is how long the nodes may take to agree after the last one returns. It includes the time to load the
// BPF programs.
const convergeTimeout = 15 * time.Second

// randomOutages repeatedly makes random nodes lose power or leave, and return. Each time, all nodes must share one
// valid view soon after the last one is back.
func randomOutages(ctx context.Context, f *trial) error {
	random, names := rand.New(rand.NewPCG(f.plan.Seed, 0)), f.cluster.Names()
	uncanceled := context.WithoutCancel(ctx)
	defer f.autoReadmit(uncanceled, names...)()
	for ctx.Err() == nil {
		steps := scenarios.Random(random, names)
		if err := f.runOutages(uncanceled, steps); err != nil {
			return fmt.Errorf("%s: %w", steps, err)
		}
		f.count("outages", 1)
	}
	return nil
}

// runOutages applies a scenario and checks that the cluster recovers.
func (t *trial) runOutages(ctx context.Context, steps scenarios.Scenario) error {
	before, err := t.waitAllAlive(ctx)
	if err != nil {
		return err
	}
	away, _ := steps.Away()
	lost := withoutQuorum(t.cluster.Groups(), away)
	t.beginOutage(lost...)
	for _, step := range steps {
		if step.Verb == "off" {
			t.peers.Terminate(syscall.SIGKILL, step.Names...)
		}
		if err := t.cluster.ApplyStep(ctx, step); err != nil {
			return err
		}
		if step.Verb == "on" {
			if err := t.peers.Start(step.Names...); err != nil {
				return err
			}
		}
	}
	after, err := t.waitAllAlive(ctx)
	if err != nil {
		return err
	}
	t.endOutage(t.cluster.Names()...)
	t.compareIncarnations(steps.String(), before, after, lost)
	return nil
}

// waitAllAlive waits until all nodes share one valid view and report each other as alive.
func (t *trial) waitAllAlive(ctx context.Context) (*publish.Document, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, convergeTimeout, fmt.Errorf("timed out after %v", convergeTimeout))
	defer cancel()
	return t.watch.AllAlive(ctx, t.cluster.Names()...)
}

// withoutQuorum returns the nodes in away, plus all other members of groups that may lose their quorum without them.
// Those members leave the view until their group is re-formed.
func withoutQuorum(groups [][]string, away []string) (names []string) {
	for _, group := range groups {
		gone := slices.DeleteFunc(slices.Clone(group), func(name string) bool { return !slices.Contains(away, name) })
		if 2*len(gone) >= len(group) {
			gone = group
		}
		names = append(names, gone...)
	}
	return names
}
