package slurm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/hostfile"
	"rollcall/cmd/internal/slurm/client"
	"rollcall/view/hostlist"
)

const (
	// noticeTimeout limits the wait until slurmctld has noticed that a node does not respond. Slurm tries to connect
	// for up to 12 s. A node that still responds to Slurm after that time can safely get another job.
	noticeTimeout = 15 * time.Second
	// stepEndTimeout limits the wait until slurmctld has seen the end of steps whose tasks have ended.
	stepEndTimeout = 15 * time.Second
	// noticePollTime is the time between two questions during those waits.
	noticePollTime = 100 * time.Millisecond
)

// Probe makes slurmctld contact the job's nodes, so that it marks the dead ones as not responding. It otherwise needs
// minutes to notice them. The request is a signal for the guards, which ignore it. A shorter outage than Slurm's own
// attempts to connect leaves no mark.
func (j *Job) Probe(ctx context.Context) error {
	signal := "--signal=" + strconv.Itoa(int(syscall.SIGWINCH)) // scancel does not know the name of this signal.
	steps, err := j.Steps(ctx)
	for _, s := range steps {
		if s.IsGuard && !s.IsPending {
			_, refusal := client.Run(ctx, "scancel", "--ctld", signal, s.id)
			err = cmp.Or(err, refusal)
		}
	}
	return err
}

// Shrink takes nodes out of the job, so that its steps avoid them, and so that it survives when Slurm sets them DOWN.
// It repeats its requests until slurmctld answers or ctx is done. Slurm immediately offers such nodes to other jobs, so
// Shrink first waits until Slurm has noticed the nodes for which isDead returns true.
func (j *Job) Shrink(ctx context.Context, nodes []string, isDead func(node string) bool) (refusal error) {
	nodes = slices.Sorted(slices.Values(nodes))
	for attempt := 0; ; attempt++ {
		s, err := j.AwaitStatus(ctx)
		if err != nil {
			return err
		}
		var kept, dead []string
		for _, node := range s.Nodes {
			if _, isUnwanted := slices.BinarySearch(nodes, node); !isUnwanted {
				kept = append(kept, node)
			} else if isDead(node) {
				dead = append(dead, node)
			}
		}
		if len(kept) == len(s.Nodes) || s.WasRequeued {
			return nil
		} else if attempt == attemptsMax {
			return refusal
		} else if attempt == 0 && j.awaitNotice(ctx, dead) {
			continue // Slurm may have removed a node in the meantime.
		}
		if _, refusal = client.Run(ctx, "scontrol", "update", "JobId="+j.id(), "NodeList="+hostlist.Fold(kept)); refusal == nil {
			return nil
		}
	}
}

// AwaitSteps waits until no step is left that can end without the given nodes. Slurm 22.05 never releases the cores of
// a step that ends after its job has shrunk. If slurmctld does not answer, AwaitSteps waits for it until ctx is done.
func (j *Job) AwaitSteps(ctx context.Context, nodes []string) error {
	nodes = slices.Sorted(slices.Values(nodes))
	isUnwanted := func(node string) bool { _, found := slices.BinarySearch(nodes, node); return found }
	canEnd := func(s StepStatus) bool {
		return !s.IsGuard && !s.IsPending && !slices.ContainsFunc(s.Nodes, isUnwanted)
	}
	for began := time.Now(); ; {
		isLate := time.Since(began) > stepEndTimeout
		steps, err := j.Steps(ctx)
		switch i := slices.IndexFunc(steps, canEnd); {
		case err != nil && !isLate:
			_, _ = j.AwaitStatus(ctx) // The next question reports a lasting failure.
		case i < 0:
			return err
		case isLate:
			return fmt.Errorf("the old step %s has not ended within %v", steps[i].id, stepEndTimeout)
		}
		if !interruptible.Sleep(ctx, noticePollTime) {
			return ctx.Err()
		}
	}
}

// awaitNotice waits until Slurm would start no job on the nodes. It reports whether it had to wait.
func (j *Job) awaitNotice(ctx context.Context, nodes []string) bool {
	if len(nodes) == 0 || areAvoided(ctx, nodes) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, noticeTimeout)
	defer cancel()
	_ = j.Probe(ctx) // The wait has a deadline.
	for interruptible.Sleep(ctx, noticePollTime) && !areAvoided(ctx, nodes) {
	}
	return true
}

// areAvoided reports whether all the nodes are DOWN, drained, failing or marked as not responding.
func areAvoided(ctx context.Context, nodes []string) bool {
	text, err := client.Run(ctx, "sinfo", "--noheader", "--all", "--Node", "--nodes="+hostlist.Fold(nodes), "--format=%T")
	states := strings.Fields(text) // A node has one line for each of its partitions.
	return err == nil && len(states) >= len(nodes) && !slices.ContainsFunc(states, func(state string) bool {
		isOutOfUse := strings.HasPrefix(state, "down") || strings.HasPrefix(state, "drain") || strings.HasPrefix(state, "fail")
		return !isOutOfUse && !strings.HasSuffix(state, "*")
	})
}

// Variables returns new values for those variables of the batch script that describe the job's size, as Slurm would set
// them for a job on the given nodes. Each node keeps its CPUs and its tasks.
func (j *Job) Variables(nodes []string) map[string]string {
	nodes = j.inOwnOrder(nodes)
	tasks := 0
	for _, node := range nodes {
		tasks += max(j.slots[node], 1)
	}
	list, count := hostfile.FoldInOrder(nodes), strconv.Itoa(len(nodes))
	set := map[string]string{
		"SLURM_JOB_NODELIST": list, "SLURM_NODELIST": list, "SLURM_JOB_NUM_NODES": count, "SLURM_NNODES": count,
		"SLURM_NTASKS": strconv.Itoa(tasks), "SLURM_NPROCS": strconv.Itoa(tasks),
		"SLURM_TASKS_PER_NODE": formatCounts(j.slots, nodes), "SLURM_JOB_CPUS_PER_NODE": formatCounts(j.cpus, nodes),
	}
	for name := range set {
		if j.getenv(name) == "" {
			delete(set, name)
		}
	}
	return set
}

// Overlapping returns an environment in which steps do not wait for an old step. That step keeps its resources for at
// least a minute while Slurm waits for the lost node, and Slurm 22.05 may never release them. Slurm subtracts its
// memory even for an overlapping step, unless that step asks for all of the job's memory.
func Overlapping(env []string) []string {
	count := len(env)
	if env = client.WithoutPrefixes(env, "SLURM_MEM_PER_CPU=", "SLURM_MEM_PER_GPU="); len(env) < count {
		env = append(client.WithoutPrefixes(env, "SLURM_MEM_PER_NODE="), "SLURM_MEM_PER_NODE=0")
	}
	return append(client.WithoutPrefixes(env, "SLURM_OVERLAP="), "SLURM_OVERLAP=1")
}

// OverlappingInPlace is like Overlapping, but keeps the number of entries. SLURM_OVERLAP replaces the given placeholder.
func OverlappingInPlace(env []string, placeholder string) []string {
	for i, entry := range env {
		switch name, _, _ := strings.Cut(entry, "="); {
		case entry == placeholder, name == "SLURM_OVERLAP":
			env[i] = "SLURM_OVERLAP=1"
		case name == "SLURM_MEM_PER_CPU", name == "SLURM_MEM_PER_GPU":
			env[i] = "SLURM_MEM_PER_NODE=0"
		}
	}
	return env
}

// inOwnOrder sorts nodes as the job's list does, because the lists of counts follow that order.
func (j *Job) inOwnOrder(nodes []string) []string {
	nodes = slices.Sorted(slices.Values(nodes))
	return slices.DeleteFunc(j.Nodes(), func(node string) bool { _, found := slices.BinarySearch(nodes, node); return !found })
}

// formatCounts returns a list such as 2(x3),1.
func formatCounts(counts map[string]int, nodes []string) string {
	var entries []string
	for len(nodes) > 0 {
		count, repeats := counts[nodes[0]], 1
		for repeats < len(nodes) && counts[nodes[repeats]] == count {
			repeats++
		}
		entries, nodes = append(entries, strings.TrimSuffix(fmt.Sprintf("%d(x%d)", max(count, 1), repeats), "(x1)")), nodes[repeats:]
	}
	return strings.Join(entries, ",")
}
