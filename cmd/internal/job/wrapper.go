package job

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	"rollcall/cmd/internal/job/launch"
	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/proctree"
	"rollcall/cmd/internal/job/slurm"
)

// lastRecordTimeout limits how long a peer tries to write to the ledger before it exits.
const lastRecordTimeout = 5 * time.Second

// wrapper is the workload of a launcher, a peer or a rank's wrapper: one command and its descendants.
type wrapper struct {
	*setup
	input    *input
	guards   *slurmGuards   // guards is nil unless the wrapper starts guards through Slurm.
	tree     *proctree.Tree // tree is nil before the first start.
	hostfile string         // hostfile is the path of the generated host file, or empty.
	canceled syscall.Signal // canceled is the signal that asked the wrapper to end, or 0.
	findings findingsWatch
}

// wrap runs the command until the job has ended. The context limits only the preparation.
func (s *setup) wrap(preparation context.Context, signals <-chan os.Signal) (Result, error) {
	runtime.LockOSThread() // proctree.Start needs this.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	w, l := &wrapper{setup: s, input: &input{}}, newLoop(s.log)
	defer w.removeHostfile()
	if err := w.connect(ctx, l); err != nil {
		return Result{}, err
	}
	if s.config.Role == policy.Rank && s.config.Self >= s.config.MaxNodes && s.hasDefaultDir {
		return Result{}, nil // No restart needs this spare.
	}
	w.announce(preparation)
	if s.cluster != nil && s.config.Restarts > 0 {
		w.input = newInput(syscall.Stdin)
		defer w.input.close()
	}
	go w.receiveSignals(ctx, l, signals, childSignals())
	debug.FreeOSMemory() // The preparation may have decoded the view of a large cluster.
	exit, err := l.run(ctx, s.config)
	if s.server != nil {
		s.server.end()
		w.guards.awaitExit()
	}
	if err != nil {
		return w.failToStart(err), nil
	}
	return w.finish(exit), nil
}

// connect gives the loop the cluster, the ledger and the scheduler.
func (w *wrapper) connect(ctx context.Context, l *loop) (err error) {
	l.work, l.readAllocation = w, w.readAllocation
	switch c := &w.config; {
	case c.Role == policy.Peer:
		if err = w.joinPeers(); w.directory != nil {
			l.ledger = w.directory
		}
	case c.Role == policy.Launcher && w.cluster != nil:
		w.server, err = serveGuards(ctx, w.setup, w.cluster.ownView())
		if l.ledger = w.server; c.Scheduled && len(c.Nodes) > 1 {
			w.guards, w.guardsHoldCPUs = &slurmGuards{setup: w.setup, ctx: ctx}, !slurm.SharesEverything(ctx)
		}
	}
	if err == nil && w.cluster != nil {
		l.watch(ctx, w.cluster)
		go w.findings.poll(ctx, l)
	}
	return err
}

// joinPeers joins the job's directory. A plain job needs no directory, so the job runs without restarts if the default
// one is not usable.
func (s *setup) joinPeers() error {
	c := &s.config
	d, err := joinDirectory(s.Dir, s.description(), c.Self, c.Candidates)
	if err == nil && s.cluster == nil {
		err = d.markUnfenced()
	}
	if err == nil {
		s.directory = d
	}
	if err == nil || !s.hasDefaultDir {
		return err
	}
	s.log.printf("warning: the job runs, but will not restart: %v; set --job-dir to a new directory on a shared file system", err)
	s.Restarts, c.Restarts, c.Role, c.Scheduled = 0, 0, policy.Rank, false
	if s.cluster != nil {
		s.cluster.watch(c)
	}
	return nil
}

func childSignals() <-chan os.Signal {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGCHLD)
	return c
}

func (w *wrapper) receiveSignals(ctx context.Context, l *loop, signals, children <-chan os.Signal) {
	for {
		select {
		case s := <-signals:
			l.post(ctx, func(*policy.Input) { w.forward(s.(syscall.Signal)) })
		case <-children:
			l.post(ctx, func(*policy.Input) { w.reap() })
		case <-ctx.Done():
			return
		}
	}
}

func (w *wrapper) forward(s syscall.Signal) {
	if (s == syscall.SIGTERM || s == syscall.SIGINT || s == syscall.SIGHUP || s == syscall.SIGQUIT) && !proctree.WasIgnored(s) {
		w.canceled = s
	}
	if w.tree != nil {
		w.tree.Forward(s)
	}
}

func (w *wrapper) reap() {
	if w.tree != nil {
		w.tree.Reap()
	}
}

func (w *wrapper) observe(in *policy.Input) {
	in.Degraded, in.IsInputLost = w.findings.degraded, w.input.isLost.Load()
	if in.Canceled = w.canceled != 0; w.tree != nil {
		in.Process = policy.Process{Exited: w.tree.Exited, Failed: w.tree.Status != 0, Empty: w.tree.Empty}
	}
}

func (w *wrapper) signalAll(signals ...syscall.Signal) []int { return w.tree.SignalAll(signals...) }

// react logs the findings that have appeared or cleared.
func (w *wrapper) react(out *policy.Output) {
	speaks := w.reportsFindings(&out.Plan)
	for _, message := range w.findings.report(&out.Plan, speaks) {
		w.log.printf("%s", message)
	}
	w.findings.isWanted.Store(speaks || w.config.AvoidsDegraded || len(w.findings.reported) > 0)
}

func (w *wrapper) start(p *policy.Plan) error {
	stdin, err := w.input.open()
	if err != nil {
		return err
	}
	command := w.Command
	if w.outer == nil {
		if err := w.writeHostfile(p); err != nil {
			w.log.printf("warning: ROLLCALL_JOB_HOSTFILE is empty: %v; set TMPDIR to a writable directory", err)
		}
		command = w.commandFor(p, w.hostfile)
	}
	if p.Restarts > 0 && w.line != nil && w.speaksForJob(p) {
		w.log.printf("starting %s", launch.Quote(command))
	}
	w.guards.cover(p)
	w.tree, err = proctree.Start(command, w.environment(p, w.hostfile), stdin)
	return err
}

func (w *wrapper) writeHostfile(p *policy.Plan) error {
	w.removeHostfile()
	f, err := os.CreateTemp("", "rollcall-hostfile-")
	if err != nil {
		return err
	}
	w.hostfile = f.Name()
	_, err = f.Write(w.hosts.Format(p.Nodes))
	if err = errors.Join(err, f.Close()); err != nil {
		w.removeHostfile()
	}
	return err
}

func (w *wrapper) removeHostfile() {
	if w.hostfile != "" {
		_ = os.Remove(w.hostfile)
		w.hostfile = ""
	}
}

func (w *wrapper) failToStart(err error) Result {
	if errors.Is(err, errInputLost) {
		w.log.printf("the job is not restarted, because %v", err)
		return w.finish(policy.ExitLost)
	}
	w.recordEnd()
	return w.reportFailedStart(err)
}

// reportFailedStart logs the error, and returns the exit code that a shell would use.
func (s *setup) reportFailedStart(err error) Result {
	s.log.printf("start the command: %v", err)
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return Result{Code: codeNotFound}
	}
	return Result{Code: codeNotExecutable}
}

func (w *wrapper) finish(exit policy.Exit) Result {
	switch {
	case exit == policy.ExitUnused, exit == policy.ExitReplaced && w.isTaskItself(): // srun fails if any task does.
		return Result{}
	case w.wasEndedByGuard():
		w.log.printf("this node's guard has ended the rank, because the job has lost a node or its launcher")
		return Result{Code: CodeLost}
	case exit == policy.ExitCanceled:
		return Result{Signal: w.canceled}
	case exit == policy.ExitReplaced:
		return Result{Code: CodeLost}
	case exit == policy.ExitLost:
		w.requeue()
		return Result{Code: CodeLost}
	}
	// A host that shuts down cancels its peer, and the other peers must be able to continue without it.
	if w.canceled == 0 {
		w.recordEnd()
	}
	if w.tree.Status.Signaled() {
		return Result{Signal: w.tree.Status.Signal()}
	}
	return Result{Code: w.tree.Status.ExitStatus()}
}

// recordEnd notifies the other peers that the command has finished on this node.
func (w *wrapper) recordEnd() {
	if w.directory == nil {
		return
	}
	done := make(chan error, 1)
	go func() { done <- w.directory.markEnded() }()
	select {
	case err := <-done:
		if err != nil {
			w.log.printf("warning: write to the job directory: %v", err)
		}
	case <-time.After(lastRecordTimeout):
		w.log.printf("warning: write to the job directory %s: no response within %v", w.directory.dir, lastRecordTimeout)
	}
}
