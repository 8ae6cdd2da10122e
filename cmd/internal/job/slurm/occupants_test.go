package slurm

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
)

func TestOnlyWrapperGivesNodeUp(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue": `printf '%s\n' 'plain RUNNING 1 1 0 n1 n[1-3]' 'ended COMPLETING 1 1 0 n1 n2' 'salloc RUNNING 0 1 0 n1 n[1-3]' \
			'waiting RUNNING 1 1 0 n1 n[1-3]' 'requeued COMPLETING 1 1 1 n1 n2' 'survivor RUNNING 1 1 0 n1 n[1-3]' \
			'killable RUNNING 1 1 0 n1 n[1-3]' 'unread COMPLETING 1 1 0 n1 n2'`,
		"scontrol": `echo $3 >>asked; case $3 in
			plain|ended) echo srun app;;
			waiting|requeued) printf '#SBATCH --no-kill\nrollcall run --restart 1 -- srun app\n';;
			survivor) printf '#SBATCH --no-kill\nrollcall run --in-place -- srun app\n';;
			killable) echo 'rollcall run --in-place -- srun app';; esac`,
	})
	want := map[string]string{
		"plain": "n1 n2", "ended": "n2", "salloc": "n1 n2", "waiting": "n1 n2", "requeued": "", "survivor": "n1", "killable": "n1 n2", "unread": "n2",
	}
	var all Occupants
	for range 2 {
		os.Remove("asked")
		list, err := all.List(t.Context(), []string{"n2", "n1"})
		got := map[string]string{}
		for _, o := range list {
			got[o.ID()] = strings.Join(o.Needed, " ")
		}
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Errorf("%v\n%s", err, diff)
		}
	}
	if asked, _ := os.ReadFile("asked"); string(asked) != "unread\n" {
		t.Errorf("the second list has asked for the scripts of %q", asked)
	}
}

func TestUnreadableLineFailsTheListOfOccupants(t *testing.T) {
	if list, err := parseOccupants("1 RUNNING 1 1 0 n1 n1\n2 RUNNING 1 1", []string{"n1"}); err == nil {
		t.Errorf("got %d jobs", len(list))
	}
}

// TestJobWithNoKillIsRequeuedOnlyAfterVerdict lets the lost n2 go DOWN or return after a few questions. A guard runs
// only until then, if at all.
func TestJobWithNoKillIsRequeuedOnlyAfterVerdict(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue": `case "$*" in *--nodelist*) echo '7 RUNNING 1 1 0 n1 n[1-2]'; exit;; *--states=all*) echo $END 1 0; exit;; esac
			printf . >>actions; read dots <actions
			case $dots$VERDICT in ....*DOWN) echo 'RUNNING 1 1 0 n1 n1';; *) echo 'RUNNING 1 1 0 n1 n[1-2]';; esac`,
		"scontrol": `read dots <actions; case "$*" in
			write*) printf '#SBATCH --no-kill\nrollcall run --restart 1 -- srun a\n';;
			requeue*) printf requeue >>actions; echo >>actions; case $dots in ....*) ;; *) echo early >>actions;; esac;;
			*'show node'*) case $dots in ....*) echo 'NodeName=n2 State=MIXED';; *) echo 'NodeName=n2 State=MIXED*';; esac;;
			*) case $dots in ....*) ;; *) echo "StepId=7.0 State=RUNNING NodeList=n1 Nodes=1 Name=$STEP SrunHost:Pid=n1:1";; esac;; esac; true`,
	})
	for _, c := range []struct{ verdict, step, end, want string }{
		{"DOWN", "app", "RUNNING", "requeue\n"},
		{"back", "app", "FAILED", ""},
		{"DOWN", GuardStepName, "COMPLETED", ""},
		{"back", GuardStepName, "FAILED", ""},
	} {
		t.Setenv("VERDICT", c.verdict)
		t.Setenv("STEP", c.step)
		t.Setenv("END", c.end)
		if err := os.WriteFile("actions", nil, 0o600); err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			(&loss{t.Context(), []string{"n2"}, 75, t.Logf}).awaitVerdict(listedJob("7", 0))
			if actions, _ := os.ReadFile("actions"); strings.TrimLeft(string(actions), ".") != c.want {
				t.Errorf("%+v: got %q", c, actions)
			}
		})
	}
}
