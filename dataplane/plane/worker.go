package plane

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
)

// stuckAfter is how long a task may run before Worker.Warn reports it.
const stuckAfter = 10 * time.Second

// Worker runs the calls of a data plane that can block, one task after another, in a goroutine of its own.
//
// Nearly every request about interfaces, routes or filters takes one lock of the kernel (RTNL). A driver that waits for
// its firmware can hold that lock for minutes while packets still flow, so the goroutine that drives the node must
// never make such a request.
//
// Each task has a name, and replaces a waiting task of the same name. The queue therefore stays short however long the
// worker is stuck. All methods are safe for concurrent use.
type Worker struct {
	report  *Report
	timeout time.Duration // the value of Options.DeviceTimeout
	wake    chan struct{}
	stopped chan struct{}

	mu        sync.Mutex
	queue     []task
	timers    map[string]*time.Timer
	busySince time.Time // when the current task began; zero if there is none
	closing   bool
}

type task struct {
	name string
	run  func()
}

// NewWorker starts a worker in the network namespace of the calling thread.
func NewWorker(report *Report, timeout time.Duration) (*Worker, error) {
	namespace, err := os.Open(threadNamespace)
	if err != nil {
		return nil, fmt.Errorf("open the network namespace: %w", err)
	}
	defer namespace.Close()
	w := &Worker{report: report, timeout: timeout, wake: make(chan struct{}, 1), stopped: make(chan struct{}), timers: map[string]*time.Timer{}}
	entered := make(chan error)
	go func() {
		err := enterNamespace(namespace)
		if entered <- err; err == nil {
			w.serve()
		}
	}()
	if err := <-entered; err != nil {
		return nil, fmt.Errorf("enter the network namespace: %w", err)
	}
	return w, nil
}

const threadNamespace = "/proc/thread-self/ns/net"

// enterNamespace moves the calling goroutine to a network namespace for the rest of its life. That needs a privilege
// and a thread, but only if the process is not in that namespace anyway.
func enterNamespace(namespace *os.File) error {
	want, err := namespace.Stat()
	if err != nil {
		return err
	}
	if own, err := os.Stat(threadNamespace); err != nil || os.SameFile(own, want) {
		return err
	}
	runtime.LockOSThread()
	return unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
}

func (w *Worker) serve() {
	defer close(w.stopped)
	for {
		switch run, closing := w.next(); {
		case run != nil:
			run()
		case closing:
			return
		default:
			<-w.wake
		}
	}
}

// next removes the first task from the queue. It returns nil if there is none.
func (w *Worker) next() (run func(), closing bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.busySince = time.Time{}
	if len(w.queue) > 0 {
		run, w.busySince = w.queue[0].run, time.Now()
		w.queue = slices.Delete(w.queue, 0, 1)
	}
	return run, w.closing
}

// Start queues a task and returns immediately. It does nothing after Close.
func (w *Worker) Start(name string, run func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closing {
		return
	}
	w.queue = append(slices.DeleteFunc(w.queue, func(t task) bool { return t.name == name }), task{name, run})
	w.signal()
}

func (w *Worker) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// StartAt calls Start at the given time, instead of an earlier StartAt with that name. rules.MaxTime means never.
func (w *Worker) StartAt(at rules.Time, name string, run func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if t := w.timers[name]; t != nil {
		t.Stop()
		delete(w.timers, name)
	}
	if now := Now(); at != rules.MaxTime && !w.closing {
		w.timers[name] = time.AfterFunc(max(at, now).Since(now), func() { w.Start(name, run) })
	}
}

// Run is like Start for a task whose result the caller would like to rely on. It waits until the task has finished, but
// no longer than the timeout, and not at all if another task has been running for that long. It returns nil if the task
// is late. The task's error is also a warning, until a task of the same name succeeds.
func (w *Worker) Run(name string, run func() error) error {
	done := make(chan error, 1)
	w.Start(name, func() {
		err := run()
		w.report.Warn(name, err)
		done <- err
	})
	if w.busyFor() >= w.timeout {
		return nil
	}
	late := time.NewTimer(w.timeout)
	defer late.Stop()
	select {
	case err := <-done:
		return err
	case <-late.C:
		return nil
	}
}

// busyFor returns how long the current task has been running, or 0 if there is none.
func (w *Worker) busyFor() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.busySince.IsZero() {
		return 0
	}
	return time.Since(w.busySince)
}

// Warn sets a warning in the report while the worker is stuck, and clears it otherwise.
func (w *Worker) Warn() {
	var stuck error
	if w.busyFor() >= stuckAfter {
		stuck = fmt.Errorf("the kernel has not answered a request about network settings for more than %v, "+
			"so this node cannot follow changes of its interfaces and routes: check dmesg for a driver that hangs", stuckAfter)
	}
	w.report.Warn("worker", stuck)
}

// Close finishes the queued tasks and stops the worker.
func (w *Worker) Close() {
	w.mu.Lock()
	w.closing = true
	for _, t := range w.timers {
		t.Stop()
	}
	w.signal()
	w.mu.Unlock()
	<-w.stopped
}
