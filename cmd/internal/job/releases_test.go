package job

import (
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/job/policy"
	"rollcall/tests/must"
)

// TestRestartsOfPreviousReleaseCount requeues a script that release 0.8 has restarted twice, and restarts it once more.
// The test writes the file itself, because only its size counts.
func TestRestartsOfPreviousReleaseCount(t *testing.T) {
	t.Chdir(t.TempDir())
	const path = ".rollcall-restarts-17"
	must.Do(t, os.WriteFile(path, make([]byte, 2), 0o600))
	var w wrapper
	w.plan.Script = true
	w.plan.Getenv = func(name string) string {
		return map[string]string{"SLURM_JOB_ID": "17", "SLURM_RESTART_COUNT": "1"}[name]
	}
	w.countStart(&policy.Plan{})
	w.countStart(&policy.Plan{Restarts: 1})
	got, err := os.ReadFile(path)
	must.Do(t, err)
	if diff := cmp.Diff(make([]byte, 3), got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", path, diff)
	}
}
