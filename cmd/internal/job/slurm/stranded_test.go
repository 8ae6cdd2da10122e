package slurm

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

func TestOnlyBatchJobsWithoutTheirHostAreStranded(t *testing.T) {
	const list = `1 RUNNING 1 1 0 n1 n[1-3]
2_5 RUNNING 1 1 2 n1 n[2-3]
3 RUNNING 0 1 0 n1 n[2-3]
4 RUNNING 1 1 0 front n[2-3]
5+0 RUNNING 1 1 0 n1 n2
5+1 RUNNING 1 1 0 n3 n4
6 RUNNING 1 1 0 n1 n2,n`
	var runs []string
	for _, j := range parseStranded(list, func(host string) bool { return host != "front" }) {
		runs = append(runs, j.Run())
	}
	if want := []string{"2_5/2", "5+0/0"}; !slices.Equal(runs, want) {
		t.Errorf("got %q, want %q", runs, want)
	}
}

// TestStrandedJobIsRequeuedOnlyWhenIdle uses a controller that fails to list the steps, then lists a step of the user,
// then one in an unknown format, and from then on only steps that do no work. Each question adds a dot to the actions.
func TestStrandedJobIsRequeuedOnlyWhenIdle(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue":  `echo "RUNNING 1 $STATUS n1 n[2-3]"`,
		"scancel": `printf cancel >>actions`,
		"scontrol": `case $1 in write) echo "$SCRIPT"; exit;; show) echo "JobId=7 $DETAILS"; exit;; requeue) printf requeue >>actions; exit;; esac
			printf . >>actions; read dots <actions
			for step in batch extern TBD; do echo "StepId=7.$step State=RUNNING Name=x "; done
			echo 'StepId=7.0 State=RUNNING NodeList=n2 Nodes=1 Name=rollcall-guard SrunHost:Pid=n1:1'
			case $dots in .) echo no answer >&2; exit 1;;
				..) echo 'StepId=7.1 State=RUNNING NodeList=n2 Nodes=1 Name=app SrunHost:Pid=n1:1';;
				...) echo StepId=7.1;; esac`,
	})
	for _, c := range []struct{ id, status, script, details, actions, message string }{
		{"7", "1 0", "srun app", "", "....requeue", "requeued the job 7"},
		{"7", "0 0", "srun app", "", "....cancel", "canceled the job 7"},
		{"7", "1 0", "./helper", "", "....requeue", "requeued the job 7"},
		{"7", "1 1", "srun app", "", "", ""}, // The job is in its next run.
		{"7", "1 0", "srun app", "StepMgrEnabled=Yes", "", "step manager"},
		{"7", "1 0", "ssh n2 app", "", "", "remote shell"},
		{"7+0", "1 0", "srun app", "", "", "heterogeneous"},
	} {
		t.Setenv("STATUS", c.status)
		t.Setenv("SCRIPT", c.script)
		t.Setenv("DETAILS", c.details)
		os.Remove("actions")
		var log strings.Builder
		synctest.Test(t, func(t *testing.T) {
			listedJob(c.id, 0).RequeueWhenIdle(t.Context(), func(format string, args ...any) { fmt.Fprintf(&log, format, args...) })
		})
		if actions, _ := os.ReadFile("actions"); string(actions) != c.actions || !strings.Contains(log.String(), c.message) {
			t.Errorf("%+v: got %q and the log %q", c, actions, &log)
		}
	}
}

// TestStrandedJobMustBeKnownToUseSteps uses a controller that fails to list the steps once, and then lists none.
func TestStrandedJobMustBeKnownToUseSteps(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue": `echo "RUNNING 1 1 0 n1 n[2-3]"`,
		"scontrol": `case $1 in write) echo "$SCRIPT"; exit;; show) echo JobId=7; exit;; requeue) printf requeue >>actions; exit;; esac
			printf . >>actions; read dots <actions
			case $dots in .) echo no answer >&2; exit 1;; esac
			echo 'StepId=7.batch State=RUNNING Name=batch '`,
	})
	for _, c := range []struct{ script, actions, message string }{
		{"./start-workers # no srun", "..", "not known to use steps"},
		{"#!/bin/bash\n#SBATCH --no-kill\nsrun --no-kill --kill-on-bad-exit=0 sh -c 'a; b'", "..requeue", "requeued the job 7"},
	} {
		t.Setenv("SCRIPT", c.script)
		os.Remove("actions")
		var log strings.Builder
		synctest.Test(t, func(t *testing.T) {
			listedJob("7", 0).RequeueWhenIdle(t.Context(), func(format string, args ...any) { fmt.Fprintf(&log, format, args...) })
		})
		if actions, _ := os.ReadFile("actions"); string(actions) != c.actions || !strings.Contains(log.String(), c.message) {
			t.Errorf("%+v: got %q and the log %q", c, actions, &log)
		}
	}
}
