package job

import (
	"cmp"
	"context"
	"os"

	"rollcall/cmd/internal/job/guard"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
)

// rankRunner is the wrapper around one rank. It has no ledger, so it only pauses and ends its command, and never
// restarts.
type rankRunner struct {
	*wrapper
	guard *guard.Admission // guard is nil unless the node's guard has admitted the rank.
}

func newRankRunner(plan jobPlan, open connections, log *journal.Logger) *rankRunner {
	r := &rankRunner{wrapper: newWrapper(plan, open, log), guard: open.guard}
	r.requeueRule = requeueRule{timeout: policy.SchedulerTimeout, delay: policy.RequeueDelay(plan.config.Self), isReplaced: neverReplaced}
	return r
}

func (r *rankRunner) run(preparation context.Context, signals <-chan os.Signal) (policy.Exit, error) {
	r.followCluster()
	if r.plan.hasDefaultDir && r.plan.config.Self >= r.plan.config.MaxNodes {
		return policy.ExitUnused, nil // The wrapper would have been a spare peer, which no restart needs now.
	}
	r.announce(preparation)
	return r.supervise(r, signals)
}

// Start runs the command. Below another wrapper, the command gets the variables of that wrapper's start.
func (r *rankRunner) Start(p *policy.Plan) error {
	if r.plan.outer == nil {
		return r.wrapper.Start(p)
	}
	return r.start(p, func(context.Context, *policy.Plan) (command, env []string, err error) {
		return r.plan.Command, r.plan.outer.RankEnvironment(r.plan.config.Self), nil
	})
}

// React logs the findings. Only the first rank reports new ones, and only if the job has no outer wrapper.
func (r *rankRunner) React(out *policy.Output) {
	getenv := r.plan.Getenv
	isFirst := cmp.Or(getenv("PMIX_RANK"), getenv("PMI_RANK"), getenv("SLURM_PROCID"), "0") == "0"
	r.reportFindings(&out.Plan, r.plan.outer == nil && isFirst)
}

func (r *rankRunner) finish(exit policy.Exit) Result {
	if exit != policy.ExitUnused && r.guard.HasEndedRank() {
		r.log.Printf("this node's guard has ended the rank, because the job has lost a node or its launcher")
		return Result{Code: CodeLost}
	}
	return r.wrapper.finish(exit)
}
