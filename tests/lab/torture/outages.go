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

// together is how long all nodes may take to agree after the last is back. Their daemons load their programs then.
const together = 15 * time.Second

// powerless has any hosts lose their power or leave by order, and come back, again and again. Each time all must be in
// one valid view soon after the last is back.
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

// liveThrough has a story happen, and judges how the nodes come together.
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

// settled waits until all nodes see each other alive in one valid view.
func (f *field) settled(ctx context.Context) (*publish.Document, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, together, fmt.Errorf("not within %v", together))
	defer cancel()
	return f.watch.Settled(ctx, f.cluster.Names()...)
}

// withoutQuorum adds to those that are away the others of groups that may have no quorum without them: these are out of
// the view until their group is formed anew.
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

// keptIncarnations says which nodes are not who they were, though neither they nor their groups were lost.
func keptIncarnations(before, after *publish.Document, lost []string) error {
	now := map[string]string{}
	for _, m := range after.Members {
		now[m.Name] = m.Incarnation
	}
	for _, m := range before.Members {
		if now[m.Name] != m.Incarnation && !slices.Contains(lost, m.Name) {
			return fmt.Errorf("%s was never away, and is %s after %s", m.Name, now[m.Name], m.Incarnation)
		}
	}
	return nil
}
