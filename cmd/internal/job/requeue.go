package job

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/hostlist"
)

// This file does what Slurm does with a plain job that loses a node.

const (
	// jobEndTimeout limits how long a wrapper waits for Slurm to end a job that the wrapper has requeued or canceled.
	jobEndTimeout = 30 * time.Second
	// nodeFailurePollTime is the time between two questions while a job waits for Slurm to set a node DOWN.
	nodeFailurePollTime = 10 * time.Second
	// returnPollTime is the time between two checks of the view during that wait.
	returnPollTime = time.Second
)

// requeueRule is the part of a requeue that depends on the wrapper's role.
type requeueRule struct {
	timeout time.Duration // timeout limits all requests to Slurm together.
	delay   time.Duration // delay spreads the requests of a job that has several wrappers.
	// isReplaced reports whether the job continues without this node.
	isReplaced func() bool
}

func neverReplaced() bool { return false }

// slurmContext returns a context that is done after a timeout, or when Slurm or the user ends the job.
func slurmContext(timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	return ctx, func() { cancel(); stop() }
}

// requeue runs when a loss has ended the job. Slurm would requeue a job without a wrapper, but takes the exit code for
// the job's own failure. The result is false if Slurm's rule does not apply, because the job has no batch script, the
// script handles the loss, or the job continues without this node.
func (w *wrapper) requeue() bool {
	if w.plan.slurmNames == nil {
		return false
	}
	ctx, cancel := slurmContext(w.requeueRule.timeout)
	defer cancel()
	interruptible.Sleep(ctx, w.requeueRule.delay)
	status, err := w.plan.slurm.AwaitStatus(ctx)
	if err == nil {
		isScriptLost, sequel := w.isBatchHostMissing(ctx), w.plan.sequel(ctx)
		if status.BatchHost == "" || w.requeueRule.isReplaced() || sequel == slurm.Handles && !isScriptLost {
			return false
		}
		if !w.plan.slurm.HasNoKill(ctx) && (!status.MayRequeue || !w.hasFailedBeforeLoss) {
			w.awaitNodeFailure(ctx, status)
		}
		w.recordRequeue(ctx, status)
		var outcome string
		outcome, err = w.plan.slurm.Requeue(ctx, isScriptLost || sequel == slurm.Ignores)
		if outcome != "" && (err == nil || ctx.Err() != nil) {
			w.log.Printf("%s the job", outcome)
			interruptible.Sleep(ctx, jobEndTimeout) // The script must not continue as if the command had finished.
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		time.Sleep(time.Second) // Slurm may signal the script after the wrapper.
	} else if err != nil {
		w.log.Printf("warning: requeue the job: %v", err)
	}
	return true
}

// recordRequeue completes the journal, because Slurm may kill the wrapper as soon as it has the request.
func (w *wrapper) recordRequeue(ctx context.Context, status *slurm.Status) {
	if ctx.Err() == nil && status.MayRequeue {
		w.journal.RecordAction("requeuing the job")
	} else if ctx.Err() == nil {
		w.journal.RecordAction("ending the job, because it cannot be requeued")
	}
	w.summarize()
}

// awaitNodeFailure keeps a job whose processes have ended until Slurm sets its dead node DOWN. Only then do Slurm's
// records show NODE_FAIL, on which workflow tools submit the job again or avoid the node.
func (w *wrapper) awaitNodeFailure(ctx context.Context, status *slurm.Status) {
	deadNodes := func() (names []string) {
		for i, name := range w.plan.slurmNames {
			if w.isOutOfView(i) && slices.Contains(status.Nodes, name) && !status.WasRequeued && !status.IsCompleting {
				names = append(names, name)
			}
		}
		return names
	}
	if w.cluster == nil || deadNodes() == nil || w.journal.Interruption() >= w.plan.config.VerdictTime {
		return
	}
	message := fmt.Sprintf("the job waits until %s is back, or until Slurm ends the job with the state NODE_FAIL", hostlist.Fold(deadNodes()))
	w.log.Printf("%s", message)
	w.journal.RecordAction(message)
	askedAt := time.Now()
	deadline := askedAt.Add(w.plan.config.VerdictTime - w.journal.Interruption())
	for deadNodes() != nil && time.Now().Before(deadline) && interruptible.Sleep(ctx, returnPollTime) {
		if time.Since(askedAt) < nodeFailurePollTime {
			continue
		}
		askedAt = time.Now()
		if current, err := w.plan.slurm.Status(ctx); err == nil {
			status = current
		}
	}
}

// isBatchHostMissing reports whether a wrapper in a step has a valid view that lacks the host of the batch script.
func (w *wrapper) isBatchHostMissing(ctx context.Context) bool {
	if w.plan.isBatchScript() || !w.cluster.IsValid() {
		return false
	}
	return slices.ContainsFunc(w.readAllocation(ctx).Vital, w.isOutOfView)
}
