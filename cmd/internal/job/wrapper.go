package job

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	"rollcall/cmd/internal/job/policy"
	"rollcall/cmd/internal/job/proctree"
)

// lastRecordTimeout limits how long a peer tries to write to the ledger before it exits.
const lastRecordTimeout = 5 * time.Second

// wrapper is the event loop around policy.Machine. Everything that can block runs in other goroutines, so that a hung
// daemon or file system never delays a signal.
type wrapper struct {
	*setup
	log     *logger
	began   time.Time
	machine *policy.Machine

	tree     *proctree.Tree // tree is nil before the first start.
	hostfile string         // hostfile is the path of the generated host file, or empty.
	canceled syscall.Signal // canceled is the signal that asked the wrapper to end, or 0.

	signals     <-chan os.Signal
	childExited chan os.Signal
	viewChanged chan struct{}
	reports     chan *policy.Report
	snapshots   chan *policy.Ledger
	warnings    chan error
	attached    chan *cluster
}

func newWrapper(s *setup, log *logger, signals <-chan os.Signal) *wrapper {
	return &wrapper{
		setup: s, log: log, began: time.Now(), machine: policy.New(s.config, 0), signals: signals,
		childExited: make(chan os.Signal, 1), viewChanged: make(chan struct{}, 1), reports: make(chan *policy.Report, 1),
		snapshots: make(chan *policy.Ledger, 1), warnings: make(chan error), attached: make(chan *cluster, 1),
	}
}

func (w *wrapper) run() Result {
	runtime.LockOSThread() // proctree.Start needs this.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer w.removeHostfile()
	signal.Notify(w.childExited, syscall.SIGCHLD)
	if w.cluster != nil {
		go w.cluster.notifyChanges(ctx, w.viewChanged)
	} else if w.awaitsDaemon {
		go awaitDaemon(ctx, w.Socket, w.attached)
	}
	debug.FreeOSMemory() // The preparation may have decoded the view of a large cluster.
	for in := (policy.Input{}); ; {
		w.observe(&in)
		out := w.machine.Step(in)
		if err := w.act(ctx, in.Now, out); err != nil {
			return w.failToStart(err)
		}
		if out.Exit != policy.Continue {
			return w.finish(out.Exit)
		}
		in = w.wait(ctx, out.Wake)
	}
}

// observe adds the time and the state of the view and of the processes to the input.
func (w *wrapper) observe(in *policy.Input) {
	in.Now, in.Canceled = time.Since(w.began), w.canceled != 0
	if w.cluster != nil {
		in.View = w.cluster.observe(in.Now)
	}
	if t := w.tree; t != nil {
		in.Process = policy.Process{Exited: t.Exited, Failed: t.Status != 0, Empty: t.Empty}
	}
}

// wait blocks until the next event or the given time, and returns any result that the event carries.
func (w *wrapper) wait(ctx context.Context, until time.Duration) (in policy.Input) {
	select {
	case <-time.After(until - time.Since(w.began)):
	case <-w.viewChanged:
	case in.Report = <-w.reports:
	case in.Ledger = <-w.snapshots:
	case c := <-w.attached:
		if w.follow(c) {
			w.machine = policy.NewRunning(w.config, time.Since(w.began))
			go c.notifyChanges(ctx, w.viewChanged)
		}
	case err := <-w.warnings:
		w.log.printf("warning: %v", err)
	case s := <-w.signals:
		w.forward(s.(syscall.Signal))
	case <-w.childExited:
		if w.tree != nil {
			w.tree.Reap()
		}
	}
	return in
}

func (w *wrapper) forward(s syscall.Signal) {
	if s == syscall.SIGTERM || s == syscall.SIGINT || s == syscall.SIGHUP || s == syscall.SIGQUIT {
		w.canceled = s
	}
	if w.tree != nil {
		w.tree.Forward(s)
	}
}

// act carries out the machine's output. It fails only if the command cannot be started.
func (w *wrapper) act(ctx context.Context, now time.Duration, out policy.Output) error {
	if out.Terminate {
		w.tree.SignalAll(syscall.SIGTERM, syscall.SIGCONT)
	}
	if out.Kill {
		w.tree.SignalAll(syscall.SIGKILL)
	}
	for _, message := range out.Messages {
		w.log.printf("%s", message)
	}
	if out.Exit != policy.Continue {
		return nil
	}
	if out.Inquire != nil {
		go func() { w.reports <- &policy.Report{AskedAt: now, Findings: w.cluster.inquire(ctx, out.Inquire)} }()
	}
	if out.Sync != nil {
		go w.syncLedger(ctx, now, out.Sync)
	}
	if out.Start != nil {
		return w.start(out.Start)
	}
	return nil
}

// syncLedger repeats a request until it succeeds, and warns about the first failure.
func (w *wrapper) syncLedger(ctx context.Context, now time.Duration, s *policy.Sync) {
	snapshot, err := w.ledger.sync(s)
	if err != nil {
		w.warnings <- fmt.Errorf("use the job directory: %w; trying again", err)
	}
	for err != nil && sleep(ctx, time.Second) {
		snapshot, err = w.ledger.sync(s)
	}
	if err == nil {
		snapshot.ReadAt = now
		w.snapshots <- snapshot
	}
}

func (w *wrapper) start(p *policy.Plan) (err error) {
	if w.outer == nil {
		if err := w.writeHostfile(p); err != nil {
			w.log.printf("warning: ROLLCALL_JOB_HOSTFILE is empty: %v; set TMPDIR to a writable directory", err)
		}
	}
	w.tree, err = proctree.Start(w.Command, w.environment(p, w.hostfile))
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

// failToStart returns the exit code that a shell would use.
func (w *wrapper) failToStart(err error) Result {
	w.log.printf("start the command: %v", err)
	w.recordEnd()
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return Result{Code: codeNotFound}
	}
	return Result{Code: codeNotExecutable}
}

func (w *wrapper) finish(exit policy.Exit) Result {
	switch exit {
	case policy.ExitUnused:
		return Result{}
	case policy.ExitCanceled:
		return Result{Signal: w.canceled}
	case policy.ExitLost:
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
	if w.ledger == nil {
		return
	}
	done := make(chan error, 1)
	go func() { done <- w.ledger.markEnded() }()
	select {
	case err := <-done:
		if err != nil {
			w.log.printf("warning: write to the job directory: %v", err)
		}
	case <-time.After(lastRecordTimeout):
		w.log.printf("warning: write to the job directory %s: no response within %v", w.ledger.dir, lastRecordTimeout)
	}
}
