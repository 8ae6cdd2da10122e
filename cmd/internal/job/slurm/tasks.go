package slurm

import (
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"rollcall/cmd/internal/host/proctree"
)

const (
	// lastTaskStep is the highest ID of a step that runs tasks. The higher IDs belong to the batch script, to the shell of
	// salloc, and to the step for adopted processes.
	lastTaskStep = 0xfffffff0 - 1
	// batchStep is the ID of the batch script's step.
	batchStep = "4294967291"
)

// runsTasks reports whether a step's ID belongs to an ordinary step of srun.
func runsTasks(step string) bool {
	id, err := strconv.ParseUint(step, 10, 32)
	return err == nil && id <= lastTaskStep
}

// stepTitle matches the title of a slurmstepd, such as "slurmstepd: [17.0]" or "slurmstepd: [17.batch]".
var stepTitle = regexp.MustCompile(`^\S*slurmstepd: \[([0-9]+)\.([a-z]+|[0-9]+)`)

// stepOf returns the step of this job on this node that a slurmstepd manages, as an ID or as a name such as "extern".
// It returns "" for any other process. If /proc hides the processes of root, it recognizes a slurmstepd by its socket,
// whose name has the form NODE_JOB.STEP or NODE_JOB.STEP.COMPONENT.
func (j *Job) stepOf(p proctree.Process) string {
	job, node := j.getenv("SLURM_JOB_ID"), j.getenv("SLURMD_NODENAME")
	title := p.Title()
	// One host can run several nodes, each in its own network namespace.
	if match := stepTitle.FindStringSubmatch(title); match != nil && match[1] == job && p.SharesNetwork() {
		return strings.Replace(match[2], "batch", batchStep, 1)
	}
	if title != "" || p <= 1 || job == "" || node == "" {
		return ""
	}
	prefix := node + "_" + job + "."
	path := j.stepDaemons.PathOf(p, func(path string) bool { return strings.HasPrefix(filepath.Base(path), prefix) })
	if path == "" {
		return ""
	}
	step, _, _ := strings.Cut(strings.TrimPrefix(filepath.Base(path), prefix), ".")
	return step
}

// TaskSelector returns a function that selects the topmost processes of the job on the caller's node that have a
// variable with the given value. While takesCleared returns true, it also selects the job's tasks that have cleared
// their environment, as env -i and some container runtimes do. Such a task may belong to any step of the job.
func (j *Job) TaskSelector(variable, value string, takesCleared func() bool) func(proctree.Process) bool {
	job, node := j.getenv("SLURM_JOB_ID"), j.getenv("SLURMD_NODENAME")
	return func(p proctree.Process) bool {
		switch getenv := p.Environment(); {
		case getenv(variable) == value: // A job that this one has submitted inherits the variable.
			isOwnJob := getenv("SLURM_JOB_ID") == job || len(j.Components) > 1 && getenv("SLURM_HET_SIZE") != ""
			return isOwnJob && getenv("SLURMD_NODENAME") == node && p.Parent().Environment()(variable) != value
		case getenv("SLURM_JOB_ID") == "" && takesCleared():
			return runsTasks(j.stepOf(p.Parent())) && !strings.Contains(p.Title(), "slurmstepd")
		}
		return false
	}
}

// jobCgroup matches the job in the path of a cgroup that Slurm has created. From Slurm 26.05 on, cgroup v2 has the job's
// SLUID there by default, which is the letter s and 13 digits in base 32.
var jobCgroup = regexp.MustCompile(`/job_([0-9]+)/|/(s[0-9A-Z]{13})/step_`)

// Owns reports whether a process belongs to the job, and whether it is known to belong to any job. The cgroup shows
// that for an ssh session that pam_slurm_adopt has assigned to a job.
func (j *Job) Owns(p proctree.Process) (isOwn, isKnown bool) {
	return j.owns(p.Cgroups(), p.Environment()("SLURM_JOB_ID"))
}

// owns decides by a process's cgroups, and otherwise by the job ID in its environment.
func (j *Job) owns(cgroups, id string) (isOwn, isKnown bool) {
	match, sluid := jobCgroup.FindStringSubmatch(cgroups), j.getenv("SLURM_JOB_SLUID")
	switch {
	case match == nil:
	case match[1] != "":
		id = match[1]
	case sluid != "":
		return match[2] == sluid, true
	}
	return id == j.getenv("SLURM_JOB_ID"), id != ""
}
