package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"rollcall/tests/lab/cluster"
)

// restarts is the maximum number of daemon restarts, and the number required in a scenario of one minute.
const restarts = 100

// restartsDone is the name of the counter of restarts.
const restartsDone = "restarts"

// requiredRestarts returns the minimum number of restarts for a scenario of the given length. Below one minute, it is
// proportional to the time that remains after the first daemons have restarted.
func requiredRestarts(during time.Duration) int {
	const first = 3 * time.Second // The first restarts can take this long on a busy host.
	return max(1, int(restarts*(min(during, time.Minute)-first)/(time.Minute-first)))
}

// restarted continuously restarts daemons, three at a time. It alternates between graceful restarts and SIGKILL. If the
// plan has a second build, each graceful restart switches builds.
func restarted(ctx context.Context, f *trial) error {
	const atOnce = 3
	names, err := f.members(ctx, len(f.faultCandidates())-1)
	if err != nil {
		return err
	}
	own := len(names) / atOnce // Each worker has its own nodes.
	demand := requiredRestarts(f.plan.During)
	var wg sync.WaitGroup
	errs := make([]error, atOnce)
	for w := range atOnce {
		wg.Go(func() {
			for i := 0; i*atOnce+w < restarts; i++ {
				again := f.killAndRestart
				if (i%own+i/own)%2 == 0 {
					again = f.restartGracefully
				}
				err := again(ctx, names[w*own+i%own])
				if ctx.Err() != nil {
					return
				}
				if err != nil {
					errs[w] = err
					return
				}
				f.count(restartsDone, 1)
			}
		})
	}
	wg.Wait()
	<-ctx.Done()
	if n := f.counters[restartsDone]; n < demand {
		errs = append(errs, fmt.Errorf("only %d daemons were restarted, but %d are required", n, demand))
	}
	return errors.Join(errs...)
}

// killAndRestart kills a node's daemon and starts it again.
func (t *trial) killAndRestart(ctx context.Context, name string) error {
	return t.restart(ctx, syscall.SIGKILL, name)
}

// restartGracefully restarts a node's daemon with SIGTERM. If the plan has a second build, the daemon switches builds.
func (t *trial) restartGracefully(ctx context.Context, name string) error {
	if t.plan.Upgrade == "" {
		return t.restart(ctx, syscall.SIGTERM, name)
	}
	n, err := t.cluster.Node(name)
	if err != nil {
		return err
	}
	before, err := n.Client().Status(ctx)
	if err != nil {
		return err
	}
	build := t.plan.Upgrade
	if n.Binary() == build {
		build = t.cluster.Options().Daemon
	}
	n.SetBinary(build)
	if err := t.restart(ctx, syscall.SIGTERM, name); err != nil {
		return err
	}
	after, err := n.Client().Status(ctx)
	if err != nil {
		return err
	}
	if after.Version == before.Version {
		return fmt.Errorf("%s still runs version %s after its upgrade to %s", name, after.Version, build)
	}
	t.count("upgrades", 1)
	return nil
}

// upgradePath checks that the second build exists and returns its absolute path.
func upgradePath(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("find the build to upgrade to: %w; build it with: make torture", err)
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return "", fmt.Errorf("find the build to upgrade to: %w", err)
	}
	return path, nil
}

// restart terminates a node's daemon with a signal, starts it again, and waits until it has a valid view.
func (t *trial) restart(ctx context.Context, s syscall.Signal, name string) error {
	until := func(what string, ok func(cluster.NodeState) bool) error {
		return t.watch.UntilAll(ctx, name+what, nil, func(map[string]cluster.NodeState) bool { return ok(t.watch.State(name)) })
	}
	if err := t.cluster.Terminate(s, name); err != nil {
		return err
	}
	t.peers.Terminate(s, name)
	if err := t.peers.Start(name); err != nil {
		return err
	}
	if err := until(" has exited", func(s cluster.NodeState) bool { return s.View == nil && s.Err != nil }); err != nil {
		return err
	}
	if err := t.cluster.Start(name); err != nil {
		return err
	}
	return until(" has a valid view again", func(s cluster.NodeState) bool { return s.View != nil && s.View.Valid })
}
