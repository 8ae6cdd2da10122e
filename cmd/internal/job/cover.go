package job

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"rollcall/cmd/internal/job/guard"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/hostlist"
)

const (
	// guardStartTimeout limits how long a start waits for its guards.
	guardStartTimeout = 20 * time.Second
	// guardExitTimeout limits how long a wrapper waits for srun to collect its guards. srun waits for a dead node.
	guardExitTimeout = time.Second
	// firstStepTimeout limits how long the guards wait for Slurm to create the command's step.
	firstStepTimeout = 2 * time.Second
)

// guardStep is the kind of Slurm step in which a launcher's guards run.
type guardStep int

const (
	noStep      guardStep = iota // The wrapper is no launcher of several nodes in a Slurm job.
	omittedStep                  // A step would disturb the job, so the job runs without guards and cannot restart.
	overlappingStep
	externalStep
)

// chooseGuardStep finds a step that changes none of Slurm's decisions about the job's own steps. Slurm prefers nodes
// without a step, and waits for such nodes if srun has -c but no number of tasks. It ignores only an external step,
// which does not survive a DOWN node, and thus suits only a wrapper that gives lost nodes back before they go DOWN.
func (s *setup) chooseGuardStep(ctx context.Context) {
	if c := &s.config; c.Role != policy.Launcher || s.cluster == nil || !c.Scheduled || len(c.Nodes) == 1 {
		return
	}
	var cause string
	s.guardStep, cause = s.helperStep(ctx, slurm.ReadVersion(ctx))
	switch {
	case s.guardStep == omittedStep:
		s.log.Printf("warning: the job runs without guards, so ranks are not paused if their node is cut off: %s", cause)
	case s.guardStep == overlappingStep && s.line == nil: // Slurm may choose the nodes of the command's steps.
		s.log.Printf("warning: guards can make parallel steps pile up on one node; if the job has such steps, give each --nodelist")
	}
}

// helperStep returns the kind of step for the guards, and the cause if that is omittedStep.
func (s *setup) helperStep(ctx context.Context, version slurm.Version) (step guardStep, cause string) {
	hasExternalSteps := version >= slurm.ExternalVersion
	switch {
	case version < slurm.OverlapVersion:
		return omittedStep, "guards would take CPUs from the job's steps before Slurm 22.05"
	case s.line == nil && !launch.IsSrun(s.Command) && s.slurm.MayAwaitAllSteps():
		return omittedStep, "with Slurm's step manager, swait would wait for the guards forever; put rollcall run in front of srun instead"
	case s.InPlace && hasExternalSteps && s.Getenv("SLURM_NTASKS") == "":
		return omittedStep, "an srun with -c could wait for the guards' step forever; give the job --ntasks or --ntasks-per-node"
	case hasExternalSteps && !s.InPlace && (s.Script || s.line == nil && s.ownsJob() && !s.slurm.HasNoKill(ctx)):
		return externalStep, ""
	case s.Script && s.slurm.HasParallelSteps(ctx):
		return omittedStep, "guards would change the nodes of the script's parallel steps; give each step --nodelist"
	}
	return overlappingStep, ""
}

// slurmGuards keeps a guard on each node of a launcher's job, in steps of their own. Its methods accept a nil receiver.
type slurmGuards struct {
	*setup
	ctx   context.Context // ctx ends the steps.
	steps []*slurm.Step
}

// cover starts guards on those nodes of a plan that have none, and waits until they have registered. If the ranks run
// already, it stops waiting when such a node fails, which rules a restart out.
func (g *slurmGuards) cover(p *policy.Plan, ranksRun bool) {
	if g == nil {
		return
	}
	missing := g.unguarded(p)
	if len(missing) == 0 {
		return
	}
	h := g.newHandoff(p)
	if g.sessions != nil {
		h.Origins = g.sessions.origins
	}
	env := []string{handoff.Variable + "=" + h.Encode()}
	steps, err := g.slurm.StartHelpers(g.ctx, missing, g.ownCommand(guard.Command, guard.StepMode), env, g.guardStep == externalStep)
	g.steps = append(g.steps, steps...)
	for began := time.Now(); err == nil && len(missing) > 0 && time.Since(began) < guardStartTimeout && !haveExited(steps); {
		time.Sleep(10 * time.Millisecond)
		missing = g.unguarded(p)
		if ranksRun && slices.ContainsFunc(g.server.Unguarded(p), g.isOutOfView) {
			g.doubt.Store(new("a node failed before its guard had started"))
			return
		}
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
	g.warnUnguarded(missing, cause)
}

// mayHaveBeenKilled reports whether Slurm may have killed the guards of a restart's nodes before they had ended their
// ranks.
func (g *slurmGuards) mayHaveBeenKilled(p *policy.Plan) bool {
	return g != nil && g.guardStep == externalStep && p.Restarts > 0 && len(g.unguarded(p)) > 0
}

// unguarded returns Slurm's names for the nodes of a plan that have no guard.
func (g *slurmGuards) unguarded(p *policy.Plan) []string {
	return g.slurmNamesOf(g.server.Unguarded(p))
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

// takesFirstStep reports whether the command must get its step before the guards do, because scripts address the step
// of their first srun as JOB.0. An inner wrapper would then have to wait for its guard.
func (s *setup) takesFirstStep(p *policy.Plan) bool {
	return s.guardStep > omittedStep && p.Restarts == 0 && launch.IsSrun(s.Command) && !launch.HasInnerWrapper(s.Command)
}

// coverRunningStep starts the guards as soon as Slurm has created the command's step, at which point srun forks.
// The job is protected only then.
func (w *wrapper) coverRunningStep(p *policy.Plan) {
	defer w.announce(w.ctx)
	for began := time.Now(); !w.tree.HasForked() && time.Since(began) < firstStepTimeout; time.Sleep(5 * time.Millisecond) {
		if w.tree.Reap(); w.tree.Exited {
			return
		}
	}
	w.guards.cover(p, true)
	for _, step := range w.guards.steps { // The guards must outlast the command, to confirm that its ranks have ended.
		w.tree.Exclude(step.Process)
	}
}

// coverThroughLauncher starts guards outside Slurm, on nodes where mpirun starts no rank until the program spawns one.
func (w *wrapper) coverThroughLauncher(p *policy.Plan, env []string) {
	if w.slurm != nil || w.server == nil || w.line == nil {
		return
	}
	unguarded := func() (hosts []string) {
		for _, i := range w.server.Unguarded(p) {
			if i != w.config.Self { // The wrapper itself ends the ranks there.
				hosts = append(hosts, w.hosts.Hosts[i])
			}
		}
		return hosts
	}
	argv := w.line.OnEachNode(w.startOf(p, ""))
	if argv == nil || unguarded() == nil {
		return
	}
	ctx, cancel := context.WithTimeout(w.ctx, guardStartTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env, cmd.WaitDelay = env, time.Second
	output, err := cmd.CombinedOutput()
	if missing := unguarded(); missing != nil {
		w.warnUnguarded(missing, fmt.Sprintf("%s: %v: %.300q", argv[0], err, bytes.TrimSpace(output)))
	}
}

func (s *setup) warnUnguarded(nodes []string, cause string) {
	s.log.Printf("warning: no guard runs on %s, so ranks there are not paused if their node is cut off: %s", hostlist.Fold(nodes), cause)
}
