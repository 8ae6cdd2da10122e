package job

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestSrunExportsTheVariablesOfRanks(t *testing.T) {
	self, err := os.Executable()
	check(t, err)
	own := strings.Join(rankVariables, ",") + ",PATH=" + defaultPath + ":" + filepath.Dir(self)
	for list, want := range map[string]map[string]string{
		"": {}, "ALL": {}, "A=1,all": {}, "NONE": {"SLURM_EXPORT_ENV": own}, "PATH,A=1": {"SLURM_EXPORT_ENV": own + ",PATH,A=1"},
		own: {"SLURM_EXPORT_ENV": own},
	} {
		plan := jobPlan{daemonFacts: daemonFacts{hasStartedCluster: true}}
		plan.Getenv = func(name string) string { return map[string]string{"SLURM_EXPORT_ENV": list}[name] }
		if diff := cmp.Diff(want, plan.exportsToTasks()); diff != "" {
			t.Errorf("--export=%s (-want +got):\n%s", list, diff)
		}
	}
}
