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
	if want := []string{"2_5/2", "5/0"}; !slices.Equal(runs, want) {
		t.Errorf("got %q, want %q", runs, want)
	}
}

// TestOnlyWrappedStrandedJobIsRequeued uses a controller that fails to send the script once.
func TestOnlyWrappedStrandedJobIsRequeued(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue":  `echo "RUNNING 1 $STATUS n1 n[2-3]"`,
		"scancel": `printf cancel >>actions`,
		"scontrol": `[ -e actions ] || { : >actions; echo no answer >&2; exit 1; }
			case $1 in write) echo "$SCRIPT";; requeue) printf requeue >>actions;; esac`,
	})
	const wrapped = "rollcall run -- srun app"
	for _, c := range []struct{ status, script, actions, message string }{
		{"1 0", "srun app", "", "the job 7 has lost its batch host, and stays"},
		{"0 0", "srun app", "", "the job 7 has lost its batch host, and stays"},
		{"1 0", wrapped, "requeue", "requeued the job 7"},
		{"0 0", wrapped, "cancel", "canceled the job 7"},
		{"1 1", wrapped, "", ""}, // The job is in its next run.
	} {
		t.Setenv("STATUS", c.status)
		t.Setenv("SCRIPT", c.script)
		os.Remove("actions")
		var log strings.Builder
		synctest.Test(t, func(t *testing.T) {
			listedJob("7", 0).RequeueIfWrapped(t.Context(), func(format string, args ...any) { fmt.Fprintf(&log, format, args...) })
		})
		if actions, _ := os.ReadFile("actions"); string(actions) != c.actions || !strings.Contains(log.String(), c.message) {
			t.Errorf("%+v: got %q and the log %q", c, actions, &log)
		}
	}
}
