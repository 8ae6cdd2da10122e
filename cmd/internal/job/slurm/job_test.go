package slurm

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rollcall/cmd/internal/job/proctree"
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
	s, err := parseStatus("RUNNING 1 1 0 n1 n[1,3]\nRUNNING 1 1 0 g1 g1\n", 0)
	if err != nil || !slices.Equal(s.Nodes, []string{"n1", "n3", "g1"}) || s.BatchHost != "n1" || !s.mayRequeue || !s.isRunning {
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
	line := func(nodes, name, pid string) string {
		return "StepId=7.0 State=RUNNING NodeList=" + nodes + " Nodes=2 CPUs=2 Name=" + name + " Network=(null) SrunHost:Pid=n1:" + pid + "\n"
	}
	text := line("n1", "batch", "0") + line("n[1-4]", "guard", "10") + line("n[2-3]", "my app", "10") + line("n4", "app", "100")
	text += strings.Replace(line("n[1-4]", "(null)", "10"), "RUNNING", "PENDING", 1) // It lists all nodes of the job.
	if got := parseStepNodes(text, "guard", func(p proctree.Process) bool { return p == 10 }); !slices.Equal(got, []string{"n2", "n3"}) {
		t.Errorf("got %q", got)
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
		parseStepNodes(status, "", isDescendant)
		if s, err := parseStatus(status, 0); err == nil && len(s.Nodes) == 0 {
			t.Error("a job without nodes was accepted")
		}
	})
}
