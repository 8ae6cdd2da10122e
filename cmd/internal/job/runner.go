package job

import (
	"context"
	"os"
	"runtime"

	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
)

// runner carries a plan out in one role. Its implementations are launcherRunner, peerRunner and rankRunner.
type runner interface {
	// run supervises the command until the job has ended. It fails if a start has failed. The context limits only the
	// preparation.
	run(preparation context.Context, signals <-chan os.Signal) (policy.Exit, error)
	// finish returns the result for an exit of the machine, and requeues the job if necessary.
	finish(policy.Exit) Result
	// failToStart returns the result for a command that the wrapper could not run.
	failToStart(error) Result
	// hasStarted reports whether the runner has run its command.
	hasStarted() bool
	close()
}

// newRunner returns the runner for the role of a plan.
func newRunner(plan jobPlan, open connections, log *journal.Logger) (runner, error) {
	switch plan.config.Role {
	case policy.Launcher:
		r := newLauncherRunner(plan, open, log)
		if err := r.serveGuards(); err != nil {
			r.close()
			return nil, err
		}
		return r, nil
	case policy.Peer:
		directory, err := joinPeers(plan)
		if err == nil {
			return newPeerRunner(plan, open, directory, log), nil
		}
		if !plan.hasDefaultDir {
			return nil, err
		}
		// A plain job needs no directory, so the command runs with a plan that needs none either.
		log.Printf("warning: the job runs, but will not restart: %v; set --job-dir to a new directory on a shared file system", err)
		return newRankRunner(withRole(withoutRestarts(plan), policy.Rank), open, log), nil
	}
	return newRankRunner(plan, open, log), nil
}

// runPlan runs the command until the job has ended. It returns an error only if it has not started the command. The
// context limits only the preparation.
func runPlan(preparation context.Context, plan jobPlan, open connections, log *journal.Logger, signals <-chan os.Signal) (Result, error) {
	runtime.LockOSThread() // proctree.Start needs this.
	r, err := newRunner(plan, open, log)
	if err != nil {
		return Result{}, err
	}
	defer r.close()
	exit, err := r.run(preparation, signals)
	switch {
	case err == nil:
		return r.finish(exit), nil
	case preventsRestart(err):
		log.Printf("the job is not restarted, because %v", err)
		return r.finish(policy.ExitLost), nil
	case plan.Script && !r.hasStarted(): // The script then runs without a wrapper.
		return Result{}, err
	}
	return r.failToStart(err), nil
}
