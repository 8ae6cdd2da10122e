package slurm

import (
	"slices"
	"testing"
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
	s, err := parseStatus("RUNNING 1 1 0 n1 n[1,3]\nRUNNING 1 1 0 g1 g1\n", "0")
	if err != nil || !slices.Equal(s.Nodes, []string{"n1", "n3", "g1"}) || s.BatchHost != "n1" || !s.mayRequeue || !s.isRunning {
		t.Errorf("got %+v, %v", s, err)
	}
	for _, text := range []string{"", "PENDING 1 1 0 n/a\n", "RUNNING 1 1 0 n1 n1,n"} {
		if s, err := parseStatus(text, "0"); err == nil {
			t.Errorf("%q: got %+v", text, s)
		}
	}
}

// TestRequeuedJobIsAnotherRun keeps a wrapper that returns from an outage from requeuing the job a second time.
func TestRequeuedJobIsAnotherRun(t *testing.T) {
	if s, err := parseStatus("RUNNING 1 1 1 n2 n[2-3]\n", "0"); err != nil || s.isRunning {
		t.Errorf("got %+v, %v", s, err)
	}
}

func FuzzJob(f *testing.F) {
	f.Add("n[1-4]", "2(x3),1", "RUNNING 1 1 0 n1 n[1-4]\n")
	f.Fuzz(func(t *testing.T, nodes, tasks, status string) {
		env := map[string]string{"SLURM_JOB_NODELIST": nodes, "SLURM_TASKS_PER_NODE": tasks, "SLURM_STEP_ID": "0"}
		_, _ = FromEnvironment(func(name string) string { return env[name] })
		if s, err := parseStatus(status, "0"); err == nil && len(s.Nodes) == 0 {
			t.Error("a job without nodes was accepted")
		}
	})
}
