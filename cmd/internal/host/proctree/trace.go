package proctree

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file reports which programs a tree runs, and how some of them end. Only a process's parent and its tracer learn
// an exit code, and only a tracer sees a program however briefly it runs. ptrace(2) needs no privileges for the
// caller's own descendants. tracer.go handles the stops of the traced processes.

// Interest is an Observer's choice for a program.
type Interest int

const (
	// Follow reports the programs that the process and its descendants run.
	Follow Interest = iota
	// Await reports the end of the process, even if it runs another program first. Its children are not traced.
	Await
	// Ignore stops tracing the process.
	Ignore
	// Hold keeps a program that has not begun from running until Untrace.
	Hold
)

// Sender says where a process has got a signal from that asks it to end or to save its state. SIGKILL does not count,
// because no tracer sees that signal. If there are several senders, the largest value applies.
type Sender int

const (
	// NoSender means that no other process has sent such a signal.
	NoSender Sender = iota
	// InsideNotifier means that the tree has sent only SIGUSR1 or SIGUSR2, which may merely ask for a checkpoint.
	InsideNotifier
	// InsideSender is the caller or one of its descendants.
	InsideSender
	// OutsideSender is any other process, such as the scheduler's daemon.
	OutsideSender
)

// IsInside reports whether only the caller or its descendants have sent signals.
func (s Sender) IsInside() bool { return s == InsideNotifier || s == InsideSender }

// Observer receives the events of a traced tree. Its methods are called one at a time, from a goroutine of the tracer.
type Observer interface {
	// Begin is called for each program that runs when the trace begins, and for each later one. If isNew is true, the
	// program has not executed an instruction yet.
	Begin(p Process, isNew bool) Interest
	// End is called once for each awaited process. If End returns true for a failure, the process's parent does not
	// learn of that failure until Untrace, unless the process was killed.
	End(p Process, status unix.WaitStatus, sender Sender) (mustHold bool)
	// Skip is called before a process executes a privileged program, below which the tracer sees nothing. If Skip
	// returns true, the program does not start until Untrace.
	Skip(path string) (mustHold bool)
	// Alarm is called before a followed process gets SIGALRM.
	Alarm(p Process)
	// Miss is called if the tracer may have missed an event, or has changed the behavior of a program.
	Miss(error)
}

// CheckTracing returns an error if the host is known to forbid tracing.
func CheckTracing() error {
	text, _ := os.ReadFile("/proc/sys/kernel/yama/ptrace_scope") // A kernel without Yama has no such limit.
	if scope := strings.TrimSpace(string(text)); scope == "3" || scope == "2" && os.Geteuid() != 0 {
		return fmt.Errorf("kernel.yama.ptrace_scope is %s", scope)
	}
	return nil
}

// StartTraced is like Start, but traces the command from its first instruction on.
func StartTraced(argv, env []string, stdin uintptr, o Observer) (*Tree, error) {
	t, err := start(argv, env, stdin, true)
	if err != nil {
		return nil, err
	}
	// The command has stopped after execve. Only PTRACE_SEIZE preserves job control, so SIGSTOP keeps the command stopped
	// between the two ways of tracing.
	isStopped := t.awaitStop() && ptrace(unix.PTRACE_DETACH, t.pid, uintptr(unix.SIGSTOP)) == nil && t.awaitStop()
	if !isStopped {
		o.Miss(errors.New("the command was killed while it started"))
		return t, nil
	}
	t.trace(o, func(r *tracer) { r.attach(t.pid, true) })
	_ = unix.Kill(t.pid, unix.SIGCONT) // The command may have been killed.
	return t, nil
}

// awaitStop waits until the command has stopped or exited, and reports whether it has stopped.
func (t *Tree) awaitStop() bool {
	var status unix.WaitStatus
	_, err := unix.Wait4(t.pid, &status, unix.WUNTRACED, nil)
	for errors.Is(err, unix.EINTR) {
		_, err = unix.Wait4(t.pid, &status, unix.WUNTRACED, nil)
	}
	if err == nil && !status.Stopped() {
		t.noteExit(exit{t.pid, status})
	}
	return err == nil && status.Stopped()
}

// Trace begins to trace a running tree. It interrupts no system call, except for an awaited process's wait for a signal.
// It does nothing if the tree is traced already.
func (t *Tree) Trace(o Observer) {
	if t.tracer != nil {
		return
	}
	t.trace(o, func(r *tracer) {
		// A process that is orphaned during the first pass becomes a child of the caller.
		for range 2 {
			for _, pid := range t.roots(childLister()) {
				r.attach(pid, false)
			}
		}
	})
}

// trace starts the tracer's goroutine, and waits until attach has run in it.
func (t *Tree) trace(o Observer, attach func(*tracer)) {
	r := &tracer{observer: o, root: t.pid, tasks: map[int]*task{}, quit: make(chan struct{})}
	children, attached := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(children, syscall.SIGCHLD)
	go onDisposableThread(func() {
		defer signal.Stop(children)
		r.thread = unix.Gettid()
		if err := Checked(func() { attach(r) }); err != nil {
			o.Miss(err)
		}
		close(attached)
		r.run(children)
	})
	<-attached
	t.tracer = r
}

// onDisposableThread calls f on a thread that ends with the calling goroutine. Go never ends the main thread, so the
// function occupies that one until another goroutine has a thread.
func onDisposableThread(f func()) {
	runtime.LockOSThread()
	if unix.Gettid() != os.Getpid() {
		f()
		return
	}
	defer runtime.UnlockOSThread()
	isLocked := make(chan struct{})
	go onDisposableThread(func() {
		close(isLocked)
		f()
	})
	<-isLocked
}

// Untrace lets all processes continue without a tracer. The kernel does that without
// interrupting them when the tracer's thread ends. Untrace accepts a nil receiver.
func (t *Tree) Untrace() {
	if t == nil || t.tracer == nil {
		return
	}
	close(t.tracer.quit)
	// Until the thread has ended, Reap would get the stops of the traced processes.
	for unix.Tgkill(os.Getpid(), t.tracer.thread, 0) == nil {
		time.Sleep(100 * time.Microsecond)
	}
	t.noteExits(t.tracer.collect())
	t.tracer = nil
	_ = unix.Kill(os.Getpid(), unix.SIGCHLD) // The tracer may have left an exit to Reap.
}
