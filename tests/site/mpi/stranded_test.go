package mpi

import (
	"strings"
	"testing"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// survivingJob is the script of a job without a wrapper whose tasks outlast the loss of a node.
const survivingJob = "#!/bin/bash\n" + threeNodes + " --no-kill LINE\nsrun --no-kill --kill-on-bad-exit=0 " + heldTask

// TestServiceRequeuesOnlyWrappedJobWithoutBatchHost crashes the batch host of three jobs, before any wrapper has started.
// A second run of the plain job would repeat the work that its other tasks finish.
func TestServiceRequeuesOnlyWrappedJobWithoutBatchHost(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})
	const wrappedJob = survivingJob + "\nrollcall run -- srun true"
	requeued, canceled, plain := s.startJob(wrappedJob, ""), s.startJob(wrappedJob, "--no-requeue"), s.startJob(survivingJob, "")
	for _, j := range []*slurm{requeued, canceled, plain} {
		j.awaitTasks(3)
	}
	s.startSync(shortGrace)
	s.crash("n01")
	must.Do(t, plain.Release())
	for j, want := range map[*slurm]string{requeued: "requeued", canceled: "CANCELLED"} {
		if got := j.summary(); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	s.until("the surviving tasks finish", func() bool { return strings.Count(plain.read("results"), "\n") == 2 })
	s.admin.expectOutput("the job " + plain.id + " has lost its batch host, and stays")
	if state := s.query("squeue --noheader --format=%T --jobs=" + plain.id); state != "RUNNING" {
		t.Errorf("the plain job is %s", state)
	}
}

// TestServiceEndsNoJobWithoutEvidence runs a job whose batch host loses only its slurmd at first.
func TestServiceEndsNoJobWithoutEvidence(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})
	const script = "#!/bin/bash\n#SBATCH --nodes=2 --no-kill LINE\n" + heldTask + "\nrollcall run -- srun true"
	live, dead := s.startJob(script, "--nodelist=n[01,04]"), s.startJob(script, "--nodelist=n[03-04]")
	live.awaitTasks(1)
	dead.awaitTasks(1)
	s.query("kill -KILL $(cat n01.pid) && scontrol update nodename=n01 state=down reason=test")
	s.startSync(shortGrace)
	s.crash("n03")
	s.admin.expectOutput("requeued the job " + dead.id)
	if live.wasRequeued() {
		t.Fatal("the job whose script still runs was requeued")
	}
	s.crash("n01")
	if got := live.summary(); got != "requeued" {
		t.Errorf("got %q after the batch host had crashed", got)
	}
}

// TestLineRequeuesJobOnlyIfItLosesBatchHost runs no service. The crashed node is the batch host of only one of the two
// jobs.
func TestLineRequeuesJobOnlyIfItLosesBatchHost(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})
	script := "#!/bin/bash\n#SBATCH --nodes=3 --ntasks-per-node=1 --no-kill --nodelist=LINE\n" +
		documentedLine(t, "Programs that survive a loss") + "\nsrun --no-kill --kill-on-bad-exit=0 " + heldTask
	surviving, stranded := s.startJob(script, "n[01-03]"), s.startJob(script, "n[02-04]")
	surviving.awaitTasks(3)
	stranded.awaitTasks(3)
	surviving.expectOutput("guards can make parallel steps pile up")
	s.crash("n02")
	s.setDown("n02")
	if got := stranded.summary(); got != "requeued" {
		t.Errorf("the job that has lost its batch host: got %q", got)
	}
	must.Do(t, surviving.Release())
	s.until("the surviving tasks finish", func() bool { return strings.Count(surviving.read("results"), "\n") == 2 })
	if surviving.wasRequeued() {
		t.Error("the job that has lost another node was requeued")
	}
}
