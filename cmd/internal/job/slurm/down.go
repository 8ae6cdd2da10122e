package slurm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/job/shell"
	"rollcall/cmd/internal/slurm/client"
	"rollcall/view/hostlist"
)

const (
	// releaseTimeout limits how long a node is kept from going DOWN for the sake of its jobs. It exceeds noticeTimeout
	// and the time that ranks get to end, with Slurm's default KillWait.
	releaseTimeout = time.Minute
	// releasePollTime is the time between two questions about a job during that wait.
	releasePollTime = 500 * time.Millisecond
	// followTime is the time between two questions about a job that has lost a node and keeps running.
	followTime = 10 * time.Second
	// verdictPollTime is the time between two questions about a job whose lost node is not DOWN yet.
	verdictPollTime = 5 * time.Second
	// jobsMax is the number of jobs that are examined simultaneously.
	jobsMax = 16
)

// BeforeDown prepares the jobs under `rollcall run` for the loss of nodes that the caller is about to set DOWN. It
// needs an operator's rights in Slurm. Other jobs are left to Slurm, and a job that loses its batch host to
// RequeueIfWrapped.
//
// Slurm ends a job that lacks --no-kill, so BeforeDown gives a running wrapper time to take the nodes out of its job.
// Slurm keeps a job that has --no-kill, so BeforeDown requeues a job whose loss no wrapper handles. It follows the
// other jobs with that option until service is done, and requeues those that fail. The argument code is the
// wrapper's exit code for a loss, by which a script can handle the loss itself.
func BeforeDown(service context.Context, nodes []string, code int, logf func(format string, args ...any)) error {
	ctx, cancel := context.WithTimeout(service, releaseTimeout)
	defer cancel()
	text, err := client.Run(ctx, "squeue", "--noheader", "--all", "--states=RUNNING,SUSPENDED", "--nodelist="+hostlist.Fold(nodes),
		"--Format=JobArrayID:32,NumNodes:12,RestartCnt:8")
	if err != nil {
		return fmt.Errorf("list the jobs on %.300s: %w", hostlist.Fold(nodes), err)
	}
	jobs, l := parseJobList(text), &loss{service, nodes, code, logf}
	actions, errs := make([]action, len(jobs)), make([]error, len(jobs))
	var requests errgroup.Group
	requests.SetLimit(jobsMax)
	for i, j := range jobs {
		requests.Go(func() error {
			actions[i], errs[i] = l.handle(ctx, j)
			return nil
		})
	}
	_ = requests.Wait()
	if slices.Contains(actions, await) {
		errs = append(errs, l.markNotResponding(ctx))
	}
	for i, j := range jobs {
		if errs[i] != nil {
			errs[i] = fmt.Errorf("job %s: %w", j.id(), errs[i])
			go l.retry(j)
		} else if actions[i] == await {
			j.awaitRelease(ctx, nodes)
		}
	}
	return errors.Join(errs...)
}

// loss holds the arguments of BeforeDown.
type loss struct {
	service context.Context
	nodes   []string
	code    int
	logf    func(format string, args ...any)
}

// markNotResponding keeps Slurm from starting jobs on the nodes, and ends no job. A wrapper then need not wait until
// Slurm has noticed them by itself. Slurm clears the flag when a node responds.
func (l *loss) markNotResponding(ctx context.Context) error {
	nodes := "NodeName=" + hostlist.Fold(l.nodes)
	if _, err := client.Run(ctx, "scontrol", "update", nodes, "State=NoResp"); err != nil {
		return fmt.Errorf("mark the nodes as not responding: %w", err)
	}
	l.logf("update %s State=NoResp", nodes)
	return nil
}

// handle chooses the action for a job, and carries it out unless it is await.
func (l *loss) handle(ctx context.Context, j *Job) (a action, err error) {
	switch a, err = j.chooseAction(ctx, l.nodes, l.code); a {
	case follow:
		go j.requeueAfterFailure(l.service, l.logf)
	case requeue:
		var outcome string
		if outcome, err = j.Requeue(ctx, j.HasNoKill(ctx)); outcome != "" && err == nil {
			l.logf("%s the job %s, because it loses a node while no wrapper runs", outcome, j.id())
		}
	}
	return a, err
}

// retry repeats handle until Slurm answers. A dead node does not wait for that.
func (l *loss) retry(j *Job) {
	for interruptible.Sleep(l.service, followTime) {
		if _, err := l.handle(l.service, j); !client.IsUnanswered(err) {
			return
		}
	}
}

// awaitVerdict postpones handle until Slurm has taken a lost node from the job, because the job could outlast an outage.
// It does nothing if the nodes return first.
func (l *loss) awaitVerdict(j *Job) {
	wasHandled := false // A wrapper that has handled the loss may have finished by the time of the verdict.
	for {
		if !wasHandled {
			a, err := j.chooseAction(l.service, l.nodes, l.code)
			if err == nil && (a == leave || a == await) {
				return
			}
			wasHandled = a == follow
		}
		if !interruptible.Sleep(l.service, verdictPollTime) {
			return
		}
		s, err := j.AwaitStatus(l.service)
		hasEnded := err != nil || !s.isRunning
		isTaken := !hasEnded && slices.ContainsFunc(l.nodes, func(node string) bool { return !slices.Contains(s.Nodes, node) })
		switch {
		case hasEnded, isTaken && wasHandled:
			j.requeueAfterFailure(l.service, l.logf)
			return
		case isTaken:
			if _, err := l.handle(l.service, j); client.IsUnanswered(err) {
				l.retry(j)
			}
			return
		case len(Working(l.service, l.nodes)) == len(l.nodes):
			return
		}
	}
}

// action is what BeforeDown does for a job.
type action int

const (
	leave action = iota
	requeue
	follow // The job keeps running, and is requeued if it fails.
	await  // The job's wrapper gets time to give the nodes back.
)

// parseJobList returns the jobs that have several nodes or components. Slurm ends any other job despite --no-kill.
func parseJobList(text string) (jobs []*Job) {
	isListed := map[string]bool{}
	for line := range strings.Lines(text) {
		var id, nodes string
		var requeues int
		_, err := fmt.Sscan(line, &id, &nodes, &requeues)
		if id, _, isComponent := strings.Cut(id, "+"); err == nil && (isComponent || nodes != "1") && !isListed[id] {
			isListed[id], jobs = true, append(jobs, listedJob(id, requeues))
		}
	}
	return jobs
}

// listedJob returns the current run of a job that squeue has listed.
func listedJob(id string, requeues int) *Job {
	env := map[string]string{"SLURM_JOB_ID": id}
	return &Job{requeues: requeues, getenv: func(name string) string { return env[name] }}
}

func (j *Job) chooseAction(ctx context.Context, nodes []string, code int) (action, error) {
	script := j.script(ctx)
	if script.exists && !script.Has(IsWrapper) {
		return leave, nil
	}
	s, err := j.Status(ctx)
	if err != nil || !s.isRunning {
		return leave, err
	} else if s.BatchHost != "" && !script.exists {
		return leave, fmt.Errorf("the request for the batch script %w", client.ErrFailed)
	}
	steps, err := j.Steps(ctx)
	restarts, isGuarded := script.Has(asksForRestarts), slices.ContainsFunc(steps, isGuardStep)
	mustShrink := !j.hasNoKill(script) || script.Has(IsScriptLine) // Slurm may otherwise kill the job or its guards.
	switch {
	case slices.Contains(nodes, s.BatchHost) && script.exists: // Only Slurm's own requeue records a node failure.
		return leave, nil
	case err != nil:
		return leave, err
	case isGuarded && mustShrink && (!script.exists || restarts && script.Has(mayDoWithoutNode)):
		return await, nil
	case !restarts, toleratesLoss(script.Script, code):
		return leave, nil
	case isGuarded, len(steps) > 0 && script.Has(startsWrappersInStep):
		return follow, nil
	}
	return requeue, nil
}

// requeueAfterFailure waits until the job's current run ends, and requeues the job if it has failed. No wrapper may be
// left to do that. If the lost node returns, for example, Slurm kills its task, and srun may then kill all other tasks.
func (j *Job) requeueAfterFailure(ctx context.Context, logf func(format string, args ...any)) {
	for interruptible.Sleep(ctx, followTime) {
		text, err := client.Run(ctx, "squeue", "--noheader", "--states=all", "--jobs="+j.id(), "--Format=State:20,Requeue:4,RestartCnt:8")
		state, mayRequeue, requeues := "", 0, 0
		if _, unclear := fmt.Sscan(text, &state, &mayRequeue, &requeues); client.IsUnanswered(err) {
			continue
		} else if unclear != nil || mayRequeue == 0 || requeues != j.requeues {
			return
		}
		if state == "FAILED" {
			if _, err := client.Run(ctx, "scontrol", "requeue", j.id()); err == nil {
				logf("requeued the job %s, because it has failed after the loss of a node", j.id())
			}
		} else if !slices.Contains(runningStates, state) && state != "COMPLETING" {
			return
		}
	}
}

// awaitRelease waits until the job no longer runs on any of the nodes, or until ctx is done.
func (j *Job) awaitRelease(ctx context.Context, nodes []string) {
	for interruptible.Sleep(ctx, releasePollTime) {
		s, err := j.AwaitStatus(ctx)
		if err != nil || !s.isRunning || !slices.ContainsFunc(s.Nodes, func(node string) bool { return slices.Contains(nodes, node) }) {
			return
		}
	}
}

// mayDoWithoutNode reports whether a wrapper may be allowed to shrink its job, or may have spare nodes.
func mayDoWithoutNode(c shell.Command) bool {
	options, _, _ := strings.Cut(strings.Join(c.Words[max(c.Find("rollcall"), 0):], " "), " -- ")
	return IsWrapper(c) && shell.ContainsAny(options, "--min-nodes", "--max-nodes", "${")
}

// startsWrappersInStep reports whether srun starts the wrappers, so that they have no guards.
func startsWrappersInStep(c shell.Command) bool {
	return c.Find("srun") >= 0 && c.Find("srun") < c.Find("rollcall")
}

// toleratesLoss reports whether a script compares an exit code with the given one, or runs a wrapper in the background.
func toleratesLoss(script shell.Script, code int) bool {
	return namesCode(script, code) || script.Has(func(c shell.Command) bool { return IsWrapper(c) && c.InBackground })
}
