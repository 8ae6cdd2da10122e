package slurm

import (
	"context"
	"maps"
	"sync"

	"rollcall/cmd/internal/job"
	jobslurm "rollcall/cmd/internal/job/slurm"
	"rollcall/view"
	"rollcall/view/publish"
)

// prepareJobs handles the jobs under `rollcall run` on the nodes that are to be set DOWN. A failure does not keep a
// dead node in service.
func (s *Sync) prepareJobs(ctx context.Context, assessment *Assessment) {
	nodes := namesOf(assessment.WithVerdict(SetDown))
	if len(nodes) == 0 || s.DryRun != nil {
		return
	}
	if err := jobslurm.BeforeDown(ctx, nodes, job.CodeLost, s.Log); err != nil {
		s.logOnce("jobs", "check the jobs on a dead node, which goes DOWN regardless: %v", err)
	}
	if d, err := s.Client.View(ctx); err == nil { // The jobs may have taken many seconds.
		assessment.spareReturned(d)
	}
}

// strandedJobs holds the state of the search for jobs that have lost their batch host. Listing all jobs is expensive, so
// the service searches only at its start and when the set of dead nodes changes.
type strandedJobs struct {
	// dead holds the nodes for which hasEndedScripts was true at the last search. It is nil before that search.
	dead     map[string]bool
	followed sync.Map // followed holds the runs of the jobs that a goroutine follows.
}

// followStrandedJobs requeues each job that has lost its batch host as soon as that job is idle. It does not wait for
// that. The job may have lost the host before the service started, or because Slurm itself set the host DOWN.
func (s *Sync) followStrandedJobs(ctx context.Context, assessment *Assessment) {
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
	for _, j := range jobs {
		if _, isFollowed := s.stranded.followed.LoadOrStore(j.Run(), nil); !isFollowed {
			go func() {
				defer s.stranded.followed.Delete(j.Run())
				j.RequeueWhenIdle(ctx, s.Log)
			}()
		}
	}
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
