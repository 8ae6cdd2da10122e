package vmd

import (
	"context"
	"sync/atomic"
	"time"

	"rollcall/view/publish"
)

// The reconciler's loop never waits for a VM, because the VM's storage or its QEMU process may hang for any length of
// time. Each VM's share of a pass, a step, runs in a goroutine of its own instead. A VM has at most one step at a time,
// and that step has exclusive use of the VM's state. A step must not use reconciler.vms or any other VM.

const (
	// stepWait is how long the loop waits for the steps that it has just begun, so that one report covers them all.
	stepWait = 100 * time.Millisecond
	// stepLimit is how long a step may delay the stop of its VM. The step's context is canceled after that.
	stepLimit = 3 * time.Second
)

// task is a function that runs next to the reconciler's loop.
type task struct {
	began time.Time
	done  chan struct{}
	late  atomic.Bool // late is set once the loop has stopped waiting. The task then signals reconciler.finished.
}

// isRunning reports whether t has begun and not finished. It returns false for a nil task.
func (t *task) isRunning() bool {
	if t == nil {
		return false
	}
	select {
	case <-t.done:
		return false
	default:
		return true
	}
}

// beginTask runs f in a new goroutine.
func (rec *reconciler) beginTask(f func()) *task {
	t := &task{began: time.Now(), done: make(chan struct{})}
	go func() {
		f()
		if close(t.done); t.late.Load() {
			notify(rec.finished)
		}
	}()
	return t
}

// awaitTasks waits until all tasks have finished, but for no longer than timeout in all.
func awaitTasks(tasks []*task, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, t := range tasks {
		select {
		case <-t.done:
		case <-ctx.Done():
			t.late.Store(true)
		}
	}
}

// notify signals a channel with a capacity of 1, unless a signal is already pending.
func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// stepper is the loop's record of one VM. It is the only part of a vm that the loop may use while a step runs.
type stepper struct {
	id uint64
	// ctx is the context of the VM's steps. It outlives each step, because a step may start a live migration.
	ctx    context.Context
	cancel context.CancelFunc

	due         bool // due is set if no step has begun since the latest pass did.
	reconnected bool // reconnected is set if rollcalld may have been restarted since the latest step began.
	mayStart    bool // mayStart is set if the VM was assigned to this host when the latest step began.
	// needsStorage is set if, in addition, the VM could not start without the shared storage.
	needsStorage bool

	task    *task       // task is the latest step, or nil if the loop has taken its result.
	pending *stepResult // pending belongs to task until that has finished.
	result  stepResult  // result is the result of the latest finished step.
}

// stepResult is what a step leaves for the loop.
type stepResult struct {
	report *publish.MachineReport // report is nil if the host has retired the VM.
	disk   *publish.MachineDisk   // disk is the report on the VM's disk, or nil.
	// description is the report on the VM's stored description, or nil.
	description *publish.VirtualDescription
	removed     bool      // removed is set if nothing of the VM is left on this host.
	next        time.Time // next is when the VM needs another step, or zero if it needs none.
}

// beginStep runs step for a VM that has no running step.
func (rec *reconciler) beginStep(ctx context.Context, m *vm, step func(context.Context) stepResult) *task {
	s := &m.steps
	if s.ctx == nil || s.ctx.Err() != nil {
		s.ctx, s.cancel = context.WithCancel(ctx)
	}
	ctx, result := s.ctx, new(stepResult)
	s.pending, s.task = result, rec.beginTask(func() { *result = step(ctx) })
	return s.task
}

// awaitSteps waits until no VM has a running step, but for no longer than timeout.
func (rec *reconciler) awaitSteps(timeout time.Duration) {
	var running []*task
	for _, m := range rec.vms {
		if m.steps.isBusy() {
			running = append(running, m.steps.task)
		}
	}
	awaitTasks(running, timeout)
}

// isBusy reports whether a step is running. If a step has finished, isBusy takes its result.
func (s *stepper) isBusy() bool {
	if s.task.isRunning() {
		return true
	}
	if s.task != nil {
		s.task, s.result = nil, *s.pending
	}
	return false
}

// interruptIfOverdue cancels the running step if it has exceeded stepLimit. It returns the time until it should be
// called again.
func (s *stepper) interruptIfOverdue() time.Duration {
	if left := stepLimit - time.Since(s.task.began); left > 0 {
		return left
	}
	s.cancel()
	return retryMax // The end of the step wakes the loop.
}
