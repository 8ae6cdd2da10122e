package mpi

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// hasSlurm reports whether the Slurm in the PATH is at least the given release, such as "24.05".
func hasSlurm(t *testing.T, release string) bool {
	t.Helper()
	must.Suite(t, "site", "slurm")
	output, err := exec.Command("slurmd", "-V").Output() // Unlike srun, slurmd needs no configuration for that.
	version := regexp.MustCompile(`[0-9]{2}\.[0-9]{2}`).Find(output)
	if version == nil {
		t.Fatalf("slurmd -V printed no version: %q, %v", output, err)
	}
	return string(version) >= release
}

// startStepManagers starts Slurm with a step manager for each job, which needs Slurm 24.05.
func startStepManagers(t *testing.T) *slurm {
	t.Helper()
	must.Suite(t, "slurm")
	return startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}}, "PrologFlags=contain", "SlurmctldParameters=enable_stepmgr")
}

// heldTask records its start, and runs until the job is released.
const heldTask = "sh -c 'hostname -s >>started; while [ -e hold ]; do sleep 0.2; done; hostname -s >>results'"

func (s *slurm) awaitTasks(count int) {
	s.Helper()
	s.until("the tasks run", func() bool { return strings.Count(s.read("started"), "\n") >= count })
}

// TestStepManagerNeverStartsTasksOnLostNode crashes a node in the middle of a whole script's job and of a line's job.
func TestStepManagerNeverStartsTasksOnLostNode(t *testing.T) {
	s := startStepManagers(t)
	const header = "#!/bin/bash\n" + threeNodes + " --ntasks-per-node=1\n"
	whole := s.startJob(header+"LINE\nsrun "+heldTask, documentedLine(t, wholeHeading))
	line := s.startJob(header+"LINE srun "+heldTask, "rollcall run --restart 1 --min-nodes 1 --")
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
	srun := "srun --async"
	if !hasSlurm(t, "26.05") {
		srun = "srun"
		must.Do(t, s.Write("swait", "#!/bin/sh\nwhile scontrol show step $SLURM_JOB_ID | grep -q '^StepId=[0-9]*\\.[0-9]'; do sleep 0.2; done"))
		must.Do(t, os.Chmod(s.Path("swait"), 0o755))
	}
	s.enqueue("#!/bin/bash\n" + threeNodes + "\nexport PATH=$PATH:$PWD\n" + documentedLine(t, wholeHeading) +
		"\nfor i in 1 2; do " + srun + " -N1 -n1 touch done.$i; done\nswait && echo done.* >results")
	if got := s.summary(); got != "COMPLETED 0: done.1 done.2\n" {
		t.Errorf("got %q", got)
	}
	s.expectOutput("swait would wait")
}

func TestWrapperWarnsOfShortWaitAfterRequeue(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}}, "SchedulerParameters=batch_sched_delay=0,requeue_delay=1")
	s.startJob("#!/bin/bash\n"+threeNodes+"\nLINE\nsrun true", documentedLine(t, wholeHeading)).expectOutput("with requeue_delay=1, a requeued job")
}

// expeditingScontrol adds to the output of a real scontrol what Slurm 26.05 prints about expedited requeues. The
// arguments are the path of scontrol, and Yes or No.
const expeditingScontrol = `#!/bin/sh
%s "$@" || exit
case "$*" in
*"show config"*) echo 'SlurmctldParameters     = enable_expedited_requeue' ;;
*"show job"*) echo '   ExpeditedRequeue=%s' ;;
esac
`

// TestWrapperWarnsOfExpeditedRequeue imitates that feature unless Slurm has it.
func TestWrapperWarnsOfExpeditedRequeue(t *testing.T) {
	isImitated := !hasSlurm(t, "26.05")
	var settings []string
	if !isImitated {
		settings = []string{"SlurmctldParameters=enable_expedited_requeue"}
	}
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}}, settings...)
	scontrol, err := exec.LookPath("scontrol")
	must.Do(t, err)
	for _, c := range []struct {
		option, isExpedited string
		wantWarning         bool
	}{{"--requeue=expedite", "Yes", true}, {"--requeue", "No", false}} {
		j, option := s.otherJob(), c.option
		if isImitated {
			option = "--requeue"
			must.Do(t, j.Write("scontrol", fmt.Sprintf(expeditingScontrol, scontrol, c.isExpedited)))
			must.Do(t, os.Chmod(j.Path("scontrol"), 0o755))
		}
		j.enqueue("#!/bin/bash\n" + threeNodes + " " + option + "\nexport PATH=$PWD:$PATH\n" + documentedLine(t, wholeHeading) + "\nsrun true")
		if got := j.summary(); got != "COMPLETED 0: " {
			t.Errorf("the job with %s: got %q", c.option, got)
		}
		if got := strings.Contains(j.Printed(), "with --requeue=expedite, a requeued job"); got != c.wantWarning {
			t.Errorf("the wrapper's warning for %s: got %t, want %t", c.option, got, c.wantWarning)
		}
	}
}
