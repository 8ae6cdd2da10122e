package torture

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"rollcall/tests/lab/cluster"
)

// Heads is the number of head nodes in a cluster that has any. With fewer, many faults of the leader would cost the
// whole cluster its view, and the scenarios could not check that crashes are still detected.
const Heads = 3

// workOnHeads reboots, crashes, reinstalls, rolls back and replaces head nodes in a random order, until the scenario
// ends and at least once each. Finally all head nodes lose power together. No other node may get a new incarnation.
func workOnHeads(ctx context.Context, f *trial) error {
	random, heads := rand.New(rand.NewPCG(f.plan.Seed, 3)), f.cluster.Heads()
	uncanceled := context.WithoutCancel(ctx)
	defer f.autoReadmit(uncanceled, f.cluster.Names()...)()
	if err := f.takeSnapshots(uncanceled); err != nil {
		return err
	}
	stayOff := func() { time.Sleep(time.Duration(random.Int64N(int64(time.Second)))) }
	for first := true; first || ctx.Err() == nil; first = false {
		for _, i := range random.Perm(len(cluster.HeadSteps)) {
			step, head := cluster.HeadSteps[i], heads[random.IntN(len(heads))]
			work := func(ctx context.Context) error { return f.cluster.WorkOnHead(ctx, step, head, stayOff) }
			if err := f.loseHeads(uncanceled, fmt.Sprintf("%s of %s", step, head), work, head); err != nil {
				return err
			}
			f.count("steps", 1)
		}
	}
	failPower := func(context.Context) error {
		err := f.cluster.Kill(heads...)
		stayOff()
		return errors.Join(err, f.cluster.Boot(heads...))
	}
	return f.loseHeads(uncanceled, "power failure of all head nodes", failPower, heads...)
}

// takeSnapshots saves the disks of the head nodes while they write nothing.
func (t *trial) takeSnapshots(ctx context.Context) error {
	if _, err := t.waitForSeatsAndView(ctx); err != nil {
		return err
	}
	return t.cluster.Snapshot(t.cluster.Heads()...)
}

// loseHeads calls work, which takes the given head nodes away and boots them again, and checks that the cluster
// recovers.
func (t *trial) loseHeads(ctx context.Context, step string, work func(context.Context) error, heads ...string) error {
	const timeout = 2 * waitTimeout // A replacement changes the founders twice.
	before, err := t.waitForSeatsAndView(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", step, err)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %v", timeout))
	defer cancel()
	t.beginOutage(heads...)
	if err := work(ctx); err != nil {
		return fmt.Errorf("%s: %w", step, err)
	}
	after, err := t.waitAllAlive(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", step, err)
	}
	t.endOutage(heads...)
	t.compareIncarnations(step, before, after, heads)
	return nil
}

// cutOffByUplink returns the nodes that lose the quorum of the top level if the uplink of a group fails. The head nodes
// are a quorum by themselves, so their uplink cuts all other nodes off.
func (t *trial) cutOffByUplink(group []string) []string {
	if slices.Equal(group, t.cluster.Heads()) {
		return cluster.Without(t.cluster.Names(), group...)
	}
	return group
}
