package job

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/hostlist"
)

// This file takes the lost nodes out of a launcher's Slurm job.

// handledMax is the length limit, in bytes, of the file that lists the handled losses.
const handledMax = 1 << 20

var (
	errCannotShrink  = errors.New("the lost nodes could not be taken out of its allocation")
	errLossUnhandled = errors.New("an earlier part of its script may be incomplete")
)

// probeMissingNodes uses the grace period to let Slurm notice a dead node, so that the job can shrink without a delay.
func (r *launcherRunner) probeMissingNodes(out *policy.Output) {
	isNew := slices.ContainsFunc(out.Inquire, func(q policy.Question) bool { return q.Last == policy.Unasked })
	if isNew && out.Plan.Restarts < r.plan.config.Restarts && time.Since(r.probedAt) > r.plan.config.Term() && r.plan.ownsJob() {
		r.probedAt = time.Now()
		go func() {
			if err := r.plan.slurm.Probe(r.ctx); err != nil {
				r.loop.Post(r.ctx, func(*policy.Input) { r.log.Printf("warning: ask Slurm to check the job's nodes: %v", err) })
			}
		}()
	}
}

// prepareAllocation shrinks the Slurm job for a start. It fails if the job must be requeued instead.
func (r *launcherRunner) prepareAllocation(ctx context.Context, p *policy.Plan) error {
	if err := r.accountForLosses(p); err != nil || p.Restarts == 0 || !r.plan.ownsJob() {
		return err
	}
	if r.plan.namesOwnNodes() {
		r.requests.Go(func() {
			ctx, cancel := slurmContext(policy.SchedulerTimeout)
			defer cancel()
			_ = r.shrink(ctx, p)
		})
		return nil
	}
	return r.shrinkAfterSteps(ctx, p)
}

// awaitController delays the restart of a batch job while slurmctld is starting.
func (r *launcherRunner) awaitController(ctx context.Context, p *policy.Plan) error {
	if p.Restarts == 0 || !r.plan.hasBatchHost {
		return nil
	}
	if err := r.plan.slurm.AwaitRegistration(ctx, r.plan.slurmNamesOf(p.Nodes), r.log.Printf); err != nil {
		return fmt.Errorf("%w: %w", errInDoubt, err)
	}
	return nil
}

// shrinkAfterSteps shrinks the job once its old steps have released their resources on the remaining nodes.
func (r *launcherRunner) shrinkAfterSteps(ctx context.Context, p *policy.Plan) error {
	err := r.plan.slurm.AwaitSteps(ctx, r.plan.slurmNamesOf(r.plan.unwanted(p)))
	switch {
	case err == nil && r.shrink(ctx, p) == nil:
		return nil
	case errors.Is(ctx.Err(), context.Canceled):
		return fmt.Errorf("%w before Slurm or a signal ended the job", errCannotShrink)
	case err != nil:
		return fmt.Errorf("%w: %w", errInDoubt, err)
	}
	return fmt.Errorf("%w; check slurm.conf for disable_job_shrink, and for accounting through slurmdbd", errCannotShrink)
}

// shrink takes the unwanted nodes of a start out of the job, and logs a failure.
func (r *launcherRunner) shrink(ctx context.Context, p *policy.Plan) error {
	unwanted, lost := r.plan.slurmNamesOf(r.plan.unwanted(p)), r.plan.slurmNamesOf(p.Lost)
	err := r.plan.slurm.Shrink(ctx, unwanted, func(node string) bool { return slices.Contains(lost, node) })
	if err != nil {
		r.log.Printf("warning: take %s out of the job: %v", hostlist.Fold(unwanted), err)
	}
	return err
}

// accountForLosses fails if the job has lost a node before the wrapper's first start, and if no earlier wrapper of the
// script has handled that loss. With --no-kill, Slurm has then let the script continue after a killed step. Otherwise
// the function records the losses that a start handles. A whole script has no earlier part.
func (r *launcherRunner) accountForLosses(p *policy.Plan) error {
	lost := r.plan.slurmNamesOf(slices.Concat(r.released.exclude(r.plan.config.Removed), p.Lost))
	if lost == nil || !r.plan.hasBatchHost || !r.plan.isBatchScript() || r.plan.Script || r.plan.Restarts == 0 {
		return nil
	}
	// A file that is missing or unusable only causes a requeue. The session tells the runs of a requeued job apart.
	session, _ := unix.Getsid(0)
	path := filepath.Join(os.TempDir(), fmt.Sprintf("rollcall-handled-%s.%d", r.plan.Getenv("SLURM_JOB_ID"), session))
	if r.tree != nil {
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
	if len(lost) == 0 || r.plan.sequel(r.ctx) == slurm.Handles {
		return nil
	}
	return fmt.Errorf("it lost %s while no wrapper ran, so %w", hostlist.Fold(lost), errLossUnhandled)
}
