package job

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

func exists(name string) bool { _, err := os.Stat(name); return err == nil }

// scriptPlan returns the plan of a whole script in the Slurm job 7.
func scriptPlan(t *testing.T) jobPlan {
	plan, err := planWith(t, Options{Command: []string{"true"}}, "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-2]")
	check(t, err)
	plan.Script, plan.config.KillWait = true, 30*time.Second
	return plan
}

// testLauncher returns the runner of a plan on a node without a daemon.
func testLauncher(t *testing.T, plan jobPlan) *launcherRunner {
	r := newLauncherRunner(plan, connections{}, discardLog(t))
	t.Cleanup(r.removeHostfile)
	t.Cleanup(r.cancel)
	return r
}

// startScript runs a whole script in the current directory, and waits until it has created the file "ready".
func startScript(t *testing.T, script string) *launcherRunner {
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	tree, err := proctree.Start([]string{"bash", "-c", script}, os.Environ(), 0)
	check(t, err)
	t.Cleanup(func() {
		must.Await(t, time.Minute, "the script has ended", func() bool { tree.SignalAll(syscall.SIGKILL); tree.Reap(); return tree.Empty })
		unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0) // Other tests leave their orphans to init.
	})
	must.Await(t, time.Minute, "the script runs", func() bool { return exists("ready") })
	r := testLauncher(t, scriptPlan(t))
	r.tree = tree
	return r
}

// idle is the end of a script that waits for a signal, and starts no process meanwhile.
const idle = `mkfifo idle; : >ready; while :; do read -t 0.1 <>idle; done`

// TestTrapOutlastsKillButLateLauncherDoesNot runs a trap that can finish only after the launcher in it has been killed.
func TestTrapOutlastsKillButLateLauncherDoesNot(t *testing.T) {
	t.Chdir(t.TempDir())
	w := startScript(t, `trap '(exec -a srun sleep 600); : >saved; exit' TERM; `+idle)
	_, err := w.SignalAll(syscall.SIGTERM)
	check(t, err)
	w.trapEnd = w.trapEnd.Add(time.Hour) // The result must not depend on the load.
	must.Await(t, time.Minute, "the script has ended", func() bool { w.SignalAll(syscall.SIGKILL); return w.tree.Empty })
	if !exists("saved") || w.doubt.reason() == "" {
		t.Errorf("the trap has finished: %t; the job must be requeued: %t; want both", exists("saved"), w.doubt.reason() != "")
	}
}

// TestEndOfScriptSparesRequestsToSlurm ends a script while the wrapper asks Slurm without a pause, as its journal may.
func TestEndOfScriptSparesRequestsToSlurm(t *testing.T) {
	fakeCommands(t, map[string]string{"squeue": `echo 'RUNNING 1 1 0 n1 n1'`})
	w := startScript(t, idle)
	_, err := w.SignalAll(syscall.SIGTERM)
	check(t, err)
	failure := make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < 50 && err == nil; i++ {
			_, err = w.plan.slurm.Status(t.Context())
		}
		failure <- err
	}()
	for len(failure) == 0 {
		w.SignalAll(syscall.SIGKILL)
	}
	if err := <-failure; err != nil || w.doubt.reason() != "" {
		t.Errorf("a request has failed: %v; the job must be requeued: %t", err, w.doubt.reason() != "")
	}
}

// TestTrapCanPrintThroughTee sends the signal only after tee has copied a line, so that tee certainly runs.
func TestTrapCanPrintThroughTee(t *testing.T) {
	t.Chdir(t.TempDir())
	w := startScript(t, `exec > >(cat | tee log >/dev/null); trap 'echo saved; exit' TERM; echo started; until [ -s log ]; do :; done; `+idle)
	_, err := w.SignalAll(syscall.SIGTERM)
	check(t, err)
	must.Await(t, time.Minute, "the script has ended", func() bool { w.tree.Reap(); return w.tree.Empty })
	if log, _ := os.ReadFile("log"); string(log) != "started\nsaved\n" {
		t.Errorf("the log contains %q", log)
	}
}

// TestWarnedJobIsRequeuedUnlessItHasASuccessor loses a node after SIGTERM. A requeue beside the job that the script's
// trap has submitted would run the work twice.
func TestWarnedJobIsRequeuedUnlessItHasASuccessor(t *testing.T) {
	for line, requeues := range map[string]bool{"srun app": true, "'srun app && sbatch post.sh'": true, "ssh login sbatch next.sh": false} {
		fakeCommands(t, map[string]string{
			"squeue":   `case "$*" in *AllocSID*) ;; *) echo 'RUNNING 1 1 0 n1 n1' ;; esac`,
			"scontrol": `if [ "$1 $2" = "requeue Incomplete" ]; then : >requeued; kill $PPID; else echo ` + line + `; fi`,
		})
		w := startScript(t, idle)
		w.canceled = syscall.SIGTERM
		w.plan.config.IsBatchJob, w.plan.hasBatchHost, w.plan.slurmNames = true, true, map[int]string{0: "n1"}
		w.finish(policy.ExitLost)
		if exists("requeued") != requeues {
			t.Errorf("%s: the job was requeued: %t", line, !requeues)
		}
	}
}

func TestOnlySrunOwnsSteps(t *testing.T) {
	t.Chdir(t.TempDir())
	w := startScript(t, `sleep 600 & (exec -a /bin/srun sleep 600) & echo $! >srun; `+idle)
	text, err := os.ReadFile("srun")
	check(t, err)
	must.Await(t, time.Minute, "srun is the only owner", func() bool {
		owners := w.stepOwners()
		return len(owners) == 1 && fmt.Sprintln(owners[0]) == string(text)
	})
}

// TestLauncherThatHasLostItsSrunOwnsAStep runs two launchers in a script. The child of the second has exited.
func TestLauncherThatHasLostItsSrunOwnsAStep(t *testing.T) {
	t.Chdir(t.TempDir())
	w := startScript(t, `(sleep 600 & exec -a mpirun sleep 600) & (true & exec -a mpiexec.mpich sleep 600) & echo $! >stuck; `+idle)
	text, err := os.ReadFile("stuck")
	check(t, err)
	must.Await(t, time.Minute, "the second launcher is the only owner", func() bool {
		owners := w.stepOwners()
		return len(owners) == 1 && fmt.Sprintln(owners[0]) == string(text)
	})
}

func TestRestartCountRisesAcrossRequeues(t *testing.T) {
	t.Chdir(t.TempDir())
	var counts []string
	for _, requeues := range []string{"", " SLURM_RESTART_COUNT=1", " SLURM_RESTART_COUNT=2"} {
		plan, err := planWith(t, Options{Command: []string{"true"}}, "SLURM_JOB_ID=7 SLURM_JOB_NODELIST=n[1-2]"+requeues)
		check(t, err)
		plan.Script = true
		w := testLauncher(t, plan)
		for restarts := range 2 {
			p := &policy.Plan{Restarts: restarts, Nodes: []int{0, 1}}
			w.countStart(p)
			counts = append(counts, plan.slurmVariables(p, w.earlierRestarts)["SLURM_RESTART_COUNT"])
		}
	}
	if want := []string{"", "1", "2", "3", "4", "5"}; !slices.Equal(counts, want) {
		t.Errorf("got %q, want %q", counts, want)
	}
}

func TestSignalWhileScriptEndsCausesRequeue(t *testing.T) {
	w := testLauncher(t, scriptPlan(t))
	w.trapEnd = time.Now()
	w.forward(syscall.SIGTERM)
	if err := w.Start(&policy.Plan{Restarts: 1}); w.canceled != 0 || !errors.Is(err, errInDoubt) {
		t.Errorf("the job was canceled by the signal %d, or the next start returned %v instead of asking for a requeue", w.canceled, err)
	}
}
