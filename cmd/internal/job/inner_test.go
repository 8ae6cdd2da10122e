package job

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

// slurmHandoff returns the handoff that the tasks of a launcher's command get in a Slurm job that may restart.
func slurmHandoff(command string) *handoff {
	s := &setup{
		Options: Options{Command: strings.Fields(command), Getenv: func(string) string { return "" }}, cluster: &cluster{},
		server: &server{addresses: []string{"127.0.0.1:1"}, secret: strconv.Itoa(os.Getpid())}, guardStep: overlappingStep,
	}
	s.hosts, _ = hostfile.FromNames([]string{"n1", "n2"})
	s.config.Nodes, s.config.Restarts = []policy.Node{{Name: "n1"}, {Name: "n2"}}, 1
	return s.newHandoff(&policy.Plan{Nodes: []int{0, 1}}).withoutSecret()
}

// TestInnerWrapperWaitsOnlyForGuardThatStartsLater finds no guard, as in a container with its own PID namespace.
func TestInnerWrapperWaitsOnlyForGuardThatStartsLater(t *testing.T) {
	for command, want := range map[string]time.Duration{
		"bash slurm_script": 0,
		"srun apptainer exec --pid image rollcall run -- app": 0,
		"srun ./task": contactTimeout,
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			if _, err := new(Options).dialGuard(slurmHandoff(command)); err == nil || time.Since(began) != want {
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
	cmd.Env = append(inner.Env, handoffVariable+"="+slurmHandoff("bash slurm_script").encode())
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "neither a guard nor a daemon") {
		t.Errorf("got %.200q, %v", out, err)
	}
}

// TestLaterProcessOfContainerWarnsOfSecondCopy imitates docker run --init without the daemon's socket.
func TestLaterProcessOfContainerWarnsOfSecondCopy(t *testing.T) {
	messages := new(strings.Builder)
	s := &setup{Options: Options{Socket: t.TempDir() + "/none", Getenv: os.Getenv}, log: newLogger(messages), outer: slurmHandoff("bash job")}
	check(t, s.prepareNested(t.Context()))
	if s.log.flush(); !strings.Contains(messages.String(), "could run beside a restarted job") {
		t.Errorf("got the messages %q", messages)
	}
	if !strings.Contains(messages.String(), "mount /run/rollcall") { // A wrapper outside cannot find Docker's processes.
		t.Errorf("the messages %q lack the remedy for Docker", messages)
	}
}
