package job

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
	"rollcall/view/hostlist"
)

// This file holds the parts of a plan that concern the Slurm job: its allocation, its timeouts and its batch script.

const (
	// KillWaitMin and KillWaitMax are the limits of Options.KillWait.
	KillWaitMin = policy.KillWaitMin
	KillWaitMax = time.Hour
	// settingsTimeout limits how long a start waits for Slurm's settings.
	settingsTimeout = 3 * time.Second
	// verdictFactor is the multiple of SlurmdTimeout after which a job no longer expects Slurm to set a node DOWN.
	verdictFactor = 2
)

// excludeRemovedNodes asks Slurm which nodes the job has lost before the launcher started. The environment of a script
// still lists them, but Slurm refuses a step of guards that names one of them.
func excludeRemovedNodes(ctx context.Context, j jobPlan, log *journal.Logger) jobPlan {
	c := &j.config
	if !c.Scheduled {
		return j
	}
	if !j.isBatchScript() {
		j.slurm.ReadRequeues(ctx)
	}
	if len(c.Nodes) == 1 {
		return j
	}
	status, err := j.slurm.Status(ctx)
	if err != nil {
		return j
	}
	var released releasedNodes
	allocation := j.allocationOf(ctx, status, &released, "")
	j.wantsNodeFailure = j.slurm.EndsAsNodeFailure(ctx, status)
	j.released = released.list()
	j.hasBatchHost = allocation.Vital != nil
	c.IsBatchJob = j.hasBatchHost
	c.Removed = slices.Sorted(slices.Values(slices.Concat(allocation.Removed, j.released)))
	removed := j.slurmNamesOf(c.Removed)
	if removed == nil {
		return j
	}
	log.Printf("Slurm has already removed %s from the job", hostlist.Fold(removed))
	if allocation.Removed == nil { // A job that has only released nodes must start, or it would be requeued forever.
		c.MinNodes = min(c.MinNodes, len(c.FirstNodesExcept(c.Removed)))
	}
	if j.line != nil && j.line.IsFixed && j.MaxNodes == 0 { // The line can never restart, so it runs as in a plain job.
		c.MinNodes = max(j.MinNodes, 1)
		return withoutRestarts(j)
	}
	return j
}

// chooseWaits sets the time after SIGTERM, and the limit on the wait for Slurm's verdict. A dry run needs neither.
func chooseWaits(ctx context.Context, j jobPlan) jobPlan {
	c, timeouts := &j.config, slurm.DefaultTimeouts
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	if c.Scheduled && j.isWatched {
		timeouts = slurm.ReadTimeouts(ctx)
	}
	if j.outer != nil {
		timeouts.KillWait = j.outer.KillWait
	}
	c.KillWait = max(cmp.Or(j.KillWait, timeouts.KillWait), KillWaitMin)
	c.VerdictTime = verdictFactor * timeouts.Slurmd
	mayRestart := c.Restarts > 0 && c.Candidates > c.MinNodes
	if j.hasGuardStep() && j.hasBatchHost && !mayRestart && !j.InPlace && !c.UsesSubset {
		c.IsFinal = j.sequel(ctx) != slurm.Handles && ctx.Err() == nil
	}
	return j
}

// obstacle returns the reason for which a Slurm job must be requeued instead of restarted, or "". The argument doubt
// is the reason of the wrapper's doubt, if it has one.
func (j jobPlan) obstacle(ctx context.Context, isBatchJob bool, doubt string) string {
	switch {
	case !j.config.Scheduled || j.Restarts == 0:
		return ""
	case doubt != "":
		return doubt
	case j.guardStep == omittedStep:
		return "it has no guards"
	case j.Script && isBatchJob && !j.runsBatchScript():
		return "a restart would repeat only a script that its batch script has called; put the line with --script into the batch script"
	}
	if err := proctree.CheckTracing(); err != nil && j.tracesRestart(isBatchJob) {
		return fmt.Sprintf("%v, so the wrapper cannot see whether a restart succeeds; put rollcall run in front of the launcher instead", err)
	}
	return j.slurm.Obstacle(ctx, j.Script)
}

// sequel returns what the batch script does after the wrapper has exited with CodeLost. A script cannot handle a loss
// if the wrapper restarts a launcher's line on the whole allocation, because no other step can continue.
func (j jobPlan) sequel(ctx context.Context) slurm.Sequel {
	if j.Script {
		return slurm.Passes
	}
	sequel := j.slurm.SequelOf(ctx, j.Command[0], CodeLost)
	if sequel == slurm.Handles && j.Restarts > 0 && j.line != nil && !j.usesJobVariables() && j.usesAllNodes() {
		return slurm.Passes
	}
	return sequel
}

// usesAllNodes reports whether the wrapper's nodes are those of the Slurm job.
func (j jobPlan) usesAllNodes() bool {
	used := len(j.slurmNames)
	if _, isInJob := j.slurmNames[j.config.Self]; isInJob && j.config.Self >= j.config.Candidates {
		used-- // The wrapper watches its own node even if the line does not use it.
	}
	return j.config.Scheduled && used == len(j.slurm.Nodes())
}

// ownsJob reports whether the wrapper may shrink the Slurm job. Its command then uses all nodes of that job.
func (j jobPlan) ownsJob() bool {
	return j.config.Role == policy.Launcher && j.usesAllNodes() && j.config.Candidates == len(j.slurm.Nodes()) &&
		j.isBatchScript() && len(j.slurm.Components) == 1
}

// unwanted returns the nodes that the job gives back for a start. A whole script cannot keep spares, because Slurm
// chooses the nodes of its steps.
func (j jobPlan) unwanted(p *policy.Plan) (nodes []int) {
	for i := range j.config.Candidates {
		if !p.Uses(i) && (j.Script || slices.Contains(p.Lost, i) || slices.Contains(j.config.Removed, i)) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// isAllocation reports whether the Slurm job shrinks to exactly the nodes of a start.
func (j jobPlan) isAllocation(p *policy.Plan) bool {
	unused := j.config.Candidates - len(p.Nodes)
	return unused > 0 && j.ownsJob() && len(j.unwanted(p)) == unused
}

// slurmNamesOf returns Slurm's names for those of the nodes that belong to the job.
func (j jobPlan) slurmNamesOf(nodes []int) (names []string) {
	for _, i := range nodes {
		if name := j.slurmNames[i]; name != "" {
			names = append(names, name)
		}
	}
	return names
}

// startsAfterShrink reports whether a start repeats a script or another command that takes its nodes from Slurm.
func (j jobPlan) startsAfterShrink(p *policy.Plan) bool {
	return p.Restarts > 0 && !j.namesOwnNodes() && j.ownsJob() && (j.hasBatchHost || j.Script)
}

// tracesRestart reports whether a restart runs a script, or another command that may hide the failure of a launcher.
func (j jobPlan) tracesRestart(isBatchJob bool) bool {
	return j.line == nil && j.ownsJob() && (isBatchJob || j.Script)
}
