package job

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

// TestFailedRequestForOldStepsIsRepeated restarts a script on n1 after it has lost n2.
func TestFailedRequestForOldStepsIsRepeated(t *testing.T) {
	type outcome struct {
		IsBlocked bool
		Requests  int
	}
	for name, c := range map[string]struct {
		failures string // failures is the number of requests that fail.
		oldNodes string // oldNodes lists the nodes of the only old step.
		want     outcome
	}{
		"no failure":      {"0", "n2", outcome{false, 1}},
		"brief failure":   {"3", "n2", outcome{false, 4}},
		"blocking step":   {"1", "n[1-2]", outcome{true, 2}},
		"lasting failure": {"100", "n2", outcome{true, 6}},
	} {
		t.Run(name, func(t *testing.T) {
			fakeCommands(t, map[string]string{
				"scontrol": `echo >>requests; [ $(wc -l <requests) -gt ` + c.failures + ` ] || { echo 'Socket timed out' >&2; exit 1; }
					echo 'StepId=7.1 State=RUNNING NodeList=` + c.oldNodes + ` Nodes=1 Name=app SrunHost:Pid=n1:1'`,
			})
			plan := scriptPlan(t)
			plan.slurmNames = map[int]string{0: "n1", 1: "n2"}
			r := testLauncher(t, plan)
			var isBlocked bool
			synctest.Test(t, func(t *testing.T) { isBlocked = r.isBlocked(t.Context(), &policy.Plan{Restarts: 1, Nodes: []int{0}}) })
			requests, err := os.ReadFile("requests")
			check(t, err)
			if diff := cmp.Diff(c.want, outcome{isBlocked, len(requests)}); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// TestUnclearRestartFailsIfItCannotBeRequeued lets a restarted script exit with 0, either after its launcher has
// succeeded or while that launcher still runs.
func TestUnclearRestartFailsIfItCannotBeRequeued(t *testing.T) {
	const noRequeue, noBatchScript = "RUNNING 1 0 0 n1 n1", "RUNNING 0 0 0 n1 n1"
	for name, c := range map[string]struct {
		status    string // status is the output of squeue.
		isRunning bool
		want      Result
	}{
		"no-requeue":           {noRequeue, true, Result{Code: CodeLost}},
		"salloc":               {noBatchScript, true, Result{Code: CodeLost}},
		"no-requeue, finished": {noRequeue, false, Result{}},
		"salloc, finished":     {noBatchScript, false, Result{}},
	} {
		t.Run(name, func(t *testing.T) {
			fakeCommands(t, map[string]string{"squeue": "echo " + c.status, "scontrol": "echo srun app"})
			w, l := startScript(t, ": >ready"), newLauncherWatch()
			w.trial = &trial{launchers: l}
			w.plan.config.Role, w.plan.slurmNames = policy.Launcher, map[int]string{0: "n1"}
			l.isRestart, l.running[1] = true, &tracedLauncher{argv: []string{"srun", "app"}, hasStep: true}
			if !c.isRunning {
				l.End(1, 0, proctree.NoSender)
			}
			must.Await(t, time.Minute, "the script has exited", func() bool { w.tree.Reap(); return w.tree.Exited })
			w.trial.noteExit()
			if diff := cmp.Diff(c.want, w.finish(policy.ExitAsCommand)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}
