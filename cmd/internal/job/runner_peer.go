package job

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/ledger"
	"rollcall/cmd/internal/job/policy"
)

// lastRecordTimeout limits how long a peer tries to write to the ledger before it exits.
const lastRecordTimeout = 5 * time.Second

// peerRunner is one of a job's wrappers on each node. The peers agree on restarts through a shared directory.
type peerRunner struct {
	*wrapper
	directory *ledger.Directory
}

// joinPeers joins the job's directory.
func joinPeers(plan jobPlan) (*ledger.Directory, error) {
	directory, err := ledger.JoinDirectory(plan.Dir, plan.description(), plan.config.Self, plan.config.Candidates)
	if err != nil || plan.isWatched {
		return directory, err
	}
	return directory, directory.MarkUnfenced()
}

func newPeerRunner(plan jobPlan, open connections, directory *ledger.Directory, log *journal.Logger) *peerRunner {
	r := &peerRunner{wrapper: newWrapper(plan, open, log), directory: directory}
	r.loop.Ledger = directory
	r.requeueRule = requeueRule{timeout: policy.SchedulerTimeout, delay: policy.RequeueDelay(plan.config.Self), isReplaced: r.isReplaced}
	return r
}

func (r *peerRunner) run(preparation context.Context, signals <-chan os.Signal) (policy.Exit, error) {
	r.followCluster()
	r.reportEarlierRun()
	r.announce(preparation)
	return r.supervise(r, signals)
}

// React logs the findings. Only one peer of each start prints what would be alike on all of them.
func (r *peerRunner) React(out *policy.Output) {
	speaks := r.plan.speaksForJob(&out.Plan)
	r.printsSummary = speaks
	r.reportFindings(&out.Plan, speaks)
}

func (r *peerRunner) finish(exit policy.Exit) Result {
	switch {
	case exit == policy.ExitUnused:
		return Result{}
	case r.endsBySignal(exit):
		return Result{Signal: r.canceled}
	case exit == policy.ExitLost && (r.requeue() || !r.isReplaced()):
		return Result{Code: CodeLost}
	case exit == policy.ExitLost, exit == policy.ExitReplaced:
		return r.finishReplaced()
	}
	// A host that shuts down cancels its peer, and the other peers must be able to continue without it.
	if r.canceled == 0 {
		r.recordEnd()
	}
	return r.finishAsCommand()
}

func (r *peerRunner) failToStart(err error) Result {
	r.recordEnd()
	return r.wrapper.failToStart(err)
}

// finishReplaced ends a peer without which the job continues. srun can end all tasks if one of them fails or ends
// early, so a task stays until the job has ended, and then succeeds.
func (r *peerRunner) finishReplaced() Result {
	if r.plan.isSlurmTask() {
		ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
		defer cancel()
		r.directory.AwaitEnd(ctx, &r.plan.config)
	}
	if r.plan.isTaskItself() {
		return Result{}
	}
	return Result{Code: CodeLost}
}

// isReplaced reports whether the other peers have restarted the job without this node.
func (r *peerRunner) isReplaced() bool {
	if !r.plan.isSlurmTask() {
		return false
	}
	l, err := r.directory.Read()
	return err == nil && l.Plan != nil && l.Plan.Refusal == "" && slices.Contains(l.Plan.Lost, r.plan.config.Self)
}

// recordEnd notifies the other peers that the command has finished on this node.
func (r *peerRunner) recordEnd() {
	done := make(chan error, 1)
	go func() { done <- r.directory.MarkEnded() }()
	select {
	case err := <-done:
		if err != nil {
			r.log.Printf("warning: write to the job directory: %v", err)
		}
	case <-time.After(lastRecordTimeout):
		r.log.Printf("warning: write to the job directory %s: no response within %v", r.directory.Path, lastRecordTimeout)
	}
}
