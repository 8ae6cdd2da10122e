package slurm

import (
	"os"
	"strconv"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
)

// killedOnce begins a fake command whose first call dies by a signal. Slurm's signals for a job also reach the
// wrapper's own commands.
const killedOnce = "[ -e $0.killed ] || { : >$0.killed; kill -KILL $$; }; "

func TestKilledCommandsDoNotPreventRequeue(t *testing.T) {
	fakeCommands(t, map[string]string{"squeue": killedOnce + "echo RUNNING 1 1 0 n1 n1", "scontrol": killedOnce + ": >requeued"})
	synctest.Test(t, func(t *testing.T) {
		outcome, err := jobWithoutVariables().Requeue(t.Context(), false)
		if _, missing := os.Stat("requeued"); outcome != "requeued" || err != nil || missing != nil {
			t.Errorf("got %q, %v; the request: %v", outcome, err, missing)
		}
	})
}

func TestKilledCommandDoesNotHideSuccessor(t *testing.T) {
	own, _ := unix.Getsid(0)
	fakeCommands(t, map[string]string{"squeue": killedOnce + "echo " + strconv.Itoa(own), "scontrol": "echo sbatch next.sh"})
	if !jobWithoutVariables().MayHaveSuccessor(t.Context()) {
		t.Error("the job would run again beside its successor")
	}
}

func TestKilledCommandDoesNotHideSteps(t *testing.T) {
	fakeCommands(t, map[string]string{"scontrol": killedOnce})
	if steps, err := jobWithoutVariables().Steps(t.Context()); err == nil {
		t.Errorf("got the steps %v, want an error", steps)
	}
}

func TestKilledCommandsDoNotPreventComment(t *testing.T) {
	fakeCommands(t, map[string]string{"squeue": killedOnce + "echo '(null)'", "scontrol": killedOnce + `echo "$3" >comment`})
	jobWithoutVariables().SetComment(t.Context(), "outage")
	if got, _ := os.ReadFile("comment"); string(got) != "Comment=rollcall: outage\n" {
		t.Errorf("got %q", got)
	}
}
