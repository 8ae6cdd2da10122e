package job

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// exportVariables hold the default of srun's option --export. sbatch sets the first for a job that has that option.
var exportVariables = []string{"SLURM_EXPORT_ENV", "SRUN_EXPORT_ENV"}

// rankVariables lists the variables that the manual promises to a job's programs.
var rankVariables = []string{
	daemonVariable, "ROLLCALL_JOB_NODES", "ROLLCALL_JOB_NNODES", "ROLLCALL_JOB_HOSTFILE", "ROLLCALL_JOB_FIRST_NODE",
	"ROLLCALL_JOB_NODE_RANK", "ROLLCALL_JOB_RESTARTS",
}

// defaultPath lists the directories that shells search if a task has no PATH.
const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// exportsToTasks returns the variables that make srun pass rankVariables on, in a job with --export=NONE or with a list
// of names. The tasks of a private cluster also get a PATH that ends with the directory of rollcall, because the
// libraries run that command. An entry of the user for the same variable comes later, and therefore wins.
func (j jobPlan) exportsToTasks() map[string]string {
	added := slices.Clone(rankVariables)
	if self, err := os.Executable(); err == nil && j.hasStartedCluster && !strings.ContainsAny(self, `,:"'`) {
		added = append(added, "PATH="+defaultPath+":"+filepath.Dir(self))
	}
	set := map[string]string{}
	for _, name := range exportVariables {
		list := strings.Split(j.Getenv(name), ",")
		if list[0] == "" || slices.ContainsFunc(list, func(entry string) bool { return strings.EqualFold(entry, "ALL") }) {
			continue
		}
		if strings.EqualFold(list[0], "NONE") || strings.EqualFold(list[0], "NIL") {
			list = nil
		}
		list = slices.DeleteFunc(list, func(entry string) bool { return slices.Contains(added, entry) }) // A chain of jobs inherits the list.
		set[name] = strings.Join(slices.Concat(added, list), ",")
	}
	return set
}
