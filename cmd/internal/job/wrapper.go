package job

import (
	"context"
	"os"
	"runtime/debug"
	"sync"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/handoff"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/loop"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/private"
)

// wrapper is what the runners of all roles share: one command with its descendants, and the event loop that controls
// them. Each runner completes and extends its methods to a loop.Workload.
type wrapper struct {
	plan     jobPlan
	log      *journal.Logger
	loop     *loop.Loop
	cluster  *cluster.Cluster // cluster is nil if no node is watched.
	private  *private.Cluster // private is nil unless the wrapper has started a cluster for the job.
	journal  *journal.Journal // journal is nil if no node is watched.
	findings cluster.FindingsWatch

	ctx      context.Context // ctx is done when the wrapper has finished.
	cancel   context.CancelFunc
	requests sync.WaitGroup // requests waits for the requests to Slurm that run in the background.

	requeueRule requeueRule
	// printsSummary is true if this wrapper prints the summary of the job's losses.
	printsSummary bool
	released      releasedNodes
	doubt         doubt
	canceled      syscall.Signal // canceled is the signal that asked the wrapper to end, or 0.
	// earlierRestarts is the number of times that a whole script was restarted before Slurm last requeued its job.
	earlierRestarts int

	// These fields describe the last start.
	input      *input
	tree       *proctree.Tree // tree is nil before the first start.
	hostfile   *os.File       // hostfile is the generated host file, or nil.
	trial      *trial         // trial is nil before the first restart, and outside Slurm.
	planNodes  []int          // planNodes lists the nodes of the start.
	terminated []int          // terminated lists the processes that existed at the last SIGTERM.
	trapEnd    time.Time      // trapEnd is KillWait after that signal. It is zero again from the next start on.
	// hasFailedBeforeLoss is true if the command had failed by itself when the wrapper began to end it.
	hasFailedBeforeLoss bool
	// rejoinGroup is nil unless the wrapper has left its process group to a running batch script.
	rejoinGroup func()

	// These fields judge the last start of a whole script.
	launchers *launcherWatch // launchers is nil unless the wrapper traces the start, or did so when that start ended.
	isJudged  bool           // isJudged is true once isAffected has its final value.
	// isAffected is true if a launcher of the script has not succeeded, and a missing node may be the cause.
	isAffected   bool
	hidesFailure bool // hidesFailure is true if such a launcher has failed by itself.
	// missed is true for the nodes that have been out of the view since the script last had all its nodes.
	missed map[int]bool
}

// newWrapper returns a wrapper that has started nothing yet.
func newWrapper(plan jobPlan, open connections, log *journal.Logger) *wrapper {
	ctx, cancel := context.WithCancel(context.Background())
	w := &wrapper{plan: plan, log: log, loop: loop.New(log), cluster: open.cluster, private: open.private, ctx: ctx, cancel: cancel, input: &input{}}
	w.released.add(plan.released)
	w.loop.ReadAllocation = w.readVerdict
	if w.cluster != nil {
		w.cluster.Watch(&plan.config)
	}
	return w
}

// followCluster passes the views and the findings to the loop, and opens the journal.
func (w *wrapper) followCluster() {
	if w.cluster == nil {
		return
	}
	w.loop.Follow(w.ctx, w.cluster)
	go w.findings.Poll(w.ctx, w.cluster, func(update func()) { w.loop.Post(w.ctx, func(*policy.Input) { update() }) })
	w.openJournal()
	w.loop.Journal = w.journal
}

// announce says what a restart would do.
func (w *wrapper) announce(ctx context.Context) { announce(ctx, w.plan, w.doubt.reason(), w.log) }

// supervise runs the event loop with a runner's workload until the job has ended. It fails if a start has failed.
func (w *wrapper) supervise(work loop.Workload, signals <-chan os.Signal) (policy.Exit, error) {
	if w.cluster != nil && w.plan.config.Restarts > 0 {
		w.input = newInput(syscall.Stdin)
	}
	go w.receiveSignals(signals, childSignals())
	debug.FreeOSMemory() // The preparation may have decoded the view of a large cluster.
	w.loop.Work = work
	exit, err := w.loop.Run(w.ctx, w.plan.config)
	w.trial.stopWatching()
	w.requests.Wait()
	return exit, err
}

// hasStarted reports whether the wrapper has run its command.
func (w *wrapper) hasStarted() bool { return w.tree != nil || w.trial != nil }

// close completes the journal, and ends everything that runs in the background.
func (w *wrapper) close() {
	w.input.close()
	w.summarize()
	w.stopWatchingLaunchers()
	w.removeHostfile()
	w.cancel()
}

// isOutOfView reports whether the last view lacks a node that Rollcall knows.
func (w *wrapper) isOutOfView(i int) bool {
	return w.plan.config.Nodes[i].Watched && !w.cluster.Has(w.plan.config.Nodes[i].Name)
}

func (w *wrapper) reap() {
	if w.tree == nil {
		return
	}
	w.tree.Reap()
	if w.tree.Exited {
		w.takeGroupBack()
	}
}

// Observe adds the state of the command to the input of a step.
func (w *wrapper) Observe(in *policy.Input) {
	in.Degraded = w.findings.Degraded
	in.IsInputLost = w.input.isLost.Load()
	in.Released = w.released.list()
	in.Canceled = w.canceled != 0
	if w.tree != nil {
		w.watchScript()
		if w.tree.Exited { // Slurm would end the launchers that the command has left behind.
			w.trial.noteExit()
			w.tree.Untrace()
		}
		in.Process = policy.Process{Exited: w.tree.Exited, Failed: w.tree.Status != 0, Empty: w.tree.Empty}
		in.Process.IsUnaffected = w.plan.Script && !w.isAffected
		in.Process.HidesFailure = w.hidesFailure
	}
	if w.trial.hasFailed() && !in.Canceled {
		in.Process.Exited, in.Process.Failed = true, true
		in.Process.RestartFailure = w.trial.cause()
	}
}

// SignalAll sends the signals to the command's processes.
func (w *wrapper) SignalAll(signals ...syscall.Signal) ([]int, error) {
	switch signals[0] {
	case syscall.SIGTERM:
		return w.terminate(func() ([]int, error) { return w.tree.SignalAllButReaders(nil, signals...) })
	case syscall.SIGKILL:
		defer w.stopWatchingLaunchers()
		w.tree.Reap() // The search after the last SIGCHLD may have failed.
		if w.plan.Script {
			return w.killScript()
		}
	}
	return w.tree.SignalAll(signals...)
}

// terminate asks the command to end. The function send must send SIGTERM, and return the processes that it has found.
func (w *wrapper) terminate(send func() ([]int, error)) ([]int, error) {
	defer w.stopWatchingLaunchers()
	w.hasFailedBeforeLoss = w.tree.Exited && w.tree.Status != 0
	w.trapEnd = time.Now().Add(w.plan.config.KillWait)
	pids, err := send()
	w.terminated = pids
	return pids, err
}

// reportFindings logs the findings that have cleared. If speaks is true, it also logs those that have appeared.
func (w *wrapper) reportFindings(p *policy.Plan, speaks bool) {
	for _, message := range w.findings.Report(p, speaks) {
		w.log.Printf("%s", message)
	}
	w.findings.Want(speaks || w.plan.config.AvoidsDegraded)
}

// Start runs the command on the given nodes.
func (w *wrapper) Start(p *policy.Plan) error {
	if err := w.doubt.check(); err != nil {
		return err
	}
	return w.start(p, func(context.Context, *policy.Plan) (command, env []string, err error) {
		command, env = w.prepareCommand(p, w.handoffFor(p))
		w.beginTrial(p)
		return command, env, nil
	})
}

// start runs the command that prepare returns. A signal that rules the start out cancels the context of prepare.
func (w *wrapper) start(p *policy.Plan, prepare func(context.Context, *policy.Plan) (command, env []string, err error)) error {
	if err := w.plan.checkSize(p); err != nil {
		return err
	}
	w.planNodes = p.Nodes
	w.trapEnd = time.Time{}
	w.hasFailedBeforeLoss = false
	stdin, err := w.input.open()
	if err != nil {
		return err
	}
	ctx, stop := watchSignals(context.Background(), w.plan.signalsAgainstRestart(p))
	command, env, err := prepare(ctx, p)
	received := stop()
	if received != 0 && w.plan.config.IsBatchJob {
		return w.refuseRestart(received)
	}
	if err != nil {
		return err
	}
	return w.startCommand(command, env, stdin)
}

// prepareCommand writes the host file for a start, and returns the command and its environment. The handoff is nil if
// no node is watched.
func (w *wrapper) prepareCommand(p *policy.Plan, h *handoff.Handoff) (command, env []string) {
	w.countStart(p)
	hostfilePath, err := w.writeHostfile(p)
	if err != nil {
		w.log.Printf("warning: ROLLCALL_JOB_HOSTFILE is empty: %v; set TMPDIR to a writable directory", err)
	}
	command = w.plan.commandFor(p, hostfilePath)
	if p.Restarts > 0 && w.plan.line != nil && w.plan.speaksForJob(p) {
		w.log.Printf("starting %s", launch.Quote(command))
	}
	return command, w.environment(p, hostfilePath, h)
}

// startCommand leaves the wrapper's process group to a batch script, because scancel signals either the wrapper's
// process or that group, and the script must get the signal once in both cases.
func (w *wrapper) startCommand(command, env []string, stdin uintptr) (err error) {
	w.takeGroupBack()
	w.tree.Untrace()
	w.launchers, w.missed = nil, nil
	w.isJudged, w.isAffected, w.hidesFailure = false, false, false
	if w.trial != nil && w.trial.launchers != nil {
		w.launchers = w.trial.launchers
		w.tree, err = proctree.StartTraced(command, env, stdin, w.launchers)
	} else {
		w.tree, err = proctree.Start(command, env, stdin)
	}
	if err == nil && w.plan.runsBatchScript() {
		w.rejoinGroup = proctree.LeaveGroup()
	}
	return err
}

// takeGroupBack returns the wrapper to its own process group, in which Slurm's signals reach it.
func (w *wrapper) takeGroupBack() {
	if w.rejoinGroup != nil {
		w.rejoinGroup()
		w.rejoinGroup = nil
	}
}

// writeHostfile replaces the host file, and returns its path. The file stays open, because the keeper of a private
// cluster removes it once it is closed.
func (w *wrapper) writeHostfile(p *policy.Plan) (path string, err error) {
	w.removeHostfile()
	if w.plan.config.HasOwnCluster {
		w.hostfile, _ = w.private.CreateHostfile() // TMPDIR may still work.
	}
	if w.hostfile == nil {
		w.hostfile, err = os.CreateTemp("", "rollcall-hostfile-")
		if err != nil {
			return "", err
		}
	}
	if _, err = w.hostfile.Write(w.plan.hosts.Format(p.Nodes)); err != nil {
		w.removeHostfile()
		return "", err
	}
	return w.hostfile.Name(), nil
}

func (w *wrapper) removeHostfile() {
	if w.hostfile != nil {
		_ = os.Remove(w.hostfile.Name())
		w.hostfile.Close()
		w.hostfile = nil
	}
}
