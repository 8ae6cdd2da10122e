package policy

import (
	"fmt"
	"slices"
	"time"
)

// scheduler simulates a batch system that is quicker than Slurm. When it requeues the job, it kills the processes on
// the hosts that it reaches. It starts the job again as soon as it has not heard from the other hosts for Fence, and
// never cleans up there.
type scheduler struct {
	isRequeued  bool
	hasRunAgain bool
	isSilent    bool                  // isSilent is true if the scheduler answers no request for the allocation.
	removed     []int                 // removed lists the hosts that the scheduler has taken from the job.
	reachedAt   map[int]time.Duration // reachedAt holds the last time at which each host was connected.
}

// withScheduler puts the job into an allocation, and gives it few restarts so that it is often requeued.
func withScheduler(w *world) {
	w.Scheduled, w.Restarts, w.reachedAt = true, w.rand.IntN(3), map[int]time.Duration{}
}

// requeue carries out the request of a wrapper. Only a launcher waits until it reaches the scheduler.
func (w *world) requeue(x *wrapper) {
	w.when(func() bool { return x.Role != Launcher || w.hosts[x.host].down || w.isConnected(x.host) }, func() {
		if w.isConnected(x.host) && !w.isRequeued {
			w.logf("n%d requeues the job", x.host)
			w.isRequeued = true
		}
	})
}

func (w *world) readAllocation(x *wrapper, askedAt time.Duration) {
	w.after(w.upTo(3*tick), func() {
		x.in.Allocation = &Allocation{AskedAt: askedAt, Unanswered: w.isSilent}
		for i := range x.Nodes {
			if w.isConnected(x.host) && (w.isRequeued || slices.Contains(w.removed, x.hostOf(i))) {
				x.in.Allocation.Removed = append(x.in.Allocation.Removed, i)
			}
		}
		w.wakeSoon(x)
	})
}

// runScheduler advances a requeue, and fails if a rank of the old run can run beside the new one.
func (w *world) runScheduler() {
	if !w.Scheduled {
		return
	}
	isClear := w.isRequeued
	for i := range w.hosts {
		if w.isConnected(i) {
			w.reachedAt[i] = w.now
		} else if w.now < w.reachedAt[i]+w.Fence() {
			isClear = false
		}
	}
	for _, x := range w.wrappers {
		switch {
		case x.gone: // A guard leaves the processes alone that outlive the launcher's command.
		case w.hasRunAgain && x.alive && !x.paused && x.Role != Launcher && !w.isSuspended(x.host):
			w.err = fmt.Errorf("two copies: n%d runs the old job after the requeued one has started", x.host)
		case w.isRequeued && !w.hasRunAgain && w.isConnected(x.host):
			x.alive = false
			w.exit(x)
		}
	}
	w.hasRunAgain = w.hasRunAgain || isClear
}
