package slurm

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/shell"
)

// A job is stranded if Slurm has taken its batch host from it, which happens only with --no-kill. Slurm waits for the
// dead script, so the job would keep its other nodes until its time limit. Its tasks may still finish their work there.

// errWorkUnknown marks the reasons for which Slurm cannot show whether a stranded job still works.
var errWorkUnknown = errors.New("its processes may still run")

// Stranded returns the running batch jobs that have lost their batch host. The function hasEndedScripts must report
// whether such a host can no longer run the script. A front end, for example, is never one of its jobs' nodes.
func Stranded(ctx context.Context, hasEndedScripts func(host string) bool) ([]*Job, error) {
	text, err := run(ctx, "squeue", "--noheader", "--all", "--states=RUNNING,SUSPENDED", "--Format=JobArrayID:32,"+statusFormat)
	if err != nil {
		return nil, fmt.Errorf("list the running jobs: %w", err)
	}
	return parseStranded(text, hasEndedScripts), nil
}

// parseStranded skips the components of a heterogeneous job other than the first, because they have no script.
func parseStranded(text string, hasEndedScripts func(host string) bool) (jobs []*Job) {
	for line := range strings.Lines(text) {
		id, rest, _ := strings.Cut(line, " ")
		_, component, _ := strings.Cut(id, "+")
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

// Run identifies the job and its current run among the results of Stranded.
func (j *Job) Run() string { return fmt.Sprintf("%s/%d", j.id(), j.requeues) }

// RequeueWhenIdle waits until the tasks of a stranded job have ended. It then requeues the job, or cancels it if it
// allows no requeue. It returns earlier if ctx is done, if the job's run ends, or if the job's work cannot be seen.
func (j *Job) RequeueWhenIdle(ctx context.Context, logf func(format string, args ...any)) {
	hasHadStep := false
	for isFirst := true; interruptible.Sleep(ctx, followTime); isFirst = false {
		if s, err := j.AwaitStatus(ctx); err != nil || !s.isRunning || !s.isStranded() {
			return
		}
		isIdle, err := j.isIdle(ctx, hasHadStep)
		switch {
		case errors.Is(err, errWorkUnknown):
			logf("the job %s has lost its batch host, but is left alone, because %v; requeue or cancel it when they have ended", j.id(), err)
			return
		case isIdle:
			if outcome, err := j.Requeue(ctx, true); err != nil {
				logf("requeue the job %s, which has lost its batch host: %v", j.id(), err)
			} else if outcome != "" {
				logf("%s the job %s, because it has lost its batch host and runs no step", outcome, j.id())
			}
			return
		case isFirst:
			logf("the job %s has lost its batch host, and will be requeued or canceled when its steps have ended", j.id())
		}
		hasHadStep = hasHadStep || err == nil
	}
}

// isIdle reports whether a stranded job is known to have no tasks. After an error other than errWorkUnknown, the
// question should be repeated. The absence of steps proves nothing unless the job works through steps, so the caller
// must have seen one, or the script must call srun.
func (j *Job) isIdle(ctx context.Context, hasHadStep bool) (bool, error) {
	if strings.Contains(j.id(), "+") {
		return false, fmt.Errorf("it is heterogeneous, and %w", errWorkUnknown)
	}
	details, err := run(ctx, "scontrol", "show", "job", j.id())
	script := j.script(ctx)
	switch {
	case err != nil:
		return false, err
	case details == "" || !script.exists:
		return false, fmt.Errorf("the request for the job's details %w", errFailed)
	case strings.Contains(details, "StepMgrEnabled=Yes"): // scontrol silently omits the steps of a dead step manager.
		return false, fmt.Errorf("its step manager ran there, and %w", errWorkUnknown)
	case script.Has(startsRemoteShell):
		return false, fmt.Errorf("its script uses a remote shell, and %w", errWorkUnknown)
	}
	steps, err := run(ctx, "scontrol", "--oneliner", "show", "step", j.id())
	switch {
	case err != nil || hasWorkingStep(steps):
		return false, err
	case !hasHadStep && !script.Has(startsStep):
		return false, fmt.Errorf("it is not known to use steps, and %w", errWorkUnknown)
	}
	return true, nil
}

// startsStep reports whether a command calls srun.
func startsStep(c shell.Command) bool { return c.Find("srun") >= 0 }

// startsRemoteShell reports whether a command can start processes on other nodes without a step.
func startsRemoteShell(c shell.Command) bool { return c.Find("ssh", "rsh", "pdsh", "clush") >= 0 }

// idleStep matches the line of a step that has no tasks of the user, or that still waits for an srun that is dead.
var idleStep = regexp.MustCompile(`^StepId=\S+\.(?:batch|extern|TBD) | Name=` + GuardStepName + ` `)

// hasWorkingStep reads the output of scontrol. Unlike parseSteps, it also counts a step whose line it cannot parse.
func hasWorkingStep(text string) bool {
	return slices.ContainsFunc(strings.Split(text, "\n"), func(line string) bool {
		return strings.Contains(line, "StepId=") && !idleStep.MatchString(line)
	})
}
