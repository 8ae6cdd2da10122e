package mpi

import (
	"testing"

	"rollcall/dataplane"
	"rollcall/tests/lab/jobs"
)

const slurmHeading = "Slurm with srun"

// TestSlurmJobRestartsBeforeNodeIsDown checks that the new step does not wait for the old one, and that it survives
// when Slurm later removes the dead node from the job.
func TestSlurmJobRestartsBeforeNodeIsDown(t *testing.T) {
	s := startSlurm(t, jobs.OpenMPI)
	s.submit(documentedScript(t, slurmHeading))
	s.expectRestart(s.crash("n03"), "n01", "n02", "n04")
	s.startSync(0)
	s.awaitNodes("down", "n03")
	s.expectProgress(dataplane.Now(), "n01", "n02", "n04")
	s.expectCompletion()
}

// TestSlurmJobRestartsAfterNodeIsDown checks the opposite order. Slurm kills the step while the wrapper still waits for
// its grace period.
func TestSlurmJobRestartsAfterNodeIsDown(t *testing.T) {
	s := startSlurm(t, jobs.OpenMPI)
	s.startSync(shortGrace / 2)
	s.submit(documentedScript(t, slurmHeading))
	crashed := s.crash("n03")
	s.awaitNodes("down", "n03")
	s.expectRestart(crashed, "n01", "n02", "n04")
	s.expectCompletion()
}

func TestCrashOfSlurmBatchHostEndsTheJob(t *testing.T) {
	s := startSlurm(t, jobs.OpenMPI)
	s.startSync(shortGrace / 2)
	s.submit(documentedScript(t, slurmHeading))
	crashed := s.crash("n01")
	s.expectRanksEnd()
	if starts := s.Events().Of(jobs.Start).After(crashed); len(starts) > 0 {
		t.Errorf("ranks started without a launcher: %v", starts)
	}
	s.awaitNodes("idle", "n[02-04]")
}
