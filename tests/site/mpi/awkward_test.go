package mpi

import (
	"errors"
	"os"
	"strings"
	"testing"

	"rollcall/tests/lab/jobs"
	"rollcall/tests/lab/netlab"
	"rollcall/tests/must"
)

// This file has the tests for the settings in which the default site differs from a new installation of Slurm.

// TestDefaultSiteIsAwkward keeps the other tests from passing because the site has become too easy.
func TestDefaultSiteIsAwkward(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})
	s.enqueue("#!/bin/bash\n#SBATCH --nodelist=n01\n" + `eval "$(rollcall run --script)"
export OWN=exported
{
	echo "steps: $(scontrol show step $SLURM_JOB_ID | grep -c StepId=)"
	echo "root: $(srun sh -c 'test -e /proc/$PPID || echo hidden')"
	echo "host: $(srun hostname)"
	echo "srun: $(command -v srun | sed "s|$HOME|~|")"
	echo "variable: $(srun sh -c 'echo ${OWN:-dropped}')"
} >results`)
	const want = "COMPLETED 0: host: n01.cluster.example\nroot: hidden\nsrun: ~/module/srun\nsteps: 0\nvariable: dropped\n"
	if got := s.summary(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestRankWithoutEnvironmentPausesBelowHidepid cuts off a node of two jobs whose ranks have no environment, so that only
// their hidden parents show the job. The job without a wrapper must keep running.
func TestRankWithoutEnvironmentPausesBelowHidepid(t *testing.T) {
	s := startSlurm(t, jobs.Runtime{Env: []string{"SLURM_MPI_TYPE=none"}})
	const script = "#!/bin/bash\n" + threeNodes + " --ntasks-per-node=1\nLINE\n" +
		`srun env -i /bin/sh -c 'echo $$ >>ranks$0; exec sleep 600' $SLURM_NNODES`
	wrapped, plain := s.startJob(script, documentedLine(t, wholeHeading)), s.startJob(script, "")
	s.until("both jobs run", func() bool { return wrapped.states("ranks3")+plain.states("ranks3") == "SSSSSS" })
	must.Do(t, s.site.Cut(netlab.Closed, "n03"))
	wrapped.until("the job restarts", func() bool { return wrapped.read("ranks2") != "" })
	if states := wrapped.states("ranks3"); states != "T" {
		t.Errorf("the old ranks have the states %q, but only the paused one on n03 should be left", states)
	}
	if states := plain.states("ranks3"); states != "SSS" {
		t.Errorf("the ranks of the other job have the states %q", states)
	}
}

// TestSallocKeepsItsAllocationAfterRestart runs the manual's line in both forms of salloc: as its command, and in the
// shell of its interactive step. Slurm ends an allocation that still has the dead node when that node goes DOWN.
func TestSallocKeepsItsAllocationAfterRestart(t *testing.T) {
	s := startSlurm(t, mpichUnderSrun)
	const salloc = "salloc --nodelist=n[01-03] --nodes=3 --ntasks-per-node=1"
	forms := map[string]*slurm{salloc + " ./session": s, "SHELL=$PWD/session " + salloc: s.otherJob()}
	sessions := map[*slurm]*jobs.Script{}
	for command, j := range forms {
		session := strings.Replace(documentedScript(t, lineHeading), "\n", "\necho $SLURM_JOB_ID $SLURM_STEP_ID >id\n", 1)
		must.Do(t, errors.Join(j.Write("session", session), os.Chmod(j.Path("session"), 0o755)))
		// The interactive step needs a terminal, whose input must stay open.
		sessions[j] = j.start(controller, "mkfifo keys && SHELL=/bin/bash script --quiet --return --command '"+command+"' /dev/null <>keys")
	}
	for command, j := range forms {
		must.Do(t, j.AwaitHeld("n01", "n02", "n03"))
		j.awaitGuards()
		ids := strings.Fields(j.read("id"))
		if j.id = ids[0]; (len(ids) == 2) != strings.HasPrefix(command, "SHELL=") {
			t.Fatalf("%s: the session has the job and the step %q", command, ids)
		}
	}
	crashed := s.crash("n03")
	for _, j := range forms {
		j.expectRestart(crashed, "n01", "n02")
	}
	s.startSync(shortGrace)
	s.awaitNodes("down", "n03")
	for j, session := range sessions {
		j.expectResult(session)
		j.expectState("COMPLETED")
	}
}

// watchingProgram fails unless it finds the job's daemon, the command rollcall and the job's variables.
const watchingProgram = `
import os, rollcall

with rollcall.Watch(os.environ["ROLLCALL_JOB_NODES"], timeout=60) as watch:
    print(*watch.nodes)
`

// TestRanksFindPrivateClusterDespiteExportNone runs the manual's line for a user whose profile lacks Rollcall.
func TestRanksFindPrivateClusterDespiteExportNone(t *testing.T) {
	s := startSlurm(t, withoutMPI)
	module, err := os.ReadFile("../../../view/python/rollcall/__init__.py")
	must.Do(t, errors.Join(err, s.Write("rollcall.py", string(module)), s.Write("watch.py", watchingProgram)))
	s.expectExit(s.start(controller, `echo "PATH=$(dirname "$(command -v srun)"):/usr/bin:/bin" >>~/.profile`), 0)
	s.enqueue("#!/bin/bash\n#SBATCH --nodes=2 --nodelist=n[01-02] --ntasks-per-node=1\n" +
		documentedLine(t, "Without an administrator") + "\nsrun /usr/bin/python3 watch.py >results")
	if got, want := s.summary(), "COMPLETED 0: n01 n02\nn01 n02\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestKeepersCarrierEndsWithItsWrapper looks for that srun while the script still runs, because Slurm's cgroups would end
// it with the job.
func TestKeepersCarrierEndsWithItsWrapper(t *testing.T) {
	s := startSlurm(t, withoutMPI)
	s.enqueue(withShortGrace("#!/bin/bash\n" + threeNodes + " --ntasks-per-node=1\n" +
		`rollcall run --private --restart 1 --min-nodes 2 -- srun sh -c 'echo running; [ $SLURM_NTASKS = 2 ] || sleep 600'
echo the wrapper has exited with $?; sleep 600`))
	s.expectOutput("running\nrunning\nrunning")
	s.awaitGuards()
	s.crash("n03")
	s.expectOutput("the wrapper has exited with 0")
	must.Do(t, s.AwaitNoRemains("n01", "n02"))
}
