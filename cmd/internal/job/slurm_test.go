package job

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
)

// fakeCommands puts shell scripts into PATH, and changes to their directory.
func fakeCommands(t *testing.T, scripts map[string]string) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, script := range scripts {
		check(t, os.WriteFile(name, []byte("#!/bin/sh\n"+script), 0o700))
	}
}

// TestLauncherWaitsForSlurmBeforeRequeue lets the first question after a loss fail, as on a host that is cut off.
func TestLauncherWaitsForSlurmBeforeRequeue(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue":   `if [ -e cut ]; then rm cut; echo no answer >&2; exit 1; fi; echo 'RUNNING 1 1 0 n1 n[1-2]'`,
		"scontrol": `if [ "$1" = requeue ]; then : > requeued; kill $PPID; fi`,
	})
	plan, err := planWith(t, Options{Command: []string{"srun", "./app"}}, "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-2]")
	check(t, err)
	plan.config.Role, plan.config.Scheduled, plan.slurmNames = policy.Launcher, true, map[int]string{0: "n1", 1: "n2"}
	r := testLauncher(t, excludeRemovedNodes(t.Context(), plan, discardLog(t)))
	check(t, os.WriteFile("cut", nil, 0o600))
	r.requeue()
	if _, err := os.Stat("requeued"); err != nil {
		t.Error("the job was not requeued")
	}
}

// TestNodeStaysReleasedWhenItGoesDown lists n2 as idle and n3 as DOWN, and then both as DOWN.
func TestNodeStaysReleasedWhenItGoesDown(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue":   `echo 'RUNNING 1 1 0 n1 n1'`,
		"scontrol": `[ -e asked ] && state=DOWN; : >asked; echo "NodeName=n2 State=${state:-IDLE}"; echo NodeName=n3 State=DOWN`,
	})
	plan := scriptPlan(t)
	plan.config.Role, plan.slurmNames = policy.Launcher, map[int]string{0: "n1", 1: "n2", 2: "n3"}
	r := testLauncher(t, plan)
	for range 2 {
		if a := r.readAllocation(t.Context()); !slices.Equal(a.Removed, []int{2}) || !slices.Equal(r.released.list(), []int{1}) {
			t.Errorf("got the removed nodes %v and the released nodes %v", a.Removed, r.released.list())
		}
	}
}

func TestGuardsTakeAStepThatDisturbsNoOther(t *testing.T) {
	const serial, parallel = "srun a", "srun -n1 a & srun -n1 b"
	for _, c := range []struct {
		version, script string
		isWhole         bool
		want            guardStep
	}{
		{"21.08.8", serial, true, omittedStep}, {"22.05.8", serial, true, overlappingStep}, {"23.02.7", parallel, true, omittedStep},
		{"23.11.0", parallel, true, externalStep}, {"24.11.5", serial, false, externalStep},
		{"24.11.5", "#SBATCH --no-kill", false, overlappingStep},
	} {
		fakeCommands(t, map[string]string{"srun": "echo slurm " + c.version, "scontrol": "echo '" + c.script + "'"})
		plan := scriptPlan(t)
		plan.Script, plan.Restarts, plan.isWatched = c.isWhole, 1, true
		plan.config.Scheduled, plan.slurmNames = true, map[int]string{0: "n1", 1: "n2"}
		plan.guardStep = chooseGuardStep(t.Context(), plan, discardLog(t))
		if plan.guardStep != c.want || (plan.obstacle(t.Context(), false, "") != "") != (c.want == omittedStep) {
			t.Errorf("%+v: got the step %d and the obstacle %q", c, plan.guardStep, plan.obstacle(t.Context(), false, ""))
		}
	}
}

// TestNoGuardsRunWhereSwaitMayWaitForThem uses a command whose text does not show a call of swait.
func TestNoGuardsRunWhereSwaitMayWaitForThem(t *testing.T) {
	fakeCommands(t, map[string]string{"srun": "echo slurm 26.05.3", "scontrol": "echo python farm.py", "swait": ""})
	for _, c := range []struct {
		command, variable string
		want              guardStep
	}{
		{"bash farm", "SLURM_STEPMGR=n1", omittedStep}, {"bash farm", "", overlappingStep}, {"srun app", "SLURM_STEPMGR=n1", overlappingStep},
	} {
		plan, err := planWith(t, Options{Command: strings.Fields(c.command)}, "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-3] "+c.variable)
		check(t, err)
		messages := new(strings.Builder)
		plan.config.Scheduled, plan.isWatched = true, true
		log := journal.NewLogger(messages)
		plan.guardStep = chooseGuardStep(t.Context(), plan, log)
		if log.Flush(); plan.guardStep != c.want || strings.Contains(messages.String(), "swait") != (c.want == omittedStep) {
			t.Errorf("%+v: got the step %d and the messages %q", c, plan.guardStep, messages)
		}
	}
}

// TestOverlappingGuardsWarnOfPlacement uses a script whose text does not show its parallel steps.
func TestOverlappingGuardsWarnOfPlacement(t *testing.T) {
	for _, c := range []struct {
		version       string
		inPlace, want bool
	}{{"22.05.8", false, true}, {"24.11.5", false, false}, {"24.11.5", true, true}} {
		fakeCommands(t, map[string]string{"srun": "echo slurm " + c.version, "scontrol": "echo python farm.py"})
		plan, messages := scriptPlan(t), new(strings.Builder)
		plan.Script, plan.config.Scheduled, plan.isWatched = true, true, true
		plan.InPlace, plan.Getenv = c.inPlace, func(name string) string { return map[string]string{"SLURM_NTASKS": "3"}[name] }
		log := journal.NewLogger(messages)
		plan.guardStep = chooseGuardStep(t.Context(), plan, log)
		if log.Flush(); strings.Contains(messages.String(), "--nodelist") != c.want || plan.guardStep == omittedStep {
			t.Errorf("%+v: got the step %d and the messages %q", c, plan.guardStep, messages)
		}
	}
}

// TestGuardsWarnOfPlacementWithoutScript expects no warning for a launcher's line whose nodes are known.
func TestGuardsWarnOfPlacementWithoutScript(t *testing.T) {
	for _, version := range []string{"22.05.8", "24.11.5"} {
		fakeCommands(t, map[string]string{"srun": "echo slurm " + version, "scontrol": "echo '#SBATCH --no-kill'"})
		for command, mayMove := range map[string]bool{
			"bash farm": true, "srun -N1 -n1 app": true, "srun app": false, "srun --nodelist=n[1-2] -N2 app": false, "mpiexec app": false,
		} {
			plan, err := planWith(t, Options{Command: strings.Fields(command)}, "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-3]")
			check(t, err)
			messages := new(strings.Builder)
			plan.config.Scheduled, plan.isWatched = true, true
			log := journal.NewLogger(messages)
			plan.guardStep = chooseGuardStep(t.Context(), plan, log)
			if log.Flush(); strings.Contains(messages.String(), "pile up") != mayMove || plan.guardStep != overlappingStep {
				t.Errorf("%s with Slurm %s: got the step %d and the messages %q", command, version, plan.guardStep, messages)
			}
		}
	}
}

func TestOnlyRefusalToShrinkBlamesSlurmConf(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue":   `echo 'RUNNING 1 1 0 n1 n[1-2]'`,
		"scontrol": `if [ "$1" = update ]; then echo refused >&2; exit 1; fi`,
	})
	plan := scriptPlan(t)
	plan.slurmNames, plan.config.Candidates = map[int]string{0: "n1", 1: "n2"}, 2
	r := testLauncher(t, plan)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for ctx, blames := range map[context.Context]bool{t.Context(): true, canceled: false} {
		err := r.shrinkAfterSteps(ctx, &policy.Plan{Restarts: 1, Nodes: []int{0}})
		if !errors.Is(err, errCannotShrink) || strings.Contains(err.Error(), "slurm.conf") != blames {
			t.Errorf("with the context's error %v: got %v", ctx.Err(), err)
		}
	}
}

// TestSrunWithoutStepFailsRestart gives each check the IDs of the living sruns. Slurm lists no step that waits.
func TestSrunWithoutStepFailsRestart(t *testing.T) {
	fakeCommands(t, map[string]string{
		"scontrol": `[ ! -e runs ] || echo "StepId=7.1 State=RUNNING NodeList=n1 Nodes=1 Name=app SrunHost:Pid=n1:$PPID"`,
	})
	r := testLauncher(t, scriptPlan(t))
	for name, c := range map[string]struct {
		checks           [][]int
		hasStep, isStuck bool
	}{
		"stuck later":  {checks: [][]int{nil, nil, {5}, {5}}, isStuck: true},
		"short steps":  {checks: [][]int{{5}, {6}, nil, nil, {7, 8}, {8}}},
		"running step": {checks: [][]int{{5, 6}, {5, 6}, {5, 6}}, hasStep: true},
	} {
		if os.Remove("runs"); c.hasStep {
			check(t, os.WriteFile("runs", nil, 0o600))
		}
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			hasFailed := false
			r.watchSteps(ctx, func() (owners []int) {
				if len(c.checks) == 0 {
					cancel()
					return nil
				}
				owners, c.checks = c.checks[0], c.checks[1:]
				return owners
			}, func(string) { hasFailed = true })
			if hasFailed != c.isStuck || len(c.checks) > 0 {
				t.Errorf("%s: failed: %t, with %d checks left", name, hasFailed, len(c.checks))
			}
		})
	}
}
