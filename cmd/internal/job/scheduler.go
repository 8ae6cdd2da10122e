package job

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/hostlist"
)

const (
	// guardStepName is the name of the guards' steps in Slurm.
	guardStepName = "rollcall-guard"
	// guardStartTimeout limits how long a start waits for its guards.
	guardStartTimeout = 20 * time.Second
	// guardExitTimeout limits how long a wrapper waits for srun to collect its guards. srun waits for a dead node.
	guardExitTimeout = time.Second
	// jobEndTimeout limits how long a wrapper waits for Slurm to end a job that the wrapper has requeued or canceled.
	jobEndTimeout = 30 * time.Second
	// requeueSpread is the time over which the wrappers of a job spread their attempts to requeue it. The first attempt
	// that succeeds ends the others.
	requeueSpread = 5 * time.Second
	// slurmAnswerTimeout limits how long a launcher waits for Slurm before a requeue. It is twice the default time after
	// which Slurm sets a silent host DOWN, and the guards then requeue the job.
	slurmAnswerTimeout = 10 * time.Minute
	// slurmRetryTime is the time between two questions during that wait.
	slurmRetryTime = 2 * time.Second
)

// slurmGuards keeps a guard on each node of a launcher's job, in steps of their own. Its methods accept a nil receiver.
type slurmGuards struct {
	*setup
	ctx   context.Context // ctx ends the steps.
	steps []*slurm.Step
}

// cover starts guards on those nodes of a plan that have none, and waits until they have registered.
func (g *slurmGuards) cover(p *policy.Plan) {
	if g == nil {
		return
	}
	missing := g.unguarded(p)
	if len(missing) == 0 {
		return
	}
	env := []string{handoffVariable + "=" + g.newHandoff(p).encode()}
	steps, err := g.slurm.StartHelpers(g.ctx, missing, guardStepName, g.ownCommand(GuardCommand, stepMode), env)
	g.steps = append(g.steps, steps...)
	for began := time.Now(); err == nil && len(missing) > 0 && time.Since(began) < guardStartTimeout && !haveExited(steps); {
		time.Sleep(10 * time.Millisecond)
		missing = g.unguarded(p)
	}
	if len(missing) == 0 {
		return
	}
	cause := "no answer within " + guardStartTimeout.String()
	for _, step := range steps {
		if complaint := step.Complaint(); complaint != "" {
			cause = complaint
		}
	}
	if err != nil {
		cause = err.Error()
	}
	g.log.printf("warning: no guard runs on %s, so ranks there are not paused if their node is cut off: %s", hostlist.Fold(missing), cause)
}

// unguarded returns Slurm's names for the nodes of a plan that have no guard.
func (g *slurmGuards) unguarded(p *policy.Plan) (names []string) {
	for _, i := range g.server.unguarded() {
		if _, isUsed := slices.BinarySearch(p.Nodes, i); isUsed && g.slurmNames[i] != "" {
			names = append(names, g.slurmNames[i])
		}
	}
	return names
}

// haveExited reports whether all steps have exited.
func haveExited(steps []*slurm.Step) bool {
	for _, step := range steps {
		select {
		case <-step.Done:
		default:
			return false
		}
	}
	return true
}

// awaitExit gives the steps time to end normally, so that Slurm's accounting shows them as completed.
func (g *slurmGuards) awaitExit() {
	for began := time.Now(); g != nil && !haveExited(g.steps) && time.Since(began) < guardExitTimeout; {
		time.Sleep(10 * time.Millisecond)
	}
}

// readAllocation asks Slurm which nodes the job still has.
func (s *setup) readAllocation(ctx context.Context) (a policy.Allocation) {
	status, err := s.slurm.Status(ctx)
	if err != nil {
		return policy.Allocation{Unanswered: true}
	}
	var used []string
	if s.config.UsesSubset {
		used = s.slurm.OwnStepNodes(ctx, guardStepName)
	}
	slices.Sort(status.Nodes)
	slices.Sort(used)
	for i, name := range s.slurmNames {
		if _, found := slices.BinarySearch(used, name); found {
			a.Used = append(a.Used, i)
		}
		if _, found := slices.BinarySearch(status.Nodes, name); !found || status.WasRequeued {
			a.Removed = append(a.Removed, i)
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
	allocation := s.readAllocation(ctx)
	c.Removed, s.hasBatchHost = slices.Sorted(slices.Values(allocation.Removed)), allocation.Vital != nil
	var names []string
	for _, i := range c.Removed {
		names = append(names, s.slurmNames[i])
	}
	if names == nil {
		return
	}
	s.log.printf("Slurm has already removed %s from the job", hostlist.Fold(names))
	if s.line != nil && s.line.IsFixed && s.MaxNodes == 0 { // The line can never restart, so it runs as in a plain job.
		s.Restarts, c.Restarts, c.MinNodes = 0, 0, max(s.MinNodes, 1)
	}
}

// checkNoKill warns if Slurm would end the job instead of letting it restart.
func (s *setup) checkNoKill(ctx context.Context) {
	if !s.config.Scheduled {
		return
	}
	if where := s.slurm.MissingNoKill(ctx); where != "" {
		s.log.printf("warning: unless you gave --no-kill to %s, Slurm ends the job when it sets a lost node DOWN, even after a restart", where)
	}
}

// requeue runs when a lost node has ended the job. Slurm would requeue a job without a wrapper, but takes the exit code
// for the job's own failure.
func (s *setup) requeue() {
	if s.slurmNames == nil {
		return
	}
	if s.config.Role != policy.Launcher {
		time.Sleep(requeueDelay(s.config.Self))
	} else if s.hasBatchHost && !s.awaitSlurm() {
		return
	}
	ctx := context.Background()
	isScriptLost, sequel := s.isBatchHostMissing(ctx), s.slurm.SequelOf(ctx, s.Command[0], CodeLost)
	if sequel == slurm.Handles && !isScriptLost && !s.isInCharge() {
		return
	}
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGTERM)
	outcome, err := s.slurm.Requeue(ctx, isScriptLost || sequel == slurm.Ignores)
	if err != nil {
		s.log.printf("warning: requeue the job: %v", err)
	} else if outcome != "" {
		s.log.printf("%s the job", outcome)
		select { // The script must not continue as if the command had finished.
		case <-ended:
			time.Sleep(time.Second) // Slurm may signal the script after the wrapper.
		case <-time.After(jobEndTimeout):
		}
	}
}

// awaitSlurm reports whether Slurm answers before slurmAnswerTimeout or SIGTERM. A launcher that is cut off must not
// let its script end, because the guards leave the requeue to a launcher that has asked them to stop. Other wrappers
// must not wait, because the job can restart without them in the meantime.
func (s *setup) awaitSlurm() bool {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, slurmAnswerTimeout)
	defer cancel()
	_, err := s.slurm.Status(ctx)
	if err != nil {
		s.log.printf("warning: requeue the job: %v; trying again for up to %v", err, slurmAnswerTimeout)
	}
	for err != nil && sleep(ctx, slurmRetryTime) {
		_, err = s.slurm.Status(ctx)
	}
	return err == nil
}

// isInCharge reports whether the wrapper restarts a launcher's line on the whole allocation. The job then has --no-kill
// for the wrapper's sake, and no other step can continue.
func (s *setup) isInCharge() bool {
	used := len(s.slurmNames)
	if _, isInJob := s.slurmNames[s.config.Self]; isInJob && s.config.Self >= s.config.Candidates {
		used-- // The wrapper watches its own node even if the line does not use it.
	}
	return s.Restarts > 0 && s.line != nil && !s.usesJobVariables() && used == len(s.slurm.Nodes())
}

// isBatchHostMissing reports whether a wrapper in a step has a valid view that lacks the host of the batch script.
func (s *setup) isBatchHostMissing(ctx context.Context) bool {
	if s.isBatchScript() || !s.cluster.reader.Valid() {
		return false
	}
	return slices.ContainsFunc(s.readAllocation(ctx).Vital, func(i int) bool {
		return s.config.Nodes[i].Watched && !s.cluster.reader.Has(s.config.Nodes[i].Name)
	})
}

// requeueDelay returns how long the wrapper at the given position waits before it tries to requeue the job.
func requeueDelay(position int) time.Duration {
	return min(time.Duration(position)*requeueSpread/25, requeueSpread)
}
