package job

import (
	"context"
	"slices"
	"sync"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/policy"
)

// releaseCheckTime is the shortest time between two checks for released nodes. Many guards can exit together.
const releaseCheckTime = time.Second

// releasedNodes lists the nodes that the job has given back, as with `scontrol update NumNodes`. Such a node is not
// lost, even if it fails later. The list is safe for concurrent use.
type releasedNodes struct {
	mutex sync.Mutex
	nodes []int
}

// list returns the nodes in ascending order. The caller must not change the result.
func (r *releasedNodes) list() []int {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return r.nodes
}

func (r *releasedNodes) add(nodes []int) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.nodes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(r.nodes, nodes))))
}

// exclude returns those of the nodes that were not released.
func (r *releasedNodes) exclude(nodes []int) []int {
	released := r.list()
	return slices.DeleteFunc(slices.Clone(nodes), func(i int) bool { _, found := slices.BinarySearch(released, i); return found })
}

// watchReleases looks for released nodes whenever a guard exits, because Slurm ends the guard on such a node. A later
// check could mistake the node for a lost one if it has gone DOWN in the meantime.
func (r *launcherRunner) watchReleases(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-r.server.GuardExits:
			if status, err := r.plan.slurm.Status(ctx); err == nil {
				r.plan.findRemoved(ctx, status, &r.released)
				r.loop.Post(ctx, func(*policy.Input) {})
			}
			interruptible.Sleep(ctx, releaseCheckTime)
		case <-ctx.Done():
		}
	}
}
