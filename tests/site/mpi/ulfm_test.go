package mpi

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// startULFM starts the documented ULFM job, and waits until it computes on all nodes. If isPrivate is true, the site has
// no daemons, and the script runs below a wrapper that starts them.
func startULFM(t *testing.T, isPrivate bool) (*rig, *jobs.Script) {
	t.Helper()
	must.Suite(t, "site", "slurm")
	prefix := os.Getenv("ROLLCALL_OPENMPI5")
	if prefix == "" {
		t.Skip("ROLLCALL_OPENMPI5 does not name an installation of Open MPI 5; run: make test-site")
	}
	lib := filepath.Join(prefix, "lib")
	r := startRig(t, jobs.Runtime{
		Compiler: []string{"cc", "-DULFM", "-I" + filepath.Join(prefix, "include"), "-L" + lib, "-Wl,-rpath," + lib, "-lmpi"},
		Commands: map[string]string{"mpirun": filepath.Join(prefix, "bin/mpirun")},
		Env:      slices.Concat(jobs.OpenMPI.Env, []string{"PRTE_MCA_hwloc_default_binding_policy=none"}),

		WithoutDaemons: isPrivate,
	}, shortGrace)
	source, err := os.ReadFile("../../../docs/ulfm-notify.c")
	must.Do(t, err)
	must.Do(t, r.Write("ulfm-notify.c", string(source)))
	r.expectExit(r.start("n01", "cc -Wall -Werror -o ulfm-notify ulfm-notify.c $(pkg-config --cflags --libs pmix)"), 0)
	must.Do(t, r.Write("hosts", openMPI.hosts))
	script := documentedScript(t, "ULFM")
	if isPrivate {
		must.Do(t, r.Write("ulfm.sh", strings.Replace(script, "mpirun", "mpirun -x ROLLCALL_SOCKET", 1)))
		script = withShortGrace("rollcall run --private --in-place --hostfile hosts -- bash ulfm.sh")
	}
	s := r.launch(script)
	r.expectProtection()
	return r, s
}

// TestULFMJobShrinksWithoutRestart crashes one node and disconnects another. The disconnected node must pause its rank
// before the other ranks continue.
func TestULFMJobShrinksWithoutRestart(t *testing.T) {
	for name, isPrivate := range map[string]bool{"site": false, "private": true} {
		t.Run(name, func(t *testing.T) {
			r, s := startULFM(t, isPrivate)
			original := r.Events().Of(jobs.Start)
			r.expectShrink(original, r.crash("n03"), "n01", "n02", "n04")
			cut := plane.Now()
			must.Do(t, r.site.Cut(netlab.Closed, "n04"))
			r.expectShrink(original, cut, "n01", "n02")
			must.Do(t, r.site.Heal("n04"))
			r.expectResult(s)
			must.Do(t, r.AwaitNoRemains("n01", "n02", "n04"))
		})
	}
}

func TestULFMJobCompletesWithoutLoss(t *testing.T) {
	r, s := startULFM(t, false)
	r.expectResult(s)
}

// expectShrink waits until the job continues after a fault. Exactly the original ranks on the given nodes must
// still run.
func (r *rig) expectShrink(original jobs.Events, fault rules.Time, nodes ...string) {
	r.Helper()
	shrunk := r.awaitStart(fault)
	if alive := original.Unpaused().Nodes(); !slices.Equal(alive, nodes) || shrunk.Value != len(nodes) {
		r.Fatalf("the job continued with %d ranks while original ranks ran on %v; expected them on %v", shrunk.Value, alive, nodes)
	}
	r.expectProgress(shrunk.At, nodes...)
}
