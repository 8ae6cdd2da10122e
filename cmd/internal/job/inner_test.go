package job

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/job/guard"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/ledger"
	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

// slurmHandoff returns the handoff that the tasks of a launcher's command get in a Slurm job that may restart.
func slurmHandoff(t *testing.T, command string) *handoff.Handoff {
	plan := watchedPlan(t, Options{Command: strings.Fields(command), Restarts: 1, Getenv: func(string) string { return "" }}, "n1", "n2")
	plan.guardStep = overlappingStep
	r := testLauncher(t, plan)
	r.server = &ledger.Server{Addresses: []string{"127.0.0.1:1"}, Secret: strconv.Itoa(os.Getpid())}
	return r.handoffWithServer(&policy.Plan{Nodes: []int{0, 1}}).WithoutSecret()
}

// TestInnerWrapperWaitsOnlyForGuardThatStartsLater finds no guard, as in a container with its own PID namespace.
func TestInnerWrapperWaitsOnlyForGuardThatStartsLater(t *testing.T) {
	for command, want := range map[string]time.Duration{
		"bash slurm_script": 0,
		"srun apptainer exec --pid image rollcall run -- app": 0,
		"srun ./task": 10 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			if _, err := guard.Join(t.Context(), slurmHandoff(t, command), ""); err == nil || time.Since(began) != want {
				t.Errorf("%s: got %v after %v", command, err, time.Since(began))
			}
		})
	}
}

// TestFirstProcessOfContainerNeedsDaemon imitates Docker, whose processes no guard can find.
func TestFirstProcessOfContainerNeedsDaemon(t *testing.T) {
	must.NeedRoot(t, "needs root to create a PID namespace")
	inner := wrap(t, "true")
	cmd := exec.Command("unshare", append([]string{"--pid", "--fork", "--mount-proc"}, inner.Args...)...)
	cmd.Env = append(inner.Env, handoff.Variable+"="+slurmHandoff(t, "bash slurm_script").Encode())
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "neither a guard nor a daemon") {
		t.Errorf("got %.200q, %v", out, err)
	}
}

// TestLaterProcessOfContainerWarnsOfSecondCopy imitates docker run --init without the daemon's socket.
func TestLaterProcessOfContainerWarnsOfSecondCopy(t *testing.T) {
	messages := new(strings.Builder)
	log := journal.NewLogger(messages)
	in := invocation{Options: Options{Socket: t.TempDir() + "/none", Getenv: os.Getenv}, outer: slurmHandoff(t, "bash job")}
	_, _, err := planUnguardedRank(t.Context(), in, log)
	check(t, err)
	if log.Flush(); !strings.Contains(messages.String(), "could run beside a restarted job") {
		t.Errorf("got the messages %q", messages)
	}
	if !strings.Contains(messages.String(), "mount /run/rollcall") { // A wrapper outside cannot find Docker's processes.
		t.Errorf("the messages %q lack the remedy for Docker", messages)
	}
}
