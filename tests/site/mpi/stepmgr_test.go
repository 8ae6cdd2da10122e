package mpi

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// startStepManagers starts Slurm with a step manager for each job.
func startStepManagers(t *testing.T) *slurm {
	t.Helper()
	must.NeedSite(t)
	if version, _ := exec.Command("srun", "--version").Output(); regexp.MustCompile(` 2[0-3]\.`).Match(version) {
		t.Skip("requires Slurm 24.05 or later; run: make test-slurm")
	}
	return startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}}, "PrologFlags=contain", "SlurmctldParameters=enable_stepmgr")
}

// heldTask records its start, and runs until the job is released.
const heldTask = "sh -c 'hostname >>started; while [ -e hold ]; do sleep 0.2; done; hostname >>results'"

func (s *slurm) awaitTasks(count int) {
	s.Helper()
	s.until("the tasks run", func() bool { return strings.Count(s.read("started"), "\n") >= count })
}

// TestStepManagerNeverStartsTasksOnLostNode crashes a node in the middle of a whole script's job and of a line's job.
func TestStepManagerNeverStartsTasksOnLostNode(t *testing.T) {
	s := startStepManagers(t)
	const header = "#!/bin/bash\n" + threeNodes + " --ntasks-per-node=1\n"
	whole := s.startJob(header+"LINE\nsrun "+heldTask, documentedLine(t, wholeHeading))
	line := s.startJob(header+"LINE srun "+heldTask, "rollcall run --restart 1 --")
	whole.awaitTasks(3)
	whole.expectOutput("will not restart, because")
	line.awaitTasks(3)
	line.awaitGuards()
	s.startSync(shortGrace)
	s.crash("n02")
	line.awaitTasks(5)
	must.Do(t, line.Release())
	if got := line.summary(); got != "COMPLETED 0: n01\nn03\n" {
		t.Errorf("the line's job: got %q", got)
	}
	if got := whole.summary(); got != "requeued" || strings.Contains(whole.Printed(), "restart 1 of") {
		t.Errorf("the whole script's job: got %q, want a requeue without a restart", got)
	}
}

// TestSwaitDoesNotWaitForGuards imitates swait unless Slurm has that command.
func TestSwaitDoesNotWaitForGuards(t *testing.T) {
	s := startStepManagers(t).otherJob()
	must.Do(t, s.Write("swait", "#!/bin/sh\nwhile scontrol show step $SLURM_JOB_ID | grep -q '^StepId=[0-9]*\\.[0-9]'; do sleep 0.2; done"))
	must.Do(t, os.Chmod(s.Path("swait"), 0o755))
	s.enqueue("#!/bin/bash\n" + threeNodes + "\nexport PATH=$PATH:$PWD\n" + documentedLine(t, wholeHeading) +
		"\nsrun true\nswait && echo finished >results")
	if got := s.summary(); got != "COMPLETED 0: finished\n" {
		t.Errorf("got %q", got)
	}
	s.expectOutput("swait would wait")
}

func TestWrapperWarnsOfShortWaitAfterRequeue(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}}, "SchedulerParameters=batch_sched_delay=0,requeue_delay=1")
	s.startJob("#!/bin/bash\n"+threeNodes+"\nLINE\nsrun true", documentedLine(t, wholeHeading)).expectOutput("with requeue_delay=1, a requeued job")
}
