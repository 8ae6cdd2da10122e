package job

import (
	"context"
	"slices"
	"sync"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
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

// findRemoved returns the nodes that Slurm has taken from the job. It records the other missing nodes as released,
// because Slurm takes a node only when it sets that node DOWN.
func (s *setup) findRemoved(ctx context.Context, status *slurm.Status) (missing []int) {
	current := slices.Sorted(slices.Values(status.Nodes))
	for i, name := range s.slurmNames {
		if _, found := slices.BinarySearch(current, name); !found || status.WasRequeued {
			missing = append(missing, i)
		}
	}
	if slices.Sort(missing); status.WasRequeued || s.config.Role != policy.Launcher {
		return missing
	}
	if missing = s.released.exclude(missing); len(missing) > 0 {
		working := slices.Sorted(slices.Values(slurm.Working(ctx, s.slurmNamesOf(missing))))
		isDown := func(i int) bool { _, found := slices.BinarySearch(working, s.slurmNames[i]); return !found }
		s.released.add(slices.DeleteFunc(slices.Clone(missing), isDown))
	}
	return s.released.exclude(missing)
}

// watchReleases looks for released nodes whenever a guard exits, because Slurm ends the guard on such a node. A later
// check could mistake the node for a lost one if it has gone DOWN in the meantime.
func (w *wrapper) watchReleases(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-w.server.GuardExits:
			if status, err := w.slurm.Status(ctx); err == nil {
				w.findRemoved(ctx, status)
				w.loop.Post(ctx, func(*policy.Input) {})
			}
			interruptible.Sleep(ctx, releaseCheckTime)
		case <-ctx.Done():
		}
	}
}
