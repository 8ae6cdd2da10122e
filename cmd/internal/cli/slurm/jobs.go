package slurm

import (
	"context"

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
