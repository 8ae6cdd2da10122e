package mpi

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// startDefaultSync starts the service without a grace period of its own, and with further variables for its environment.
func (s *slurm) startDefaultSync(env ...string) {
	s.Helper()
	s.hasSync = true
	must.Do(s, s.admin.Write("slurm.toml", fmt.Sprintf("state_dir = %q\nmost = \"100%%\"\n", s.admin.Dir)))
	s.admin.start(s.daemons.Controller, strings.Join(env, " ")+" rollcall slurm sync --config=slurm.toml")
}

// expectKept waits until the service has found that a job needs a lost node, and checks that Slurm avoids that node.
func (s *slurm) expectKept(node string) {
	s.Helper()
	s.admin.expectOutput(node + ": gets no new jobs, but stays up for the jobs that it has (")
	if shown := s.query("scontrol --all show node " + node); !strings.Contains(shown, "+FAIL") || strings.Contains(shown, "State=DOWN") {
		s.Fatalf("the node should only be marked:\n%s", shown)
	}
}

// TestServiceEndsNoJobInOutage cuts a node off for several grace periods. It is the only node of a plain and of a
// wrapped job, and the second node of a wrapped job that cannot restart.
func TestServiceEndsNoJobInOutage(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})
	const script = "#!/bin/bash\n#SBATCH --ntasks-per-node=1 LINE srun " + heldTask
	running := map[string]*slurm{
		"plain":     s.startJob(script, "--nodes=1 --nodelist=n03\n"),
		"one node":  s.startJob(script, "--nodes=1 --nodelist=n03\nrollcall run --"),
		"two nodes": s.startJob(script, "--nodes=2 --nodelist=n[01,03]\nrollcall run --restart 1 --"),
	}
	for _, j := range running {
		j.awaitTasks(1)
	}
	running["two nodes"].awaitGuards()
	late := s.startJob("#!/bin/bash\n#SBATCH --nodes=2 --nodelist=n[01,03]\necho >blocked\n"+
		"until [ -e cut ]; do sleep 0.1; done; srun -N1 -n1 -w n01 echo ran >results", "")
	late.until("the job runs", func() bool { return late.read("blocked") != "" })
	s.startDefaultSync()
	must.Do(t, s.site.Cut(netlab.Closed, "n03"))
	s.expectKept("n03")
	must.Do(t, late.Write("cut", ""))
	late.until("the first step of a job runs on its healthy node", func() bool { return late.read("results") != "" })
	time.Sleep(3 * shortGrace)
	must.Do(t, s.site.Heal("n03"))
	must.Do(t, s.site.AwaitAllAlive())
	for name, j := range running {
		must.Do(t, j.Release())
		if got := j.summary(); !strings.HasPrefix(got, "COMPLETED") {
			t.Errorf("%s: got %q", name, got)
		}
	}
	s.until("the mark is gone", func() bool { return !strings.Contains(s.query("scontrol --all show node n03"), "FAIL") })
}

// TestServiceSetsNodeDownWhenItsLastJobGivesItUp crashes two nodes of a job that restarts. A plain job also runs on one
// of them, until Slurm sets that node DOWN. A filter gives all nodes a state that the service does not know.
func TestServiceSetsNodeDownWhenItsLastJobGivesItUp(t *testing.T) {
	s := startSlurm(t, mpichUnderSrun)
	s.submit(documentedScript(t, wholeHeading))
	plain := s.startJob("#!/bin/bash\n#SBATCH --nodes=1 --nodelist=n02\n"+heldTask, "")
	plain.awaitTasks(1)
	must.Do(t, s.admin.Write("scontrol", `#!/bin/bash
set -o pipefail
PATH=${PATH#*:} scontrol "$@" | sed -E 's/^(   State=[A-Z]+)/\1+NEW_WORD/'
`))
	must.Do(t, os.Chmod(s.admin.Path("scontrol"), 0o755))
	s.startDefaultSync("PATH=" + s.admin.Dir + ":$PATH")
	s.admin.expectOutput("the node state NEW_WORD")

	s.expectRestart(s.crash("n03"), "n01", "n02", "n04")
	s.awaitNodes("down", "n03")
	s.expectCompletion()

	s.crash("n02")
	s.expectKept("n02")
	s.query("scontrol update nodename=n02 state=down reason='Not responding'")
	if got := plain.summary(); got != "requeued" {
		t.Errorf("the plain job: got %q", got)
	}
}

// TestServiceSetsNodeDownForRequeuedJob crashes a node of a wrapped job that cannot restart. Its owner requeues it, and it
// can start again only when that node is DOWN. A job that merely waits for the node must not keep it.
func TestServiceSetsNodeDownForRequeuedJob(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})
	j := s.startJob("#!/bin/bash\n"+threeNodes+" --ntasks-per-node=1\nrollcall run -- srun "+heldTask, "")
	j.awaitTasks(3)
	s.startJob("#!/bin/bash\n#SBATCH --nodelist=n03 --exclusive\ntrue", "")
	s.startDefaultSync()
	s.crash("n03")
	s.expectKept("n03")
	s.query("scontrol requeue " + j.id)
	s.admin.expectOutput("NodeName=n03 State=DOWN Reason=rollcall: ")
	j.expectState("PENDING")
}

// TestServiceRequeuesJobWithoutRunningWrapperAfterVerdict crashes a node of a job with --no-kill before the job's wrapper
// has started. Slurm would let the script continue after the killed step.
func TestServiceRequeuesJobWithoutRunningWrapperAfterVerdict(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})
	j := s.startJob(survivingJob+"\nrollcall run --restart 1 --min-nodes 1 -- srun true", "")
	j.awaitTasks(3)
	s.startDefaultSync()
	s.crash("n03")
	if s.expectKept("n03"); j.wasRequeued() {
		t.Fatal("the job was requeued before Slurm had set the node DOWN")
	}
	s.query("scontrol update nodename=n03 state=down reason='Not responding'")
	s.admin.expectOutput("requeued the job " + j.id)
}
