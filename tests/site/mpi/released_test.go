package mpi

import (
	"testing"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/must"
)

// TestReleasedScriptsRestart runs the scripts for MPI from the manual of release 0.4 through a crash. The script
// for ULFM is still in the manual, and those for PyTorch are in torchrun_test.go.
func TestReleasedScriptsRestart(t *testing.T) {
	t.Parallel()
	for name, runtime := range map[string]jobs.Runtime{"open-mpi": jobs.OpenMPI, "mpich": jobs.MPICH, "pbs": jobs.MPICH, "spares": jobs.MPICH} {
		t.Run(name, func(t *testing.T) {
			r := startRig(t, runtime, shortGrace)
			must.Do(t, r.Write("hosts", "n01\nn02\nn03\nn04\n"))
			nodes := r.site.Names()
			switch name {
			case "open-mpi":
				must.Do(t, r.Write("hosts", openMPI.hosts))
			case "pbs":
				r.Env = []string{"PBS_NODEFILE=" + r.Path("hosts"), "PBS_O_WORKDIR=" + r.Dir}
			case "spares":
				nodes = nodes[:3]
			}
			s := r.start("n01", releasedScript(t, "0.4/"+name))
			must.Do(t, r.AwaitHeld(nodes...))
			r.expectRestart(r.crash("n03"), "n01", "n02", "n04")
			r.expectResult(s)
		})
	}
	t.Run("srun", func(t *testing.T) {
		s := startSlurm(t, mpichUnderSrun)
		s.startSync(shortGrace)
		s.submit(releasedScript(t, "0.4/srun"))
		s.expectRestart(s.crash("n03"), "n01", "n02", "n04")
		s.expectCompletion()
	})
}
