package slurm

import (
	"context"
	"fmt"
	"strings"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/shell"
)

// This file finds the jobs that Slurm cannot restart on other nodes, and the common scripts in which a restart of one
// line would do less than a requeue. It cannot find all such scripts, and a false alarm costs only the time of a requeue.

const scriptAdvice = "use rollcall run --script, which repeats the whole script"

var (
	// launchers lists the programs that take their nodes from Slurm's variables.
	launchers = []string{"srun", "mpirun", "mpiexec", "ibrun", "orterun", "prterun"}
	// sizeVariables lists the variables that describe the job's current size, or their beginnings.
	sizeVariables = []string{
		"SLURM_NNODES", "SLURM_JOB_NUM_NODES", "SLURM_NTASKS", "SLURM_NPROCS", "SLURM_NODELIST", "SLURM_JOB_NODELIST",
		"SLURM_STEP_NUM_", "ROLLCALL_JOB_",
	}
	// steadyCommands lists commands whose output does not depend on how far the job has come.
	steadyCommands = strings.Fields(`basename cd date dirname echo expr getent hostname id mktemp nodeset nproc nvidia-smi printf pwd
		realpath scontrol seq which whoami`)
)

// Obstacle returns the reason for which a restart could do less than a requeue, or "". The argument isWhole is true if
// the restart repeats the whole batch script, and false if it repeats one line.
func (j *Job) Obstacle(ctx context.Context, isWhole bool) string {
	switch {
	case !isWhole:
		return lineObstacle(j.script(ctx).Script)
	case len(j.Components) > 1:
		return "Slurm cannot shrink a heterogeneous job"
	case j.getenv("SLURM_GPUS") != "":
		return "it requests a total number of GPUs; use --gpus-per-node or --gpus-per-task"
	case j.hasStepManager():
		return "Slurm's step manager would keep using the lost nodes; to restart, put rollcall run in front of srun instead"
	}
	return hiddenLauncherObstacle(j.script(ctx).Script)
}

// hiddenLauncherObstacle finds a command at which the wrapper would give a restart up, so that the work before that
// command would be done twice.
func hiddenLauncherObstacle(script shell.Script) string {
	for _, c := range script {
		if c.Is(launch.Untraceable...) && !c.IsRemote {
			return fmt.Sprintf("its script runs %s, which may hide the failure of a launcher; run that command with srun", c.Name())
		}
	}
	return ""
}

// lineObstacle finds the parts of a script that a restart of one line would leave out or leave unchanged.
func lineObstacle(script shell.Script) string {
	var decision string
	isAfterWrapper := false
	for _, c := range script {
		if c.IsArgument {
			continue
		} else if decision == "" && readsState(c) {
			decision = c.Line
		}
		switch launcher := c.Find(launchers...); {
		case IsWrapper(c) && decision != "":
			return fmt.Sprintf("a restart would skip the command %.80q, which may look for a checkpoint; %s", decision, scriptAdvice)
		case IsWrapper(c):
			isAfterWrapper = true
		case isAfterWrapper && launcher >= 0:
			return fmt.Sprintf("a later %s in its script would still ask for the lost nodes; %s", c.Words[launcher], scriptAdvice)
		}
	}
	return ""
}

// readsState reports whether a command may depend on state that an earlier start has left behind.
func readsState(c shell.Command) bool {
	testsFile := c.Is("[", "[[", "test") && hasWord(c, "-d", "-e", "-f", "-r", "-s", "-L") || c.IsCondition && c.Is("ls", "compgen", "grep", "find")
	return testsFile || c.Uses("SLURM_RESTART_COUNT") || c.GivesOutput && !c.Is(steadyCommands...) && !IsWrapper(c)
}

// hasStepManager reports whether a process on the batch host manages the job's steps in place of slurmctld. Slurm does
// not inform that process if a list of nodes shrinks the job, or if a node goes DOWN.
func (j *Job) hasStepManager() bool { return j.getenv("SLURM_STEPMGR") != "" }

// MayAwaitAllSteps reports whether the job can use swait, which waits for all steps, and thus also for those of helpers.
// Any program may call it, so the script's text is no evidence. Slurm has it from 26.05 on, and it needs a step manager.
func (j *Job) MayAwaitAllSteps() bool {
	_, missing := proctree.LookPath("swait")
	return j.hasStepManager() && missing == nil
}

// HasParallelSteps reports whether the batch script seems to run several steps side by side on nodes of Slurm's choice.
func (j *Job) HasParallelSteps(ctx context.Context) bool {
	return hasParallelSteps(j.script(ctx).Script)
}

func hasParallelSteps(script shell.Script) bool {
	hasBackground := script.Has(func(c shell.Command) bool { return c.InBackground })
	steps, isParallel := 0, false
	for _, c := range script {
		i := c.Find("srun")
		if i < 0 {
			continue
		}
		if count := launch.UnplacedCount(c.Words[i:]); count == "" || shell.ContainsAny(count, sizeVariables...) && !c.InLoop {
			continue
		}
		if steps++; c.InLoop || c.InFunction {
			steps++
		}
		isParallel = isParallel || c.InBackground || c.InFunction && hasBackground
	}
	return isParallel && steps > 1
}
