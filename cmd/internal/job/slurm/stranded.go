package slurm

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/slurm/client"
)

// A job is stranded if Slurm has taken its batch host from it, which happens only with --no-kill. Slurm waits for the
// dead script, so the job keeps its other nodes until its time limit. Its tasks may still finish their work there.

// Stranded returns the running batch jobs that have lost their batch host. The function hasEndedScripts must report
// whether such a host can no longer run the script. A front end, for example, is never one of its jobs' nodes.
func Stranded(ctx context.Context, hasEndedScripts func(host string) bool) ([]*Job, error) {
	text, err := client.Run(ctx, "squeue", "--noheader", "--all", "--states=RUNNING,SUSPENDED", "--Format=JobArrayID:32,"+statusFormat)
	if err != nil {
		return nil, fmt.Errorf("list the running jobs: %w", err)
	}
	return parseStranded(text, hasEndedScripts), nil
}

// parseStranded skips the components of a heterogeneous job other than the first, because they have no script.
func parseStranded(text string, hasEndedScripts func(host string) bool) (jobs []*Job) {
	for line := range strings.Lines(text) {
		id, rest, _ := strings.Cut(line, " ")
		id, component, _ := strings.Cut(id, "+")
		if component != "" && component != "0" {
			continue
		}
		if s, err := parseStatus(rest, 0); err == nil && s.isStranded() && hasEndedScripts(s.BatchHost) {
			jobs = append(jobs, listedJob(id, s.requeues))
		}
	}
	return jobs
}

func (s *Status) isStranded() bool {
	return s.BatchHost != "" && !slices.Contains(s.Nodes, s.BatchHost)
}

// Run identifies the job and its current run among the jobs that squeue lists.
func (j *Job) Run() string { return fmt.Sprintf("%s/%d", j.id(), j.requeues) }

// RequeueIfWrapped requeues a stranded job whose script has `rollcall run`, or cancels it if it allows no requeue. The
// job's guards do the same, but no wrapper may have run at the time. Any other job is only logged, because a second run
// could repeat or overwrite the work that its tasks have finished.
func (j *Job) RequeueIfWrapped(ctx context.Context, logf func(format string, args ...any)) {
	script := j.script(ctx)
	for ; !script.exists; script = j.script(ctx) {
		if s, err := j.AwaitStatus(ctx); err != nil || !s.isRunning || !interruptible.Sleep(ctx, followTime) {
			return
		}
	}
	if !script.Has(IsWrapper) {
		logf("the job %s has lost its batch host, and stays until its time limit; requeue or cancel it when its tasks have ended", j.id())
		return
	}
	if outcome, err := j.Requeue(ctx, true); err != nil {
		logf("requeue the job %s, which has lost its batch host: %v", j.id(), err)
	} else if outcome != "" {
		logf("%s the job %s, because it has lost its batch host", outcome, j.id())
	}
}
