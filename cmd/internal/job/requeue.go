package job

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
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
	// handledMax is the length limit, in bytes, of the file that lists the handled losses.
	handledMax = 1 << 20
)

var errLossUnhandled = errors.New("an earlier part of its script may be incomplete")

// slurmContext returns a context that is done after a timeout, or when Slurm or the user ends the job.
func slurmContext(timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	return ctx, func() { cancel(); stop() }
}

// requeue runs when a loss has ended the job. Slurm would requeue a job without a wrapper, but takes the exit code for
// the job's own failure. The result is false if Slurm's rule does not apply, because the job has no batch script, the
// script handles the loss, or the job continues without this node.
func (s *setup) requeue() bool {
	if s.slurmNames == nil {
		return false
	}
	// A launcher that is cut off must not let its script end, because the guards leave the requeue to a launcher that has
	// asked them to stop. A launcher without a script has nothing to wait for.
	timeout := policy.SchedulerTimeout
	if s.config.Role == policy.Launcher && !s.hasBatchHost {
		timeout = jobEndTimeout
	}
	ctx, cancel := slurmContext(timeout)
	defer cancel()
	if s.config.Role != policy.Launcher {
		interruptible.Sleep(ctx, policy.RequeueDelay(s.config.Self))
	}
	status, err := s.slurm.AwaitStatus(ctx)
	if err == nil {
		isScriptLost, sequel := s.isBatchHostMissing(ctx), s.sequel(ctx)
		if status.BatchHost == "" || s.isReplaced() || sequel == slurm.Handles && !isScriptLost {
			return false
		}
		if !s.slurm.HasNoKill(ctx) && (!status.MayRequeue || !s.hasFailedBeforeLoss) {
			s.awaitNodeFailure(ctx, status)
		}
		s.recordRequeue(ctx, status)
		var outcome string
		if outcome, err = s.slurm.Requeue(ctx, isScriptLost || sequel == slurm.Ignores); outcome != "" && (err == nil || ctx.Err() != nil) {
			s.log.Printf("%s the job", outcome)
			interruptible.Sleep(ctx, jobEndTimeout) // The script must not continue as if the command had finished.
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		time.Sleep(time.Second) // Slurm may signal the script after the wrapper.
	} else if err != nil {
		s.log.Printf("warning: requeue the job: %v", err)
	}
	return true
}

// checkRequeueDelay warns if a requeued job can start before the guard on a node that is cut off has paused its ranks.
func (s *setup) checkRequeueDelay(ctx context.Context) {
	if s.guardStep <= omittedStep || !s.hasBatchHost {
		return
	}
	if setting := s.slurm.EarlyRequeue(ctx, s.config.Fence()); setting != "" {
		s.log.Printf("warning: with %s, a requeued job can start while its old ranks still run on a node that is cut off; "+
			"they are paused only after %v", setting, s.config.Fence().Round(100*time.Millisecond))
	}
}

// sequel returns what the batch script does after the wrapper has exited with CodeLost. A script cannot handle a loss
// if the wrapper restarts a launcher's line on the whole allocation, because no other step can continue.
func (s *setup) sequel(ctx context.Context) slurm.Sequel {
	if s.Script {
		return slurm.Passes
	}
	sequel := s.slurm.SequelOf(ctx, s.Command[0], CodeLost)
	if sequel == slurm.Handles && s.Restarts > 0 && s.line != nil && !s.usesJobVariables() && s.usesAllNodes() {
		return slurm.Passes
	}
	return sequel
}

// recordRequeue completes the journal, because Slurm may kill the wrapper as soon as it has the request.
func (s *setup) recordRequeue(ctx context.Context, status *slurm.Status) {
	if ctx.Err() == nil && status.MayRequeue {
		s.journal.RecordAction("requeuing the job")
	} else if ctx.Err() == nil {
		s.journal.RecordAction("ending the job, because it cannot be requeued")
	}
	s.summarize()
}

// summarize prints the summary of the job's losses, unless the wrapper is one of several that would print it.
func (s *setup) summarize() {
	if s.config.Role == policy.Launcher || s.config.Role == policy.Peer && s.isSpeaker {
		s.journal.Summarize()
	}
	s.journal.Flush()
}

// awaitNodeFailure keeps a job whose processes have ended until Slurm sets its dead node DOWN. Only then do Slurm's
// records show NODE_FAIL, on which workflow tools submit the job again or avoid the node.
func (s *setup) awaitNodeFailure(ctx context.Context, status *slurm.Status) {
	deadNodes := func() (names []string) {
		for i, name := range s.slurmNames {
			if s.isOutOfView(i) && slices.Contains(status.Nodes, name) && !status.WasRequeued && !status.IsCompleting {
				names = append(names, name)
			}
		}
		return names
	}
	if s.cluster == nil || deadNodes() == nil || s.journal.Interruption() >= s.config.VerdictTime {
		return
	}
	message := fmt.Sprintf("the job waits until %s is back, or until Slurm ends the job with the state NODE_FAIL", hostlist.Fold(deadNodes()))
	s.log.Printf("%s", message)
	s.journal.RecordAction(message)
	askedAt := time.Now()
	deadline := askedAt.Add(s.config.VerdictTime - s.journal.Interruption())
	for deadNodes() != nil && time.Now().Before(deadline) && interruptible.Sleep(ctx, returnPollTime) {
		if time.Since(askedAt) < nodeFailurePollTime {
			continue
		}
		askedAt = time.Now()
		if current, err := s.slurm.Status(ctx); err == nil {
			status = current
		}
	}
}

// accountForLosses fails if the job has lost a node before the wrapper's first start, and if no earlier wrapper of the
// script has handled that loss. With --no-kill, Slurm has then let the script continue after a killed step. Otherwise
// the function records the losses that a plan handles. A whole script has no earlier part.
func (w *wrapper) accountForLosses(p *policy.Plan) error {
	lost := w.slurmNamesOf(slices.Concat(w.released.exclude(w.config.Removed), p.Lost))
	if lost == nil || !w.hasBatchHost || !w.isBatchScript() || w.Script || w.Restarts == 0 {
		return nil
	}
	// A file that is missing or unusable only causes a requeue. The session tells the runs of a requeued job apart.
	session, _ := unix.Getsid(0)
	path := filepath.Join(os.TempDir(), fmt.Sprintf("rollcall-handled-%s.%d", w.Getenv("SLURM_JOB_ID"), session))
	if w.tree != nil {
		if f, err := journal.OpenOwnFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND); err == nil {
			fmt.Fprintln(f, strings.Join(lost, "\n"))
			f.Close()
		}
		return nil
	}
	if f, err := journal.OpenOwnFile(path, os.O_RDONLY); err == nil {
		text, _ := io.ReadAll(io.LimitReader(f, handledMax))
		f.Close()
		handled := strings.Fields(string(text))
		lost = slices.DeleteFunc(lost, func(node string) bool { return slices.Contains(handled, node) })
	}
	if len(lost) == 0 || w.sequel(w.ctx) == slurm.Handles {
		return nil
	}
	return fmt.Errorf("it lost %s while no wrapper ran, so %w", hostlist.Fold(lost), errLossUnhandled)
}

// isBatchHostMissing reports whether a wrapper in a step has a valid view that lacks the host of the batch script.
func (s *setup) isBatchHostMissing(ctx context.Context) bool {
	if s.isBatchScript() || !s.cluster.IsValid() {
		return false
	}
	return slices.ContainsFunc(s.readAllocation(ctx).Vital, s.isOutOfView)
}
