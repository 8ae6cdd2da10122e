package nodesync

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rollcall/cmd/internal/job"
	jobslurm "rollcall/cmd/internal/job/slurm"
	"rollcall/view"
	"rollcall/view/publish"
)

// nodeUse describes the jobs on a lost node.
type nodeUse struct {
	isKnown      bool // isKnown is true if Slurm has listed the jobs.
	hasOccupants bool
	neededBy     []string // neededBy lists the IDs of the jobs that could still outlast an outage of the node.
}

// listJobs asks Slurm for the jobs on the lost nodes if a verdict depends on them, and reports whether it has asked.
func (f *facts) listJobs(ctx context.Context, occupants *jobslurm.Occupants, assessment *Assessment) bool {
	nodes := namesOf(assessment.WithVerdict(Busy))
	if !slices.ContainsFunc(nodes, func(name string) bool { _, wasAsked := f.uses[name]; return !wasAsked }) {
		return false
	}
	nodes = slices.AppendSeq(nodes, maps.Keys(f.uses))
	f.occupants, f.jobsErr = occupants.List(ctx, slices.Compact(slices.Sorted(slices.Values(nodes))))
	f.uses = map[string]nodeUse{}
	for _, name := range nodes {
		f.uses[name] = nodeUse{isKnown: f.jobsErr == nil}
	}
	for _, o := range f.occupants {
		for _, name := range o.Nodes {
			use := f.uses[name]
			use.hasOccupants = true
			if slices.Contains(o.Needed, name) {
				use.neededBy = append(use.neededBy, o.ID())
			}
			f.uses[name] = use
		}
	}
	return true
}

// describeJobs says why the Busy nodes are not set DOWN.
func (as *Assessment) describeJobs() string {
	var ids []string
	for _, j := range as.WithVerdict(Busy) {
		ids = append(ids, j.Jobs...)
	}
	switch {
	case as.JobsErr != nil:
		return as.JobsErr.Error()
	case len(ids) == 0:
		return "squeue does not list them"
	}
	return fmt.Sprintf("%.300s", strings.Join(slices.Compact(slices.Sorted(slices.Values(ids))), ","))
}

// prepareJobs handles the jobs under `rollcall run` on the lost nodes. A failure does not keep a dead node in service.
func (s *Sync) prepareJobs(ctx context.Context, assessment *Assessment) {
	if s.DryRun != nil {
		return
	}
	for _, o := range assessment.occupants {
		o.Follow(ctx, job.CodeLost, s.Log)
	}
	// No job needs any other node that is set DOWN.
	nodes := namesOf(slices.DeleteFunc(assessment.WithVerdict(SetDown), func(j *JudgedNode) bool { return !j.mayEndJobs }))
	if len(nodes) == 0 {
		return
	}
	if err := jobslurm.BeforeDown(ctx, nodes, job.CodeLost, s.Log); err != nil {
		s.logOnce("jobs", "check the jobs on a dead node, which goes DOWN regardless: %v", err)
	}
	if d, err := s.Client.View(ctx); err == nil { // The jobs may have taken many seconds.
		assessment.spareReturned(d)
	}
}

// strandedJobs holds the state of the search for jobs that have lost their batch host. Listing all jobs is expensive,
// so the service searches only at its start and when the set of dead nodes changes.
type strandedJobs struct {
	// dead holds the nodes for which hasEndedScripts was true at the last search. It is nil before that search.
	dead  map[string]bool
	found map[string]bool // found holds the runs of the jobs that the last search has found.
}

// handleStrandedJobs requeues each wrapped job that has lost its batch host, and logs the other such jobs. It does not
// wait for that. A job may have lost the host before the service started, or because Slurm itself set the host DOWN.
func (s *Sync) handleStrandedJobs(ctx context.Context, assessment *Assessment) {
	dead := map[string]bool{}
	for i := range assessment.Nodes {
		if n := &assessment.Nodes[i]; n.hasEndedScripts() {
			dead[n.Name] = true
		}
	}
	if isCurrent := s.stranded.dead != nil && maps.Equal(s.stranded.dead, dead); isCurrent || s.DryRun != nil {
		return
	}
	jobs, err := jobslurm.Stranded(ctx, func(name string) bool { return dead[name] })
	if err != nil {
		s.logOnce("stranded", "look for jobs that have lost their batch host, and will retry: %v", err)
		return
	}
	s.logOnce("stranded", "")
	s.stranded.dead = dead
	found := map[string]bool{}
	for _, j := range jobs {
		found[j.Run()] = true
		if !s.stranded.found[j.Run()] {
			go j.RequeueIfWrapped(ctx, s.Log)
		}
	}
	s.stranded.found = found
}

// hasEndedScripts reports whether a node is DOWN, and there is evidence that its batch scripts have died with it. DOWN
// alone is no evidence, because a script outlasts its slurmd. Neither is a daemon that has left or never joined.
func (j *JudgedNode) hasEndedScripts() bool {
	switch {
	case j.flags()&down == 0:
		return false
	case j.downedByRollcall(), parseSlurmCause(j.Reason) == unexpectedReboot:
		return true
	}
	return j.MemberState == view.Gone && !j.outage // Slurm or an administrator has set a crashed node DOWN first.
}

// spareReturned withdraws the verdict SetDown from the removed nodes that are back in a later view. If such a node has
// rebooted, the next assessment notices that.
func (as *Assessment) spareReturned(d *publish.Document) {
	isBack := map[string]bool{}
	for i := range d.Members {
		isBack[d.Members[i].Name] = d.Valid && isUp(d.Members[i].State)
	}
	for _, j := range as.WithVerdict(SetDown) {
		if j.MemberState.Removed() && isBack[j.Member] {
			j.Verdict = Fine
		}
	}
}
