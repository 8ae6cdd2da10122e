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
const together = 15 * time.Second

// randomOutages repeatedly makes random nodes lose power or leave, and return. Each time, all nodes must share one
// valid view soon after the last one is back.
func powerless(ctx context.Context, f *field) error {
	random, names := rand.New(rand.NewPCG(f.plan.Seed, 0)), f.cluster.Names()
	whole := context.WithoutCancel(ctx)
	defer f.letBackIn(whole, names...)()
	for ctx.Err() == nil {
		story := scenarios.Random(random, names)
		if err := f.liveThrough(whole, story); err != nil {
			return fmt.Errorf("%s: %w", story, err)
		}
		f.note("outages", 1)
	}
	return nil
}

// runOutages applies a scenario and checks that the cluster recovers.
func (f *field) liveThrough(ctx context.Context, story scenarios.Story) error {
	before, err := f.settled(ctx)
	if err != nil {
		return err
	}
	away, _ := story.Away()
	lost := withoutQuorum(f.cluster.Groups(), away)
	f.unreachable(lost...)
	for _, step := range story {
		if step.Verb == "off" {
			f.peers.End(syscall.SIGKILL, step.Names...)
		}
		if err := f.cluster.Happen(ctx, step); err != nil {
			return err
		}
		if step.Verb == "on" {
			if err := f.peers.Start(step.Names...); err != nil {
				return err
			}
		}
	}
	after, err := f.settled(ctx)
	if err != nil {
		return err
	}
	f.reachable(f.cluster.Names()...)
	return keptIncarnations(before, after, lost)
}

// waitAllAlive waits until all nodes share one valid view and report each other as alive.
func (f *field) settled(ctx context.Context) (*publish.Document, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, together, fmt.Errorf("timed out after %v", together))
	defer cancel()
	return f.watch.Settled(ctx, f.cluster.Names()...)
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

// checkIncarnations returns an error if a node that is not listed in lost has a new incarnation.
func keptIncarnations(before, after *publish.Document, lost []string) error {
	now := map[string]string{}
	for _, m := range after.Members {
		now[m.Name] = m.Incarnation
	}
	for _, m := range before.Members {
		if now[m.Name] != m.Incarnation && !slices.Contains(lost, m.Name) {
			return fmt.Errorf("%s never went down, but has incarnation %s instead of %s", m.Name, now[m.Name], m.Incarnation)
		}
	}
	return nil
}
