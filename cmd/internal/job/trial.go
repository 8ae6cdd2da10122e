package job

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
)

// stepCheckTime is the time between two checks whether a restarted command gets its steps. The command counts as stuck
// after two checks, because Slurm releases the resources of an old step after a little more than a minute.
const stepCheckTime = time.Minute

// trial watches one restart of a Slurm job's command. A restart on fewer nodes can fail where a requeue would not, so
// the job is then requeued. Its methods accept a nil receiver.
type trial struct {
	cancel context.CancelFunc
	// launchers is nil unless the command may run launchers whose failure it hides.
	launchers *launcherWatch
	failure   string // failure says why the restart has failed although the command may still run, or is empty.
	isWarned  bool   // isWarned is true after SIGUSR1 or SIGUSR2, with which jobs are warned of their time limit.
}

func (t *trial) hasFailed() bool { return t != nil && t.cause() != "" }

// cause returns why the restart has failed, or "".
func (t *trial) cause() string { return cmp.Or(t.failure, t.launchers.firstFailure()) }

func (t *trial) noteExit() {
	if t != nil {
		t.launchers.noteExit()
	}
}

func (t *trial) stopWatching() {
	if t != nil {
		t.cancel()
	}
}

// beginTrial watches a restart under Slurm. It returns a context that ends with the trial, or false for any other
// start.
func (w *wrapper) beginTrial(p *policy.Plan) (context.Context, bool) {
	w.trial.stopWatching()
	if p.Restarts == 0 || !w.plan.config.Scheduled {
		return nil, false
	}
	ctx, cancel := context.WithCancel(w.ctx)
	w.trial = &trial{cancel: cancel}
	if w.plan.speaksForJob(p) {
		w.requests.Go(func() { w.requeueAtTimeLimit(ctx) })
	}
	return ctx, true
}

// requeueAtTimeLimit requeues a restarted job before Slurm ends it. After a requeue, the plain job would have had all
// its nodes and its full time.
func (w *wrapper) requeueAtTimeLimit(ctx context.Context) {
	if w.plan.slurm.AwaitTimeLimit(ctx) {
		if outcome, err := w.plan.slurm.Requeue(ctx, false); outcome != "" && err == nil {
			w.log.Printf("requeued the job, because its restart has used up its time limit")
		}
	}
}

// endFailedRestart requeues a job whose restarted command has failed. It reports whether the failure counts as a loss.
func (w *wrapper) endFailedRestart() bool {
	switch {
	case w.trial == nil, w.trial.launchers.haveAllSucceeded():
		return false
	case w.tree.Status == 0 && !w.trial.launchers.isUnclear():
		return false
	case w.hasAnsweredWarning(): // The successor does the rest of the work.
		return false
	}
	w.log.Printf("the restarted command has failed")
	return w.requeue() || w.tree.Status == 0 // The script's 0 must not pass for a success.
}

// extendTrial adds the checks that only a launcher can make: of the command's steps, and of the launchers in a script.
// It returns the command's environment.
func (r *launcherRunner) extendTrial(ctx context.Context, p *policy.Plan, env []string) []string {
	t := r.trial
	fail := func(why string) { r.loop.Post(ctx, func(*policy.Input) { t.failure = why }) }
	if r.plan.hasBatchHost {
		go r.watchSteps(ctx, func() []int { return r.askForStepOwners(ctx) }, fail)
	}
	if !r.plan.tracesRestart(r.plan.hasBatchHost) {
		return env
	}
	t.launchers = newLauncherWatch()
	t.launchers.isRestart = true
	t.launchers.mustOverlap = r.plan.startsAfterShrink(p) && r.isBlocked(ctx, p)
	if t.launchers.mustOverlap {
		return append(env, overlapPlaceholder)
	}
	return env
}

// isBlocked reports whether an old step may hold resources on the nodes of a start while it waits for a lost node. It
// asks again after a failed request, because the doubt would cost a script with parallel steps its restart.
func (r *launcherRunner) isBlocked(ctx context.Context, p *policy.Plan) bool {
	const retryTime, pause = 5 * time.Second, time.Second
	steps, err := r.plan.slurm.Steps(ctx)
	for end := time.Now().Add(retryTime); err != nil && time.Now().Before(end) && interruptible.Sleep(ctx, pause); {
		steps, err = r.plan.slurm.Steps(ctx)
	}
	nodes := slices.Sorted(slices.Values(r.plan.slurmNamesOf(p.Nodes)))
	isKept := func(node string) bool { _, found := slices.BinarySearch(nodes, node); return found }
	return err != nil || slices.ContainsFunc(steps, func(s slurm.StepStatus) bool {
		return !s.IsGuard && !s.IsPending && slices.ContainsFunc(s.Nodes, isKept) &&
			slices.ContainsFunc(s.Nodes, func(node string) bool { return !isKept(node) })
	})
}

// watchSteps reports a command that cannot start its steps. That is the case if two checks in a row find the same
// owners and no running step. Slurm does not list every step that waits, and a script can get stuck at any of its
// steps, so the watch ends early only for a launcher's line.
func (r *launcherRunner) watchSteps(ctx context.Context, stepOwners func() []int, fail func(why string)) {
	isRunning := func(step slurm.StepStatus) bool { return step.IsOwn && !step.IsGuard && !step.IsPending }
	for waiting := []int(nil); interruptible.Sleep(ctx, stepCheckTime); {
		owners := stepOwners()
		if len(owners) == 0 {
			waiting = nil
			continue
		}
		switch steps, err := r.plan.slurm.Steps(ctx); {
		case err != nil:
		case slices.ContainsFunc(steps, isRunning):
			waiting = nil
			if r.plan.line != nil {
				return
			}
		case slices.Equal(owners, waiting):
			fail("Slurm has started none of its steps for " + stepCheckTime.String())
			return
		default:
			waiting = owners
		}
	}
}

// stepOwners returns, in ascending order, the IDs of the command's processes that should have a step. They are each
// srun, and each other launcher without a child, because an mpirun that has lost its srun waits forever.
func (r *launcherRunner) stepOwners() []int {
	pids, _ := r.tree.SignalAll() // A later check makes up for a failure.
	pids = slices.DeleteFunc(pids, func(pid int) bool {
		p := proctree.Process(pid)
		isChildless := isLauncher(p) && !p.HasChild()
		return !isChildless && !strings.HasPrefix(filepath.Base(p.Title()), "srun")
	})
	slices.Sort(pids)
	return pids
}

// askForStepOwners calls stepOwners in the loop's goroutine. It returns nil if ctx is done first.
func (r *launcherRunner) askForStepOwners(ctx context.Context) []int {
	answer := make(chan []int, 1)
	r.loop.Post(ctx, func(*policy.Input) { answer <- r.stepOwners() })
	select {
	case owners := <-answer:
		return owners
	case <-ctx.Done():
		return nil
	}
}
