package slurm

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/tests/must"
)

func TestSlotsFollowTasksPerNode(t *testing.T) {
	env := map[string]string{"SLURM_JOB_NODELIST": "n[1-4]", "SLURM_TASKS_PER_NODE": "2(x3),1"}
	j, err := FromEnvironment(func(name string) string { return env[name] })
	if err != nil || j.Slots("n3") != 2 || j.Slots("n4") != 1 {
		t.Errorf("got %+v, %v", j, err)
	}
}

func TestLastTaskOfArrayIsNotTheWholeArray(t *testing.T) {
	env := map[string]string{"SLURM_JOB_ID": "7", "SLURM_ARRAY_JOB_ID": "7", "SLURM_ARRAY_TASK_ID": "3"}
	if id := (&Job{getenv: func(name string) string { return env[name] }}).id(); id != "7_3" {
		t.Errorf("got %s", id)
	}
}

func TestStatusNeedsCompleteLines(t *testing.T) {
	s, err := parseStatus("RUNNING 1 1 0 n1 n[1,3]\nSIGNALING 1 1 0 g1 g1\n", 0)
	if err != nil || !slices.Equal(s.Nodes, []string{"n1", "n3", "g1"}) || s.BatchHost != "n1" || !s.MayRequeue || !s.isRunning {
		t.Errorf("got %+v, %v", s, err)
	}
	for _, text := range []string{"", "PENDING 1 1 0 n/a\n", "RUNNING 1 1 0 n1 n1,n"} {
		if s, err := parseStatus(text, 0); err == nil {
			t.Errorf("%q: got %+v", text, s)
		}
	}
}

// TestRequeuedJobIsAnotherRun keeps a wrapper that returns from an outage from requeuing the job a second time.
func TestRequeuedJobIsAnotherRun(t *testing.T) {
	if s, err := parseStatus("RUNNING 1 1 1 n2 n[2-3]\n", 0); err != nil || s.isRunning || !s.WasRequeued {
		t.Errorf("got %+v, %v", s, err)
	}
	if s, err := parseStatus("RUNNING 1 1 0 n2 n[2-3]\n", 2); err != nil || !s.isRunning || s.WasRequeued {
		t.Errorf("a job that has inherited the count of its submitter: got %+v, %v", s, err)
	}
}

func TestOwnStepsAreFoundByTheirProcess(t *testing.T) {
	line := func(id, state, nodes, name, pid string) string {
		return "StepId=" + id + " UserId=1 State=" + state + " NodeList=" + nodes + " CPUs=2 Name=" + name +
			" Network=(null) SrunHost:Pid=n1:" + pid + "\n"
	}
	text := line("7.batch", "RUNNING", "n1", "batch", "0") + line("7_1.0", "RUNNING", "n1", GuardStepName, "10") +
		line("7.1", "RUNNING", "n[2-3]", "my app", "100") + line("7.TBD", "PENDING", "n4", "(null)", "10")
	want := []StepStatus{
		{Nodes: []string{"n1"}, IsGuard: true, IsOwn: true, id: "7_1.0"}, {Nodes: []string{"n2", "n3"}, id: "7.1"},
		{Nodes: []string{"n4"}, IsPending: true, IsOwn: true, id: "7.TBD"},
	}
	if got := parseSteps(text, func(p proctree.Process) bool { return p == 10 }); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}

// TestListWithoutGuardsIsNoAnswer uses a controller that shows the guards only with --all, and later not at all.
func TestListWithoutGuardsIsNoAnswer(t *testing.T) {
	fakeCommands(t, map[string]string{
		"srun": "exec sleep 600",
		"scontrol": `if [ $1 = --all ] && [ ! -e hidden ]
			then echo 'StepId=7.0 State=RUNNING NodeList=n1 Nodes=1 Name=rollcall-guard SrunHost:Pid=n1:1'
			else echo 'Job step 7. not found'; exit 1; fi`,
	})
	j := &Job{Components: [][]string{{"n1"}}, getenv: func(string) string { return "" }}
	ctx, endHelpers := context.WithCancel(t.Context())
	defer endHelpers()
	_, err := j.StartHelpers(ctx, j.Nodes(), []string{"guard"}, nil, false)
	must.Do(t, err)
	if steps, err := j.Steps(t.Context()); err != nil || len(steps) != 1 {
		t.Errorf("in a hidden partition: got %+v, %v", steps, err)
	}
	must.Do(t, os.WriteFile("hidden", nil, 0o600))
	if steps, err := j.Steps(t.Context()); !errors.Is(err, errStepsHidden) {
		t.Errorf("without the guards' step: got %+v, %v", steps, err)
	}
	endHelpers()
	must.Await(t, time.Minute, "the empty list counts once the guards have exited", func() bool {
		_, err := j.Steps(t.Context())
		return err == nil
	})
}

// TestShellOfSallocIsNoTask also uses the signed form in which Slurm 22.05 prints the ID of the interactive step.
func TestShellOfSallocIsNoTask(t *testing.T) {
	for step, want := range map[string][]string{"3": {"n1"}, "4294967290": nil, "-6": nil} {
		env := map[string]string{"SLURM_JOB_NODELIST": "n[1-4]", "SLURM_STEP_ID": step, "SLURM_STEP_NODELIST": "n1"}
		j, err := FromEnvironment(func(name string) string { return env[name] })
		if must.Do(t, err); !slices.Equal(j.StepNodes, want) {
			t.Errorf("the step %s has the nodes %q instead of %q", step, j.StepNodes, want)
		}
	}
}

// TestComplaintPrefersErrorToNotice uses the notice that srun prints for each helper step under TaskPlugin=task/none.
func TestComplaintPrefersErrorToNotice(t *testing.T) {
	const notice, failure = "srun: cluster configuration lacks support for cpu binding", "rollcall: unknown command"
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	if err := os.WriteFile(filepath.Join(dir, "srun"), []byte("#!/bin/sh\nprintf '%s\\n' \"$@\" >&2"), 0o700); err != nil {
		t.Fatal(err)
	}
	for want, lines := range map[string][]string{notice: {notice}, failure: {notice, failure, "srun: error: n3: task 2: Exited"}} {
		step, err := startStep(t.Context(), lines, nil)
		if err != nil {
			t.Fatal(err)
		}
		if <-step.Done; step.Complaint() != want {
			t.Errorf("%q: want the complaint %q", lines, want)
		}
	}
}

func FuzzJob(f *testing.F) {
	f.Add("n[1-4]", "2(x3),1", "RUNNING 1 1 0 n1 n[1-4]\n")
	f.Fuzz(func(t *testing.T, nodes, tasks, status string) {
		env := map[string]string{"SLURM_JOB_NODELIST": nodes, "SLURM_TASKS_PER_NODE": tasks, "SLURM_STEP_ID": "0"}
		_, _ = FromEnvironment(func(name string) string { return env[name] })
		parseSteps(status, proctree.Process.IsDescendant)
		parseJobList(status)
		parseStranded(status, func(string) bool { return true })
		_, _ = parseOccupants(status, []string{"n1"})
		parseTimeLeft(status)
		if s, err := parseStatus(status, 0); err == nil && len(s.Nodes) == 0 {
			t.Error("a job without nodes was accepted")
		}
	})
}

func TestVariablesDescribeTheRemainingNodes(t *testing.T) {
	env := map[string]string{
		"SLURM_JOB_NODELIST": "n[1-5]", "SLURM_NNODES": "5", "SLURM_NTASKS": "9",
		"SLURM_TASKS_PER_NODE": "2,1,2(x3)", "SLURM_JOB_CPUS_PER_NODE": "4(x4),8",
	}
	j, _ := FromEnvironment(func(name string) string { return env[name] })
	want := map[string]string{
		"SLURM_JOB_NODELIST": "n[1,3-5]", "SLURM_NNODES": "4", "SLURM_NTASKS": "8",
		"SLURM_TASKS_PER_NODE": "2(x4)", "SLURM_JOB_CPUS_PER_NODE": "4(x3),8",
	}
	if got := j.Variables([]string{"n5", "n1", "n3", "n4"}); !maps.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

// fakeCommands puts shell scripts into PATH, and changes to their directory.
func fakeCommands(t *testing.T, scripts map[string]string) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for name, script := range scripts {
		if err := os.WriteFile(name, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

// TestShrinkWaitsUntilSlurmAvoidsTheDeadNode keeps Slurm from starting another job there.
func TestShrinkWaitsUntilSlurmAvoidsTheDeadNode(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue":  `echo 'RUNNING 1 1 0 n1 n[1-3]'`,
		"sinfo":   `if [ -e probed ]; then echo 'mixed*'; else echo mixed; fi`,
		"scancel": `[ "$1 $3" = '--ctld 7.0' ] && : > probed`,
		"scontrol": `case $1 in update) [ -e probed ] && echo $3 > kept;;
			*) echo 'StepId=7.0 State=RUNNING NodeList=n1 Nodes=1 Name=rollcall-guard SrunHost:Pid=n1:1';; esac`,
	})
	j := &Job{getenv: func(name string) string { return map[string]string{"SLURM_JOB_ID": "7"}[name] }}
	err := j.Shrink(t.Context(), []string{"n2"}, func(string) bool { return true })
	if kept, _ := os.ReadFile("kept"); err != nil || string(kept) != "NodeList=n[1,3]\n" {
		t.Errorf("got %q, %v", kept, err)
	}
}

// TestOnlyStepsOnRemainingNodesAreAwaited uses a controller that first fails, and that then lists a step on n1 for a
// number of questions. The guards and a step on the lost n2 stay.
func TestOnlyStepsOnRemainingNodesAreAwaited(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue": `echo 'RUNNING 1 1 0 n1 n[1-2]'`,
		"scontrol": `read left <left; echo $((left - 1)) >left
			[ -e asked ] || { : >asked; echo no answer >&2; exit 1; }
			step() { echo "StepId=7.$1 State=RUNNING NodeList=$2 Nodes=1 Name=$3 SrunHost:Pid=n1:1"; }
			step 0 n1 rollcall-guard; step 1 'n[1-2]' app; [ $left = 0 ] || step 2 n1 app`,
	})
	for questions, ends := range map[string]bool{"3": true, "1000": false} {
		os.Remove("asked")
		if err := os.WriteFile("left", []byte(questions+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			err := (&Job{getenv: func(string) string { return "" }}).AwaitSteps(t.Context(), []string{"n2"})
			if left, _ := os.ReadFile("left"); (err == nil) != ends || ends && string(left) != "-1\n" {
				t.Errorf("a step that lasts for %s questions: got %v with %q questions left", questions, err, left)
			}
		})
	}
}

// TestLateRequeueSparesJobThatHasShrunk lets the first request fail, as on a node that is cut off.
func TestLateRequeueSparesJobThatHasShrunk(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue":   `if [ -e asked ]; then echo 'RUNNING 1 1 0 n1 n[1,3]'; else : > asked; echo no answer >&2; exit 1; fi`,
		"scontrol": "",
	})
	for _, c := range [][2]string{{"n3", "requeued"}, {"n2", ""}} {
		j := &Job{StepNodes: []string{c[0]}, getenv: func(name string) string { return map[string]string{"SLURMD_NODENAME": c[0]}[name] }}
		if outcome, err := j.Requeue(t.Context(), true); outcome != c[1] || err != nil {
			t.Errorf("%s: got %q, %v", c[0], outcome, err)
		}
	}
}

func TestServiceRequeuesOnlyJobsWithoutRunningWrapper(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue": `case "$*" in *--nodelist*) printf '%s 2 0\n' 1 2 3 4;; *) echo 'RUNNING 1 1 0 n1 n[1-2]';; esac`,
		"scontrol": `case "$*" in
			'write batch_script 1 -') echo 'srun a';;
			'write batch_script 2 -') echo 'rollcall run --restart 1 -- srun a; [ $? = 75 ] && b';;
			write*) printf '#SBATCH --no-kill\nrollcall run --restart 1 -- srun a\n';;
			*'step 3') echo 'StepId=3.0 State=RUNNING NodeList=n1 Nodes=1 Name=rollcall-guard SrunHost:Pid=n1:1';;
			requeue*) echo $3 >> requeued;; esac`,
	})
	err := BeforeDown(t.Context(), []string{"n2"}, 75, func(string, ...any) {})
	if requeued, _ := os.ReadFile("requeued"); err != nil || string(requeued) != "4\n" {
		t.Errorf("got %q, %v", requeued, err)
	}
}

// TestServiceMarksDeadNodeBeforeItWaits lets the job shrink only after that mark, as a wrapper does.
func TestServiceMarksDeadNodeBeforeItWaits(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue": `case "$*" in *--nodelist*) echo 1 2 0;; *) [ -e marked ] && last=1; echo "RUNNING 1 1 0 n1 n[1-${last:-2}]";; esac`,
		"scontrol": `case $1 in write) echo 'rollcall run --restart 1 --min-nodes 1 -- srun a';; update) echo $2 $3 > marked;;
			*) echo 'StepId=1.0 State=RUNNING NodeList=n1 Nodes=1 Name=rollcall-guard SrunHost:Pid=n1:1';; esac`,
	})
	err := BeforeDown(t.Context(), []string{"n2"}, 75, func(string, ...any) {})
	if marked, _ := os.ReadFile("marked"); err != nil || string(marked) != "NodeName=n2 State=NoResp\n" {
		t.Errorf("got %q, %v", marked, err)
	}
}

func TestOnlyListedHealthyNodesAreWorking(t *testing.T) {
	fakeCommands(t, map[string]string{
		"scontrol": `printf 'NodeName=n%s Arch=x State=%s Reason=State=IDLE\n' 1 IDLE 2 DOWN+DRAIN 3 MIXED+DRAIN 4 IDLE+NOT_RESPONDING 5 'IDLE*'`,
	})
	if got := Working(t.Context(), []string{"n1", "n2", "n3", "n4", "n5", "n6"}); !slices.Equal(got, []string{"n1", "n3"}) {
		t.Errorf("got %q", got)
	}
}

func TestNodeThatSlurmDoesNotListIsNotAvoided(t *testing.T) {
	if fakeCommands(t, map[string]string{"sinfo": ""}); areAvoided(t.Context(), []string{"n2"}) {
		t.Error("an empty answer counts as a mark")
	}
}

func TestNodeThatServiceHasMarkedIsAvoided(t *testing.T) {
	if fakeCommands(t, map[string]string{"sinfo": "echo failing"}); !areAvoided(t.Context(), []string{"n2"}) {
		t.Error("a restart would wait for a further mark")
	}
}

func TestTimeLimitIsLeftOnlyToScriptThatHasSubmittedAJob(t *testing.T) {
	fakeCommands(t, map[string]string{"squeue": `case "$*" in *AllocSID*) cat sessions;; *) echo 0:03;; esac`, "scontrol": "echo sbatch next.sh"})
	own, _ := unix.Getsid(0)
	for session, requeues := range map[int]bool{own: false, own + 1: true} {
		if err := os.WriteFile("sessions", []byte(strconv.Itoa(session)+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			if got := (&Job{getenv: func(string) string { return "" }}).AwaitTimeLimit(t.Context()); got != requeues {
				t.Errorf("with a job from the script's session: %t; got %t", session == own, got)
			}
		})
	}
}

func TestOnlySbatchInAnotherSessionCountsAsSuccessorUnseen(t *testing.T) {
	fakeCommands(t, map[string]string{"squeue": "", "scontrol": "cat script"})
	for line, want := range map[string]bool{
		`srun ./app && sbatch post.sh`:                   false,
		`srun ./app "a b"; sbatch post.sh`:               false,
		`srun bash worker.sbatch`:                        false,
		`srun -n1 sbatch next.sh`:                        true,
		`ssh login /usr/bin/sbatch next.sh`:              true,
		`trap 'ssh login "cd $PWD && sbatch n.sh"' TERM`: true,
		`trap "ssh login \"cd $PWD; sbatch n.sh\"" TERM`: true,
	} {
		if err := os.WriteFile("script", []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := (&Job{getenv: func(string) string { return "" }}).MayHaveSuccessor(t.Context()); got != want {
			t.Errorf("%s: got %t", line, got)
		}
	}
}

func TestQuestionForSuccessorIsRepeatedUntilAnswered(t *testing.T) {
	fakeCommands(t, map[string]string{
		"squeue":   `[ -e asked ] || { : >asked; echo 'Socket timed out' >&2; exit 1; }`,
		"scontrol": "echo sbatch next.sh",
	})
	synctest.Test(t, func(t *testing.T) {
		if (&Job{getenv: func(string) string { return "" }}).MayHaveSuccessor(t.Context()) {
			t.Error("one unanswered request counts as a successor")
		}
	})
}

// TestFederatedJobIsRequeued imitates the job's origin cluster, where a job that runs on a sibling is pending.
func TestFederatedJobIsRequeued(t *testing.T) {
	fakeCommands(t, map[string]string{"squeue": `echo 'RUNNING 1 1 0 n1 n[1-3]'`, "scontrol": `[ $2 = Incomplete ] || : >requeued`})
	j := &Job{getenv: func(name string) string { return map[string]string{"SLURM_JOB_ID": "67108871"}[name] }}
	outcome, err := j.Requeue(t.Context(), false)
	if _, missing := os.Stat("requeued"); missing != nil {
		t.Errorf("the job still runs, but the result is %q, %v", outcome, err)
	}
}
