package job

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
)

// This file explains a plan to the user: for --dry-run, and at the start of the job.

// printPlan carries out --dry-run. It fails if the job could not restart as the user has asked.
func printPlan(ctx context.Context, j jobPlan, log *journal.Logger) error {
	if j.outer != nil {
		return errors.New("--dry-run does not apply to a wrapper below another one")
	}
	if j.Restarts > j.config.Restarts || j.AvoidDegraded && !j.config.AvoidsDegraded {
		return j.unclear
	}
	if c := &j.config; len(c.FirstNodesExcept(c.Removed)) < c.MinNodes {
		return fmt.Errorf("the job would not start, because Slurm has left it fewer than the %d nodes that it needs", c.MinNodes)
	}
	if obstacle := j.obstacle(ctx, j.hasBatchHost, ""); obstacle != "" {
		return fmt.Errorf("the job would not restart, because %s", obstacle)
	}
	if j.Restarts > 0 {
		checkNoKill(ctx, j, log)
	}
	first := j.config.FirstPlan()
	_, err := fmt.Fprintf(j.Stdout, "the job starts with: %s\n%s\n", launch.Quote(j.commandFor(&first, hostfileName)), describeRestart(j))
	return err
}

// announce says at the start what a restart would do, so that no surprise waits until the crash.
func announce(ctx context.Context, j jobPlan, doubt string, log *journal.Logger) {
	checkSignals(ctx, j, log)
	checkRequeueDelay(ctx, j, log)
	if j.Script && j.hasGuardStep() {
		notice := "the step %s runs until the script ends, so the numbers of the script's steps are one higher"
		if j.hasStartedCluster {
			notice = "two steps named %s run until the script ends, so the numbers of the script's steps are two higher"
		}
		defer log.Printf(notice, slurm.GuardStepName)
	}
	if j.InPlace && j.config.Scheduled && !j.slurm.HasNoKill(ctx) {
		log.Printf("warning: unless you gave --no-kill to sbatch or salloc, Slurm ends the job when it sets a lost node DOWN")
	}
	if first := j.config.FirstPlan(); j.Restarts == 0 || !j.isWatched || !j.speaksForJob(&first) {
		return
	}
	if j.config.Restarts == 0 {
		log.Printf("warning: the job runs, but will not restart: %v", j.unclear)
		return
	}
	if obstacle := j.obstacle(ctx, j.hasBatchHost, doubt); obstacle != "" {
		log.Printf("warning: the job runs, but will not restart, because %s", obstacle)
		return
	}
	if j.AvoidDegraded && !j.config.AvoidsDegraded {
		log.Printf("warning: the job will not avoid degraded nodes: %v", j.unclear)
	}
	if text := describeRestart(j); text != "" {
		log.Printf("%s", text)
	}
	checkNoKill(ctx, j, log)
}

// describeRestart says what happens if the last node of the first start is lost. It returns "" if the job starts
// and its command uses the job's variables, because the user then knows that already.
func describeRestart(j jobPlan) string {
	c, first := &j.config, j.config.FirstPlan()
	lost := first.Nodes[len(first.Nodes)-1]
	if lost == c.Self && len(first.Nodes) > 1 {
		lost = first.Nodes[len(first.Nodes)-2]
	}
	next := policy.Plan{Restarts: 1, Nodes: c.FirstNodesExcept(slices.Sorted(slices.Values(append([]int{lost}, c.Removed...))))}
	switch {
	case j.InPlace:
		return "the job continues after the loss of another node"
	case c.Restarts == 0 || !j.isWatched:
		return "the job does not restart after a loss"
	case len(next.Nodes) < c.MinNodes:
		return fmt.Sprintf("the job cannot restart after a loss, because it needs all of its %d nodes%s", c.MinNodes, describeRemedy(j))
	case j.checkSize(&next) != nil:
		return fmt.Sprintf("if %s is lost, for example, the job cannot restart, because %v", j.hosts.Hosts[lost], j.checkSize(&next))
	case j.usesJobVariables() && !j.DryRun:
		return ""
	case j.Script:
		return "after a loss, the script runs again from its beginning on the remaining nodes"
	case j.unclear != nil:
		return fmt.Sprintf("warning: after a loss, the command restarts unchanged: %v", j.unclear)
	case j.line == nil:
		return fmt.Sprintf("after a loss, %s restarts unchanged, and must take its nodes from ROLLCALL_JOB_NODES or ROLLCALL_JOB_HOSTFILE",
			j.Command[0])
	}
	return fmt.Sprintf("if %s is lost, for example, the job restarts with: %s", j.hosts.Hosts[lost], launch.Quote(j.commandFor(&next, hostfileName)))
}

// describeRemedy continues the message for a job that has no node to spare.
func describeRemedy(j jobPlan) (text string) {
	if j.hasBatchHost {
		text = "; Slurm's rule for a requeue applies instead"
	}
	mayShrink := j.MinNodes == 0 && (j.line == nil || !j.line.IsFixed)
	switch {
	case mayShrink && j.Script:
		return text + "; add --min-nodes if the script does all its work on fewer nodes too"
	case j.Script:
		return text
	case mayShrink:
		return text + "; add --min-nodes if the command does all its work on fewer nodes too, or add spare nodes and set --max-nodes"
	}
	return text + "; add spare nodes, and set --max-nodes"
}

// checkNoKill warns if Slurm would end the job instead of letting it restart. A job that shrinks has no lost node left,
// but it keeps a dead spare.
func checkNoKill(ctx context.Context, j jobPlan, log *journal.Logger) {
	if !j.config.Scheduled || j.ownsJob() && j.MaxNodes == 0 {
		return
	}
	if where := j.slurm.MissingNoKill(ctx); where != "" {
		log.Printf("warning: unless you gave --no-kill to %s, Slurm ends the job when it sets a lost node DOWN, even after a restart", where)
	}
}

// checkSignals warns if a batch script will get a signal both from Slurm and from its wrapper. The wrapper must forward
// that signal, because it cannot distinguish it from one that scancel --batch sends only to the wrapper.
func checkSignals(ctx context.Context, j jobPlan, log *journal.Logger) {
	if j.slurm == nil || !j.runsBatchScript() {
		return
	}
	if setting := j.slurm.SignalsAllProcesses(ctx); setting != "" {
		log.Printf("warning: the script can get SIGTERM twice when Slurm ends the job, because Slurm has %s; "+
			"make a trap for that signal ignore the second one", setting)
	}
}

// checkRequeueDelay warns if a requeued job can start before the guard on a node that is cut off has paused its ranks.
func checkRequeueDelay(ctx context.Context, j jobPlan, log *journal.Logger) {
	if !j.hasGuardStep() || !j.hasBatchHost {
		return
	}
	if setting := j.slurm.EarlyRequeue(ctx, j.config.Fence()); setting != "" {
		log.Printf("warning: with %s, a requeued job can start while its old ranks still run on a node that is cut off; "+
			"they are paused only after %v", setting, j.config.Fence().Round(100*time.Millisecond))
	}
}
