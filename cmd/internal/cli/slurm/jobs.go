package slurm

import (
	"context"
	"maps"
	"sync"

	"rollcall/cmd/internal/job"
	jobslurm "rollcall/cmd/internal/job/slurm"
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
// the service searches only at its start and when the DOWN nodes change.
type strandedJobs struct {
	// down maps the nodes that were DOWN at the last search to the result of mayRunScripts. It is nil before that search.
	down     map[string]bool
	followed sync.Map // followed holds the runs of the jobs that a goroutine follows.
}

// followStrandedJobs requeues each job that has lost its batch host as soon as that job is idle. It does not wait for
// that. The job may have lost the host before the service started, or because Slurm itself set the host DOWN.
func (s *Sync) followStrandedJobs(ctx context.Context, assessment *Assessment) {
	nodes, downNodes := map[string]bool{}, map[string]bool{}
	for i := range assessment.Nodes {
		n := &assessment.Nodes[i]
		nodes[n.Name] = true
		if n.flags()&down != 0 {
			downNodes[n.Name] = n.mayRunScripts()
		}
	}
	if isCurrent := s.stranded.down != nil && maps.Equal(s.stranded.down, downNodes); isCurrent || s.DryRun != nil {
		return
	}
	jobs, err := jobslurm.Stranded(ctx, func(name string) bool { return nodes[name] && !downNodes[name] })
	if err != nil {
		s.logOnce("stranded", "look for jobs that have lost their batch host, and will retry: %v", err)
		return
	}
	s.logOnce("stranded", "")
	s.stranded.down = downNodes
	for _, j := range jobs {
		if _, isFollowed := s.stranded.followed.LoadOrStore(j.Run(), nil); !isFollowed {
			go func() {
				defer s.stranded.followed.Delete(j.Run())
				j.RequeueWhenIdle(ctx, s.Log)
			}()
		}
	}
}

// mayRunScripts reports whether the batch scripts on a DOWN node may still finish, as when only its slurmd has failed.
func (j *JudgedNode) mayRunScripts() bool {
	return isUp(j.MemberState) && !j.downedByRollcall() && parseSlurmCause(j.Reason) != unexpectedReboot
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
