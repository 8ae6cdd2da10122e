package job

import (
	"context"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/ledger"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/slurm"
)

// launcherRunner is the only wrapper of its job. It serves the job's ledger to the guards (cover.go), ends the ranks
// before their launchers (ending.go), and shrinks the Slurm job for a restart (shrink.go).
type launcherRunner struct {
	*wrapper
	server     *ledger.Server // server is nil if no node is watched.
	guardSteps []*slurm.Step  // guardSteps lists the Slurm steps in which the wrapper has started guards.
	sessions   *sessionWatch  // sessions is nil unless the guards take ssh sessions for ranks.
	ending     *ending        // ending is nil unless SIGTERM has spared the launchers of the last start.
	probedAt   time.Time      // probedAt is the last time at which the wrapper made Slurm contact the job's nodes.
}

func newLauncherRunner(plan jobPlan, open connections, log *journal.Logger) *launcherRunner {
	r := &launcherRunner{wrapper: newWrapper(plan, open, log)}
	r.printsSummary = true
	// A launcher that is cut off must not let its script end, because the guards leave the requeue to a launcher that has
	// asked them to stop. A launcher without a script has nothing to wait for.
	r.requeueRule = requeueRule{timeout: jobEndTimeout, isReplaced: neverReplaced}
	if plan.hasBatchHost {
		r.requeueRule.timeout = policy.SchedulerTimeout
	}
	return r
}

// serveGuards opens the job's ledger if the wrapper watches its nodes.
func (r *launcherRunner) serveGuards() error {
	if r.cluster == nil {
		return nil
	}
	host, _, _ := net.SplitHostPort(r.cluster.Address(r.ctx, r.cluster.Self)) // cluster.Open has checked the address.
	server, err := ledger.Serve(r.ctx, ledger.Launcher{Config: r.plan.config, SlurmNames: r.plan.slurmNames, Host: host, View: r.cluster.OwnView()})
	if err != nil {
		return err
	}
	r.server = server
	r.loop.Ledger = server
	if r.plan.hasGuardStep() {
		r.sessions = watchSessions(r.ctx, r.plan, server, &r.doubt)
		go r.watchReleases(r.ctx)
	}
	return nil
}

func (r *launcherRunner) run(preparation context.Context, signals <-chan os.Signal) (policy.Exit, error) {
	r.followCluster()
	r.reportEarlierRun()
	if first := r.plan.config.FirstPlan(); !r.plan.takesFirstStep(&first) { // Otherwise coverRunningStep announces the job.
		r.announce(preparation)
	}
	exit, err := r.supervise(r, signals)
	if r.server != nil {
		r.server.End()
		r.awaitGuardSteps()
	}
	return exit, err
}

// Start runs the command on the given nodes, with a guard on each of them.
func (r *launcherRunner) Start(p *policy.Plan) error {
	if err := r.doubt.check(); err != nil {
		return err
	}
	if r.mayHaveLostGuards(p) {
		return fmt.Errorf("%w: some of its nodes have no guard", errInDoubt)
	}
	r.ending = nil
	if err := r.start(p, r.prepare); err != nil {
		return err
	}
	if r.plan.takesFirstStep(p) {
		r.coverRunningStep(p)
	}
	return nil
}

// prepare makes Slurm and the guards ready for a start, and returns the command and its environment.
func (r *launcherRunner) prepare(ctx context.Context, p *policy.Plan) (command, env []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, policy.SchedulerTimeout)
	defer cancel()
	if err := r.prepareAllocation(ctx, p); err != nil {
		return nil, nil, err
	}
	if err := r.awaitController(ctx, p); err != nil {
		return nil, nil, err
	}
	command, env = r.prepareCommand(p, r.handoffWithServer(p))
	if r.overlapsOldSteps(p) {
		env = slurm.Overlapping(env)
	}
	if trialCtx, isTrial := r.beginTrial(p); isTrial {
		env = r.extendTrial(trialCtx, p, env)
	}
	if !r.plan.takesFirstStep(p) {
		r.cover(p, false)
		r.coverThroughLauncher(p, env)
		env = r.withholdSecret(p, env)
	}
	return command, env, nil
}

// overlapsOldSteps reports whether the command's steps must not wait for those that a loss has left behind. A script
// may run steps side by side, so launcherWatch decides that for each of its launchers.
func (r *launcherRunner) overlapsOldSteps(p *policy.Plan) bool {
	isAfterLoss := p.Restarts > 0 || len(r.released.exclude(r.plan.config.Removed)) > 0
	return r.plan.slurm != nil && isAfterLoss && !r.plan.Script && !r.plan.startsAfterShrink(p)
}

// SignalAll spares the launchers at SIGTERM if guards can end the ranks.
func (r *launcherRunner) SignalAll(signals ...syscall.Signal) ([]int, error) {
	if signals[0] != syscall.SIGTERM || r.server == nil {
		return r.wrapper.SignalAll(signals...)
	}
	r.sessions.refresh()
	return r.terminate(func() ([]int, error) { return r.terminateRanks(signals...) })
}

// React prepares Slurm for a loss, ends the spared launchers, and logs the findings.
func (r *launcherRunner) React(out *policy.Output) {
	r.probeMissingNodes(out)
	r.endLaunchers(out)
	r.reportFindings(&out.Plan, true)
}
