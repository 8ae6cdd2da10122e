// Package slurm gives `rollcall run` access to the Slurm job that it runs in. job.go reads the environment, commands.go
// asks and instructs slurmctld, shrink.go takes nodes out of the job, steps.go starts the guards, and tasks.go finds the
// job's tasks. script.go reads the batch script, which obstacle.go and sequel.go examine. down.go holds what
// `rollcall slurm sync` does for such jobs, and stranded.go what it does for any job that has lost its batch host.
package slurm

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/view/hostlist"
)

// These are the limits on the values in the environment.
const (
	componentsMax = 128 // componentsMax is Slurm's own limit for a heterogeneous job.
	slotsMax      = 1 << 16
)

// Job is the Slurm job of the calling process.
type Job struct {
	// Components lists the nodes of each component. Only a heterogeneous job has more than one.
	Components [][]string
	// StepNodes and StepTasks describe the step in which the caller runs. They are zero in a batch script, and in the
	// shell of salloc.
	StepNodes []string
	StepTasks int

	requeues int // requeues is the result of ReadRequeues, or 0.
	slots    map[string]int
	cpus     map[string]int
	getenv   func(string) string
	// knownScript holds the batch script once Slurm has sent it.
	knownScript atomic.Pointer[batchScript]
	// runningHelpers counts the sruns of StartHelpers that have not exited.
	runningHelpers atomic.Int32
	// stepDaemons identifies the slurmstepds that /proc hides.
	stepDaemons proctree.Listeners
}

// FromEnvironment returns the caller's job, or nil outside of Slurm.
func FromEnvironment(getenv func(string) string) (*Job, error) {
	if getenv("SLURM_JOB_NODELIST") == "" {
		return nil, nil
	}
	j := &Job{slots: map[string]int{}, cpus: map[string]int{}, getenv: getenv}
	components, _ := strconv.Atoi(getenv("SLURM_HET_SIZE"))
	for i := range min(max(components, 1), componentsMax) {
		suffix := "_HET_GROUP_" + strconv.Itoa(i)
		if i == 0 && getenv("SLURM_JOB_NODELIST"+suffix) == "" {
			suffix = ""
		}
		nodes, err := hostlist.Expand(getenv("SLURM_JOB_NODELIST" + suffix))
		if err != nil {
			return nil, fmt.Errorf("SLURM_JOB_NODELIST%s: %w", suffix, err)
		}
		j.Components = append(j.Components, nodes)
		readCounts(j.slots, nodes, getenv("SLURM_TASKS_PER_NODE"+suffix))
		readCounts(j.cpus, nodes, getenv("SLURM_JOB_CPUS_PER_NODE"+suffix))
	}
	return j, j.readStep()
}

// repeatedCount matches an entry of a list such as 2(x3),1.
var repeatedCount = regexp.MustCompile(`^([0-9]+)(?:\(x([0-9]+)\))?$`)

// readCounts stores the number that such a list has for each node.
func readCounts(counts map[string]int, nodes []string, list string) {
	for entry := range strings.SplitSeq(list, ",") {
		match := repeatedCount.FindStringSubmatch(entry)
		if match == nil {
			return
		}
		count, _ := strconv.Atoi(match[1])
		for repeats, _ := strconv.Atoi(cmp.Or(match[2], "1")); repeats > 0 && len(nodes) > 0; repeats-- {
			counts[nodes[0]], nodes = min(count, slotsMax), nodes[1:]
		}
	}
}

// readStep ignores the variables that a batch script has inherited from the task that submitted it. It also ignores
// the interactive step, in which salloc runs the user's shell, because that shell has the whole allocation.
func (j *Job) readStep() error {
	if !runsTasks(j.getenv("SLURM_STEP_ID")) || j.isBelowBatchStep() {
		return nil
	}
	nodes, err := hostlist.Expand(cmp.Or(j.getenv("SLURM_STEP_NODELIST"), j.getenv("SLURM_JOB_NODELIST")))
	if err != nil {
		return fmt.Errorf("SLURM_STEP_NODELIST: %w", err)
	}
	own := slices.Sorted(slices.Values(j.Nodes()))
	isForeign := func(node string) bool { _, found := slices.BinarySearch(own, node); return !found }
	if len(nodes) > 0 && !isForeign(nodes[0]) && !isForeign(nodes[len(nodes)-1]) {
		j.StepNodes = nodes
		j.StepTasks, _ = strconv.Atoi(j.getenv("SLURM_STEP_NUM_TASKS"))
	}
	return nil
}

// isBelowBatchStep reports whether the caller descends from a batch script, and not from a task.
func (j *Job) isBelowBatchStep() bool {
	for p := proctree.Process(os.Getppid()); p > 1; p = p.Parent() {
		if step := j.stepOf(p); step != "" {
			return step == batchStep
		}
	}
	return false
}

// Nodes returns the nodes of all components.
func (j *Job) Nodes() []string { return slices.Concat(j.Components...) }

// Slots returns the number of tasks that the job has for a node, or 0 if that is not known.
func (j *Job) Slots(node string) int { return j.slots[node] }

// id returns the job's ID for commands. The plain ID of an array's last task would select the whole array.
func (j *Job) id() string {
	if task := j.getenv("SLURM_ARRAY_TASK_ID"); task != "" && j.getenv("SLURM_ARRAY_JOB_ID") == j.getenv("SLURM_JOB_ID") {
		return j.getenv("SLURM_JOB_ID") + "_" + task
	}
	return j.getenv("SLURM_JOB_ID")
}
