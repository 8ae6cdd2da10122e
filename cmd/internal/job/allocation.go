package job

import (
	"context"
	"slices"

	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
)

// This file reads which nodes Slurm still gives the job.

// readAllocation asks Slurm which nodes the job still has.
func (w *wrapper) readAllocation(ctx context.Context) policy.Allocation {
	status, err := w.plan.slurm.Status(ctx)
	if err != nil {
		return policy.Allocation{Unanswered: true}
	}
	return w.plan.allocationOf(ctx, status, &w.released, w.doubt.reason())
}

// readVerdict is like readAllocation, but also says who decides about a silent node.
func (w *wrapper) readVerdict(ctx context.Context) policy.Allocation {
	status, err := w.plan.slurm.Status(ctx)
	if err != nil {
		return policy.Allocation{Unanswered: true}
	}
	a := w.plan.allocationOf(ctx, status, &w.released, w.doubt.reason())
	a.IsEnding = status.IsCompleting && slices.Contains(status.Nodes, w.plan.slurmNames[w.plan.config.Self])
	a.IsHandled = w.plan.sequel(ctx) == slurm.Handles
	return a
}

// allocationOf translates what Slurm has reported about the job. It adds to the released nodes.
func (j jobPlan) allocationOf(ctx context.Context, status *slurm.Status, released *releasedNodes, doubt string) (a policy.Allocation) {
	a.Obstacle = j.obstacle(ctx, status.BatchHost != "", doubt)
	a.Removed = j.findRemoved(ctx, status, released)
	a.WasRequeued = status.WasRequeued
	var used []string
	if j.config.UsesSubset {
		steps, _ := j.slurm.Steps(ctx) // The machine repeats the question.
		for _, step := range steps {
			if step.IsOwn && !step.IsGuard && !step.IsPending {
				used = append(used, step.Nodes...)
			}
		}
	}
	slices.Sort(used)
	for i, name := range j.slurmNames {
		if _, found := slices.BinarySearch(used, name); found {
			a.Used = append(a.Used, i)
		}
		if name == status.BatchHost {
			a.Vital = append(a.Vital, i)
		}
	}
	slices.Sort(a.Used)
	return a
}

// findRemoved returns the nodes that Slurm has taken from the job. It records the other missing nodes as released,
// because Slurm takes a node only when it sets that node DOWN.
func (j jobPlan) findRemoved(ctx context.Context, status *slurm.Status, released *releasedNodes) (missing []int) {
	current := slices.Sorted(slices.Values(status.Nodes))
	for i, name := range j.slurmNames {
		if _, found := slices.BinarySearch(current, name); !found || status.WasRequeued {
			missing = append(missing, i)
		}
	}
	slices.Sort(missing)
	if status.WasRequeued || j.config.Role != policy.Launcher {
		return missing
	}
	missing = released.exclude(missing)
	if len(missing) > 0 {
		working := slices.Sorted(slices.Values(slurm.Working(ctx, j.slurmNamesOf(missing))))
		isDown := func(i int) bool { _, found := slices.BinarySearch(working, j.slurmNames[i]); return !found }
		released.add(slices.DeleteFunc(slices.Clone(missing), isDown))
	}
	return released.exclude(missing)
}
