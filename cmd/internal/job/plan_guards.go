package job

import (
	"context"

	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
)

// This file chooses the Slurm step in which a launcher's guards run.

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
func chooseGuardStep(ctx context.Context, j jobPlan, log *journal.Logger) guardStep {
	if !j.isWatched || !j.config.Scheduled || len(j.config.Nodes) == 1 {
		return noStep
	}
	step, cause := helperStep(ctx, j.request, slurm.ReadVersion(ctx), j.ownsJob())
	switch {
	case step == omittedStep:
		log.Printf("warning: the job runs without guards, so ranks are not paused if their node is cut off: %s", cause)
	case step == overlappingStep && j.line == nil: // Slurm may choose the nodes of the command's steps.
		log.Printf("warning: guards can make parallel steps pile up on one node; if the job has such steps, give each --nodelist")
	}
	return step
}

// helperStep returns the kind of step for the guards, and the cause if that is omittedStep. The argument ownsJob is
// true if the wrapper may shrink the job.
func helperStep(ctx context.Context, r request, version slurm.Version, ownsJob bool) (step guardStep, cause string) {
	hasExternalSteps := version >= slurm.ExternalVersion
	switch {
	case version < slurm.OverlapVersion:
		return omittedStep, "guards would take CPUs from the job's steps before Slurm 22.05"
	case r.line == nil && !launch.IsSrun(r.Command) && r.slurm.MayAwaitAllSteps():
		return omittedStep, "with Slurm's step manager, swait would wait for the guards forever; put rollcall run in front of srun instead"
	case r.InPlace && hasExternalSteps && r.Getenv("SLURM_NTASKS") == "":
		return omittedStep, "an srun with -c could wait for the guards' step forever; give the job --ntasks or --ntasks-per-node"
	case hasExternalSteps && !r.InPlace && (r.Script || r.line == nil && ownsJob && !r.slurm.HasNoKill(ctx)):
		return externalStep, ""
	case r.Script && r.slurm.HasParallelSteps(ctx):
		return omittedStep, "guards would change the nodes of the script's parallel steps; give each step --nodelist"
	}
	return overlappingStep, ""
}

// hasGuardStep reports whether the wrapper starts guards through Slurm.
func (j jobPlan) hasGuardStep() bool { return j.guardStep > omittedStep }

// takesFirstStep reports whether the command must get its step before the guards do, because scripts address the step
// of their first srun as JOB.0. An inner wrapper would then have to wait for its guard.
func (j jobPlan) takesFirstStep(p *policy.Plan) bool {
	return j.hasGuardStep() && p.Restarts == 0 && launch.IsSrun(j.Command) && !launch.HasInnerWrapper(j.Command)
}
