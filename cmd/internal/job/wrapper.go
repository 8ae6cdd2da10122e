package job

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/ledger"
	"rollcall/cmd/internal/job/loop"
	"rollcall/cmd/internal/job/policy"
)

// lastRecordTimeout limits how long a peer tries to write to the ledger before it exits.
const lastRecordTimeout = 5 * time.Second

// wrapper is the workload of a launcher, a peer or a rank's wrapper: one command and its descendants.
type wrapper struct {
	*setup
	input    *input
	guards   *slurmGuards   // guards is nil unless the wrapper starts guards through Slurm.
	tree     *proctree.Tree // tree is nil before the first start.
	hostfile *os.File       // hostfile is the generated host file, or nil.
	canceled syscall.Signal // canceled is the signal that asked the wrapper to end, or 0.
	findings cluster.FindingsWatch
	trial    *trial // trial is nil before the first restart, and outside Slurm.

	terminated []int     // terminated lists the processes that existed at the last SIGTERM.
	trapEnd    time.Time // trapEnd is KillWait after that signal. It is zero again from the next start on.
	planNodes  []int     // planNodes lists the nodes of the last start.
	// launchers is nil unless the wrapper traces the last start, or did so when that start ended.
	launchers *launcherWatch
	// isJudged is true once isAffected has its final value for the last start.
	isJudged bool
	// isAffected is true if a launcher of a whole script has not succeeded, and a missing node may be the cause.
	isAffected   bool
	hidesFailure bool // hidesFailure is true if such a launcher has failed by itself.
	// missed is true for the nodes that have been out of the view since the script last had all its nodes.
	missed map[int]bool
	ending *ending // ending is nil unless that signal has spared the launchers.
	// hasGuardService is true while the loop of a launcher serves its guards.
	hasGuardService bool
	// rejoinGroup is nil unless the wrapper has left its process group to a running batch script.
	rejoinGroup func()

	ctx      context.Context // ctx is done when the wrapper has finished.
	loop     *loop.Loop
	probedAt time.Time      // probedAt is the last time at which the wrapper made Slurm contact the job's nodes.
	requests sync.WaitGroup // requests waits for the requests to Slurm that run in the background.
}

// wrap runs the command until the job has ended. The context limits only the preparation.
func (s *setup) wrap(preparation context.Context, signals <-chan os.Signal) (Result, error) {
	runtime.LockOSThread() // proctree.Start needs this.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s.chooseWaits(preparation)
	l := loop.New(s.log)
	w := &wrapper{setup: s, input: &input{}, ctx: ctx, loop: l}
	defer w.removeHostfile()
	defer w.stopWatchingLaunchers()
	if err := w.connect(ctx, l); err != nil {
		return Result{}, err
	}
	s.openJournal()
	defer s.summarize()
	l.Journal, w.hasGuardService = s.journal, s.server != nil
	if s.config.Role == policy.Rank && s.config.Self >= s.config.MaxNodes && s.hasDefaultDir {
		return Result{}, nil // No restart needs this spare.
	}
	if first := s.config.FirstPlan(); !w.takesFirstStep(&first) {
		w.announce(preparation)
	}
	if s.cluster != nil && s.config.Restarts > 0 {
		w.input = newInput(syscall.Stdin)
		defer w.input.close()
	}
	go w.receiveSignals(ctx, l, signals, childSignals())
	debug.FreeOSMemory() // The preparation may have decoded the view of a large cluster.
	exit, err := l.Run(ctx, s.config)
	w.hasGuardService = false
	w.trial.stopWatching()
	if w.requests.Wait(); s.server != nil {
		s.server.End()
		w.guards.awaitExit()
	}
	if err != nil && w.Script && w.tree == nil && w.trial == nil && !preventsRestart(err) {
		return Result{}, err
	} else if err != nil {
		return w.failToStart(err), nil
	}
	return w.finish(exit), nil
}

// connect gives the loop the cluster, the ledger and the scheduler.
func (w *wrapper) connect(ctx context.Context, l *loop.Loop) (err error) {
	l.Work, l.ReadAllocation = w, w.readVerdict
	switch c := &w.config; {
	case c.Role == policy.Peer:
		if err = w.joinPeers(); w.directory != nil {
			l.Ledger = w.directory
		}
	case c.Role == policy.Launcher && w.cluster != nil:
		host, _, _ := net.SplitHostPort(w.cluster.Address(ctx, w.cluster.Self)) // cluster.Open has checked the address.
		w.server, err = ledger.Serve(ctx, ledger.Launcher{Config: w.config, SlurmNames: w.slurmNames, Host: host, View: w.cluster.OwnView()})
		if l.Ledger = w.server; err == nil && w.guardStep > omittedStep {
			w.guards, w.sessions = &slurmGuards{setup: w.setup, ctx: ctx}, w.watchSessions(ctx)
			go w.watchReleases(ctx)
		}
	}
	if err == nil && w.cluster != nil {
		l.Follow(ctx, w.cluster)
		go w.findings.Poll(ctx, w.cluster, func(update func()) { l.Post(ctx, func(*policy.Input) { update() }) })
	}
	return err
}

// joinPeers joins the job's directory. A plain job needs no directory, so the job runs without restarts if the default
// one is not usable.
func (s *setup) joinPeers() error {
	c := &s.config
	d, err := ledger.JoinDirectory(s.Dir, s.description(), c.Self, c.Candidates)
	if err == nil && s.cluster == nil {
		err = d.MarkUnfenced()
	}
	if err == nil {
		s.directory = d
	}
	if err == nil || !s.hasDefaultDir {
		return err
	}
	s.log.Printf("warning: the job runs, but will not restart: %v; set --job-dir to a new directory on a shared file system", err)
	s.Restarts, c.Restarts, c.Role, c.Scheduled = 0, 0, policy.Rank, false
	if s.cluster != nil {
		s.cluster.Watch(c)
	}
	return nil
}

func childSignals() <-chan os.Signal {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGCHLD)
	return c
}

func (w *wrapper) receiveSignals(ctx context.Context, l *loop.Loop, signals, children <-chan os.Signal) {
	for {
		select {
		case s := <-signals:
			l.Post(ctx, func(*policy.Input) { w.forward(s.(syscall.Signal)) })
		case <-children:
			l.Post(ctx, func(*policy.Input) { w.reap() })
		case <-ctx.Done():
			return
		}
	}
}

func (w *wrapper) forward(s syscall.Signal) {
	// A job that was really canceled is never requeued.
	if s == syscall.SIGTERM && w.Script && !w.trapEnd.IsZero() {
		w.doubt.Store(new("the wrapper got SIGTERM while it was ending the script"))
		return
	}
	if slices.Contains(cancelingSignals, s) && !proctree.WasIgnored(s) {
		w.canceled = s
	}
	if slices.Contains(warningSignals, s) {
		w.noteWarning(s)
	}
	if w.tree != nil {
		w.tree.Forward(s)
	}
	if w.canceled != 0 { // A shell runs its trap only after a held launcher has ended.
		w.stopWatchingLaunchers()
	}
}

// noteWarning records a warning signal. Slurm sends that signal only once, so a batch script that misses it between two
// runs is requeued.
func (w *wrapper) noteWarning(s syscall.Signal) {
	if w.trial != nil {
		w.trial.isWarned = true
	}
	w.launchers.noteWarning()
	if w.Script && w.config.IsBatchJob && w.tree != nil && w.tree.Exited && !proctree.WasIgnored(s) {
		w.doubt.Store(new("the wrapper got a warning signal before the script had restarted"))
	}
}

func (w *wrapper) reap() {
	if w.tree == nil {
		return
	}
	if w.tree.Reap(); w.tree.Exited {
		w.takeGroupBack()
	}
}

func (w *wrapper) Observe(in *policy.Input) {
	in.Degraded, in.IsInputLost, in.Released = w.findings.Degraded, w.input.isLost.Load(), w.released.list()
	if in.Canceled = w.canceled != 0; w.tree != nil {
		w.watchScript()
		if w.tree.Exited { // Slurm would end the launchers that the command has left behind.
			w.trial.noteExit()
			w.tree.Untrace()
		}
		in.Process = policy.Process{Exited: w.tree.Exited, Failed: w.tree.Status != 0, Empty: w.tree.Empty, IsUnaffected: w.Script && !w.isAffected}
		in.Process.HidesFailure = w.hidesFailure
	}
	if w.trial.hasFailed() && !in.Canceled {
		in.Process.Exited, in.Process.Failed = true, true
		in.Process.RestartFailure = w.trial.cause()
	}
}

func (w *wrapper) SignalAll(signals ...syscall.Signal) (pids []int, err error) {
	if signals[0] == syscall.SIGTERM || signals[0] == syscall.SIGKILL {
		defer w.stopWatchingLaunchers()
	}
	switch signals[0] {
	case syscall.SIGTERM:
		w.hasFailedBeforeLoss = w.tree.Exited && w.tree.Status != 0
		w.terminated, err = w.terminate(signals...)
		return w.terminated, err
	case syscall.SIGKILL:
		if w.tree.Reap(); w.Script { // The search after the last SIGCHLD may have failed.
			return w.killScript()
		}
	}
	return w.tree.SignalAll(signals...)
}

// React logs the findings that have appeared or cleared, and prepares Slurm for a loss.
func (w *wrapper) React(out *policy.Output) {
	w.probeMissingNodes(out)
	w.endLaunchers(out)
	w.isSpeaker = w.speaksForJob(&out.Plan)
	speaks := w.reportsFindings(&out.Plan)
	for _, message := range w.findings.Report(&out.Plan, speaks) {
		w.log.Printf("%s", message)
	}
	w.findings.Want(speaks || w.config.AvoidsDegraded)
}

func (w *wrapper) Start(p *policy.Plan) error {
	if doubt := w.doubt.Load(); doubt != nil { // It may have arisen after the machine had asked for obstacles.
		return fmt.Errorf("%w: %s", errInDoubt, *doubt)
	}
	if w.guards.mayHaveBeenKilled(p) {
		return fmt.Errorf("%w: some of its nodes have no guard", errInDoubt)
	}
	if err := w.checkSize(p); err != nil {
		return err
	}
	w.trapEnd, w.planNodes = time.Time{}, p.Nodes
	w.ending, w.hasFailedBeforeLoss = nil, false
	stdin, err := w.input.open()
	if err != nil {
		return err
	}
	ctx, stop := watchSignals(context.Background(), w.signalsAgainstRestart(p))
	command, env, err := w.prepareCommand(ctx, p)
	if s := stop(); s != 0 && w.config.IsBatchJob {
		return w.refuseRestart(s)
	} else if err != nil {
		return err
	}
	if err = w.startCommand(command, env, stdin); err == nil && w.takesFirstStep(p) {
		w.coverRunningStep(p)
	}
	return err
}

// prepareCommand prepares Slurm and the guards for a plan, and returns the command and its environment.
func (w *wrapper) prepareCommand(ctx context.Context, p *policy.Plan) (command, env []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, policy.SchedulerTimeout)
	defer cancel()
	if err := w.prepareAllocation(ctx, p); err != nil {
		return nil, nil, err
	}
	if err := w.awaitController(ctx, p); err != nil {
		return nil, nil, err
	}
	w.countStart(p)
	command, hostfilePath := w.Command, ""
	if w.outer == nil {
		if hostfilePath, err = w.writeHostfile(p); err != nil {
			w.log.Printf("warning: ROLLCALL_JOB_HOSTFILE is empty: %v; set TMPDIR to a writable directory", err)
		}
		command = w.commandFor(p, hostfilePath)
	}
	if p.Restarts > 0 && w.line != nil && w.speaksForJob(p) {
		w.log.Printf("starting %s", launch.Quote(command))
	}
	env = w.beginTrial(p, w.environment(p, hostfilePath))
	if !w.takesFirstStep(p) {
		w.guards.cover(p, false)
		w.coverThroughLauncher(p, env)
		env = w.withholdSecret(p, env)
	}
	return command, env, nil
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
	if err == nil && w.runsBatchScript() {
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
	if w.config.HasOwnCluster {
		w.hostfile, _ = w.private.CreateHostfile() // TMPDIR may still work.
	}
	if w.hostfile == nil {
		if w.hostfile, err = os.CreateTemp("", "rollcall-hostfile-"); err != nil {
			return "", err
		}
	}
	if _, err = w.hostfile.Write(w.hosts.Format(p.Nodes)); err != nil {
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

// preventsRestart reports whether the error of a start means that the job must end as after a loss.
func preventsRestart(err error) bool {
	causes := []error{errInputLost, errLossUnhandled, errCannotShrink, errInDoubt, errOtherSize}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

func (w *wrapper) failToStart(err error) Result {
	if preventsRestart(err) {
		w.log.Printf("the job is not restarted, because %v", err)
		return w.finish(policy.ExitLost)
	}
	w.recordEnd()
	result := w.reportFailedStart(err)
	if w.trial != nil && w.requeue() {
		return Result{Code: CodeLost}
	}
	return result
}

// reportFailedStart logs the error, and returns the exit code that a shell would use.
func (s *setup) reportFailedStart(err error) Result {
	s.log.Printf("start the command: %v", err)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return Result{Code: codeNotFound}
	}
	return Result{Code: codeNotExecutable}
}

func (w *wrapper) finish(exit policy.Exit) Result {
	switch {
	case exit == policy.ExitUnused:
		return Result{}
	case w.guard.HasEndedRank():
		w.log.Printf("this node's guard has ended the rank, because the job has lost a node or its launcher")
		return Result{Code: CodeLost}
	case exit == policy.ExitCanceled, exit == policy.ExitLost && w.canceled != 0 && w.hasAnsweredWarning():
		return Result{Signal: w.canceled}
	case exit == policy.ExitLost && (w.requeue() || !w.isReplaced()):
		return Result{Code: CodeLost}
	case exit == policy.ExitLost, exit == policy.ExitReplaced:
		return w.finishReplaced()
	}
	// A host that shuts down cancels its peer, and the other peers must be able to continue without it.
	if w.canceled == 0 {
		w.recordEnd()
		if w.endFailedRestart() {
			return Result{Code: CodeLost}
		}
	}
	return resultOf(w.tree)
}

// hasAnsweredWarning reports whether a batch script has got a warning signal, and may have submitted its successor.
func (w *wrapper) hasAnsweredWarning() bool {
	ctx, cancel := slurmContext(policy.SchedulerTimeout)
	defer cancel()
	isWarned := w.canceled != 0 || w.trial != nil && w.trial.isWarned
	return isWarned && w.config.IsBatchJob && (w.slurm.MayHaveSuccessor(ctx) || ctx.Err() != nil)
}

// resultOf returns the result of a command that has exited.
func resultOf(tree *proctree.Tree) Result {
	if tree.Status.Signaled() {
		return Result{Signal: tree.Status.Signal()}
	}
	return Result{Code: tree.Status.ExitStatus()}
}

// finishReplaced ends a peer without which the job continues. srun can end all tasks if one of them fails or ends
// early, so a task stays until the job has ended, and then succeeds.
func (w *wrapper) finishReplaced() Result {
	if w.isSlurmTask() {
		ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
		defer cancel()
		w.directory.AwaitEnd(ctx, &w.config)
	}
	if w.isTaskItself() {
		return Result{}
	}
	return Result{Code: CodeLost}
}

// isReplaced reports whether the other peers have restarted the job without this node.
func (s *setup) isReplaced() bool {
	if s.directory == nil || !s.isSlurmTask() {
		return false
	}
	l, err := s.directory.Read()
	return err == nil && l.Plan != nil && l.Plan.Refusal == "" && slices.Contains(l.Plan.Lost, s.config.Self)
}

// recordEnd notifies the other peers that the command has finished on this node.
func (w *wrapper) recordEnd() {
	if w.directory == nil {
		return
	}
	done := make(chan error, 1)
	go func() { done <- w.directory.MarkEnded() }()
	select {
	case err := <-done:
		if err != nil {
			w.log.Printf("warning: write to the job directory: %v", err)
		}
	case <-time.After(lastRecordTimeout):
		w.log.Printf("warning: write to the job directory %s: no response within %v", w.directory.Path, lastRecordTimeout)
	}
}
