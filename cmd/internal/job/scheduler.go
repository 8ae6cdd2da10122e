package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/hostlist"
)

var (
	errCannotShrink = errors.New("the lost nodes could not be taken out of its allocation")
	errInDoubt      = errors.New("only a requeue is safe")
)

// readAllocation asks Slurm which nodes the job still has.
func (s *setup) readAllocation(ctx context.Context) policy.Allocation {
	status, err := s.slurm.Status(ctx)
	if err != nil {
		return policy.Allocation{Unanswered: true}
	}
	return s.allocationOf(ctx, status)
}

// allocationOf translates what Slurm has reported about the job.
func (s *setup) allocationOf(ctx context.Context, status *slurm.Status) (a policy.Allocation) {
	a.Obstacle, a.Removed = s.obstacle(ctx, status.BatchHost != ""), s.findRemoved(ctx, status)
	a.WasRequeued = status.WasRequeued
	var used []string
	if s.config.UsesSubset {
		steps, _ := s.slurm.Steps(ctx) // The machine repeats the question.
		for _, step := range steps {
			if step.IsOwn && !step.IsGuard && !step.IsPending {
				used = append(used, step.Nodes...)
			}
		}
	}
	slices.Sort(used)
	for i, name := range s.slurmNames {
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

// findRemovedNodes asks Slurm which nodes the job has lost before the launcher started. The environment of a script
// still lists them, but Slurm refuses a step of guards that names one of them.
func (s *setup) findRemovedNodes(ctx context.Context) {
	c := &s.config
	if !c.Scheduled || c.Role != policy.Launcher {
		return
	}
	if !s.isBatchScript() {
		s.slurm.ReadRequeues(ctx)
	}
	if len(c.Nodes) == 1 {
		return
	}
	status, err := s.slurm.Status(ctx)
	if err != nil {
		return
	}
	allocation := s.allocationOf(ctx, status)
	s.wantsNodeFailure = s.slurm.EndsAsNodeFailure(ctx, status)
	c.Removed, s.hasBatchHost = slices.Sorted(slices.Values(slices.Concat(allocation.Removed, s.released.list()))), allocation.Vital != nil
	c.IsBatchJob = s.hasBatchHost
	names := s.slurmNamesOf(c.Removed)
	if names == nil {
		return
	}
	s.log.Printf("Slurm has already removed %s from the job", hostlist.Fold(names))
	if allocation.Removed == nil { // A job that has only released nodes must start, or it would be requeued forever.
		c.MinNodes = min(c.MinNodes, len(c.FirstNodesExcept(c.Removed)))
	}
	if s.line != nil && s.line.IsFixed && s.MaxNodes == 0 { // The line can never restart, so it runs as in a plain job.
		s.Restarts, c.Restarts, c.MinNodes = 0, 0, max(s.MinNodes, 1)
	}
}

// obstacle returns the reason for which a Slurm job must be requeued instead of restarted, or "".
func (s *setup) obstacle(ctx context.Context, isBatchJob bool) string {
	switch doubt := s.doubt.Load(); {
	case !s.config.Scheduled || s.Restarts == 0:
		return ""
	case doubt != nil:
		return *doubt
	case s.guardStep == omittedStep:
		return "it has no guards"
	case s.Script && isBatchJob && !s.runsBatchScript():
		return "a restart would repeat only a script that its batch script has called; put the line with --script into the batch script"
	}
	if err := proctree.CheckTracing(); err != nil && s.tracesRestart(isBatchJob) {
		return fmt.Sprintf("%v, so the wrapper cannot see whether a restart succeeds; put rollcall run in front of the launcher instead", err)
	}
	return s.slurm.Obstacle(ctx, s.Script)
}

// checkNoKill warns if Slurm would end the job instead of letting it restart. A job that shrinks has no lost node left,
// but it keeps a dead spare.
func (s *setup) checkNoKill(ctx context.Context) {
	if !s.config.Scheduled || s.ownsJob() && s.MaxNodes == 0 {
		return
	}
	if where := s.slurm.MissingNoKill(ctx); where != "" {
		s.log.Printf("warning: unless you gave --no-kill to %s, Slurm ends the job when it sets a lost node DOWN, even after a restart", where)
	}
}

// usesAllNodes reports whether the wrapper's nodes are those of the Slurm job.
func (s *setup) usesAllNodes() bool {
	used := len(s.slurmNames)
	if _, isInJob := s.slurmNames[s.config.Self]; isInJob && s.config.Self >= s.config.Candidates {
		used-- // The wrapper watches its own node even if the line does not use it.
	}
	return s.config.Scheduled && used == len(s.slurm.Nodes())
}

// ownsJob reports whether the wrapper may shrink the Slurm job. Its command then uses all nodes of that job.
func (s *setup) ownsJob() bool {
	return s.config.Role == policy.Launcher && s.usesAllNodes() && s.config.Candidates == len(s.slurm.Nodes()) &&
		s.isBatchScript() && len(s.slurm.Components) == 1
}

// unwanted returns the nodes that the job gives back for a plan. A whole script cannot keep spares, because Slurm
// chooses the nodes of its steps.
func (s *setup) unwanted(p *policy.Plan) (nodes []int) {
	for i := range s.config.Candidates {
		if !p.Uses(i) && (s.Script || slices.Contains(p.Lost, i) || slices.Contains(s.config.Removed, i)) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// isAllocation reports whether the Slurm job shrinks to exactly the nodes of a plan.
func (s *setup) isAllocation(p *policy.Plan) bool {
	unused := s.config.Candidates - len(p.Nodes)
	return unused > 0 && s.ownsJob() && len(s.unwanted(p)) == unused
}

// slurmNamesOf returns Slurm's names for those of the nodes that belong to the job.
func (s *setup) slurmNamesOf(nodes []int) (names []string) {
	for _, i := range nodes {
		if name := s.slurmNames[i]; name != "" {
			names = append(names, name)
		}
	}
	return names
}

// isOutOfView reports whether the last view lacks a node that Rollcall knows.
func (s *setup) isOutOfView(i int) bool {
	return s.config.Nodes[i].Watched && !s.cluster.Has(s.config.Nodes[i].Name)
}

// probeMissingNodes uses the grace period to let Slurm notice a dead node, so that the job can shrink without a delay.
func (w *wrapper) probeMissingNodes(out *policy.Output) {
	isNew := slices.ContainsFunc(out.Inquire, func(q policy.Question) bool { return q.Last == policy.Unasked })
	if isNew && out.Plan.Restarts < w.config.Restarts && time.Since(w.probedAt) > w.config.Term() && w.ownsJob() {
		w.probedAt = time.Now()
		go func() {
			if err := w.slurm.Probe(w.ctx); err != nil {
				w.loop.Post(w.ctx, func(*policy.Input) { w.log.Printf("warning: ask Slurm to check the job's nodes: %v", err) })
			}
		}()
	}
}

// namesOwnNodes reports whether the command names its nodes, so that it need not wait until the job has shrunk.
func (s *setup) namesOwnNodes() bool { return s.line != nil || s.usesJobVariables() }

// startsAfterShrink reports whether a plan restarts a script or another command that takes its nodes from Slurm.
func (s *setup) startsAfterShrink(p *policy.Plan) bool {
	return p.Restarts > 0 && !s.namesOwnNodes() && s.ownsJob() && (s.hasBatchHost || s.Script)
}

// prepareAllocation shrinks the Slurm job for a plan. It fails if the job must be requeued instead.
func (w *wrapper) prepareAllocation(ctx context.Context, p *policy.Plan) error {
	if err := w.accountForLosses(p); err != nil || p.Restarts == 0 || !w.ownsJob() {
		return err
	}
	if w.namesOwnNodes() {
		w.requests.Go(func() {
			ctx, cancel := slurmContext(policy.SchedulerTimeout)
			defer cancel()
			_ = w.shrink(ctx, p)
		})
		return nil
	}
	return w.shrinkAfterSteps(ctx, p)
}

// awaitController delays the restart of a batch job while slurmctld is starting.
func (s *setup) awaitController(ctx context.Context, p *policy.Plan) error {
	if p.Restarts == 0 || !s.hasBatchHost || s.config.Role != policy.Launcher {
		return nil
	}
	if err := s.slurm.AwaitRegistration(ctx, s.slurmNamesOf(p.Nodes), s.log.Printf); err != nil {
		return fmt.Errorf("%w: %w", errInDoubt, err)
	}
	return nil
}

// shrinkAfterSteps shrinks the job once its old steps have released their resources on the remaining nodes.
func (s *setup) shrinkAfterSteps(ctx context.Context, p *policy.Plan) error {
	err := s.slurm.AwaitSteps(ctx, s.slurmNamesOf(s.unwanted(p)))
	switch {
	case err == nil && s.shrink(ctx, p) == nil:
		return nil
	case errors.Is(ctx.Err(), context.Canceled):
		return fmt.Errorf("%w before Slurm or a signal ended the job", errCannotShrink)
	case err != nil:
		return fmt.Errorf("%w: %w", errInDoubt, err)
	}
	return fmt.Errorf("%w; check slurm.conf for disable_job_shrink, and for accounting through slurmdbd", errCannotShrink)
}

// shrink takes the unwanted nodes of a plan out of the job, and logs a failure.
func (s *setup) shrink(ctx context.Context, p *policy.Plan) error {
	unwanted, lost := s.slurmNamesOf(s.unwanted(p)), s.slurmNamesOf(p.Lost)
	err := s.slurm.Shrink(ctx, unwanted, func(node string) bool { return slices.Contains(lost, node) })
	if err != nil {
		s.log.Printf("warning: take %s out of the job: %v", hostlist.Fold(unwanted), err)
	}
	return err
}
