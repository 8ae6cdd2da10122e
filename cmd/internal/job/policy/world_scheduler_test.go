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

	timeout   time.Duration // timeout is how long the scheduler keeps a silent host. If it is 0, it keeps all hosts.
	noKill    bool          // noKill is true if the scheduler takes such a host from the job, instead of requeuing the job.
	isHandled bool          // isHandled is true if the job's script handles a loss.
	questions int           // questions counts the requests for the allocation.
	// hasEndedJob is true if the scheduler has requeued the job by itself. It then gives the ranks time to end.
	hasEndedJob bool
	endedAt     time.Duration
}

func (w *world) reachesScheduler(i int) bool {
	return w.isConnected(i) || !w.hosts[i].down && w.hosts[i].hasSecondNetwork
}

// isCompleting reports whether the ranks have time after the scheduler's SIGTERM.
func (w *world) isCompleting() bool { return w.hasEndedJob && w.now < w.endedAt+w.KillWait }

// giveVerdict reacts to a host that has been silent for the timeout.
func (w *world) giveVerdict(host int) {
	w.logf("the scheduler sets n%d down", host)
	if w.removed = append(w.removed, host); w.noKill {
		return
	}
	w.isRequeued, w.hasEndedJob, w.endedAt = true, true, w.now
	for _, x := range w.wrappers {
		if !x.gone && x.Role != Launcher && w.reachesScheduler(x.host) {
			x.in.IsPrompted = x.Role == Guard
			w.wakeSoon(x)
			w.save(x)
		}
	}
}

// withScheduler puts the job into an allocation, and gives it few restarts so that it is often requeued.
func withScheduler(w *world) {
	w.Scheduled, w.Restarts, w.reachedAt = true, w.rand.IntN(3), map[int]time.Duration{}
}

// requeue carries out the request of a wrapper. Only a launcher waits until it reaches the scheduler.
func (w *world) requeue(x *wrapper) {
	w.when(func() bool { return x.Role != Launcher || w.hosts[x.host].down || w.reachesScheduler(x.host) }, func() {
		if w.reachesScheduler(x.host) && !w.isRequeued {
			w.logf("n%d requeues the job", x.host)
			w.isRequeued = true
		}
	})
}

func (w *world) readAllocation(x *wrapper, askedAt time.Duration) {
	w.after(w.upTo(3*tick), func() {
		w.questions++
		isListed := w.reachesScheduler(x.host) && !slices.Contains(w.removed, x.host)
		x.in.Allocation = &Allocation{
			AskedAt: askedAt, Unanswered: w.isSilent, IsHandled: w.isHandled,
			IsEnding: isListed && w.isCompleting(), HoldsNode: isListed && (!w.isRequeued || w.isCompleting()),
		}
		for i := range x.Nodes {
			if w.reachesScheduler(x.host) && (w.isRequeued || slices.Contains(w.removed, x.hostOf(i))) {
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
	isClear := w.isRequeued && !w.isCompleting()
	for i := range w.hosts {
		switch silence := w.now - w.reachedAt[i]; {
		case w.reachesScheduler(i):
			w.reachedAt[i] = w.now
		case silence < w.Fence():
			isClear = false
		case w.timeout > 0 && silence > w.timeout && !w.isRequeued && !slices.Contains(w.removed, i):
			w.giveVerdict(i)
			isClear = false
		}
	}
	for _, x := range w.wrappers {
		switch {
		case x.gone: // A guard leaves the processes alone that outlive the launcher's command.
		case w.hasRunAgain && x.alive && !x.paused && x.Role != Launcher && !w.isSuspended(x.host):
			w.err = fmt.Errorf("two copies: n%d runs the old job after the requeued one has started", x.host)
		case w.isRequeued && !w.hasRunAgain && !w.isCompleting() && w.reachesScheduler(x.host):
			x.alive = false
			w.exit(x)
		}
	}
	w.hasRunAgain = w.hasRunAgain || isClear
}
