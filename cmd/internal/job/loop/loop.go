// Package loop is the event loop of every wrapper and guard. It steps a policy.Machine with the view, and carries the
// results out on a Workload and a Ledger.
package loop

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/cluster"
	"rollcall/cmd/internal/job/journal"
	"rollcall/cmd/internal/job/policy"
)

// Workload is the set of processes that a loop controls: a wrapper's command, or the ranks of a guard.
type Workload interface {
	// Start turns to the processes of a plan.
	Start(*policy.Plan) error
	// SignalAll sends the signals to all processes, and returns their IDs. After an error, it may have missed some.
	SignalAll(...syscall.Signal) ([]int, error)
	// Observe adds the state of the processes to the input of a step.
	Observe(*policy.Input)
	// React sees the output of each step, after the loop has carried it out.
	React(*policy.Output)
}

// Ledger is the place where the wrappers of a job record what they must agree on.
type Ledger interface {
	// Sync carries out a request, and returns a snapshot whose ReadAt is not set.
	Sync(context.Context, *policy.Sync) (*policy.Ledger, error)
}

// Event changes the input of the next step, or the state of the workload. It runs in the loop's goroutine.
type Event func(*policy.Input)

// Loop is the Event loop around policy.Machine. Everything that can block runs in other goroutines, so that a hung
// daemon, network or file system never delays a signal.
type Loop struct {
	// The caller sets the exported fields before it calls Run.
	Work    Workload
	Ledger  Ledger           // Ledger is nil if the wrapper watches nothing, or has the role Rank.
	Journal *journal.Journal // Journal is nil if no node is watched.
	// ReadAllocation is nil unless a scheduler owns the nodes.
	ReadAllocation func(context.Context) policy.Allocation

	log     *journal.Logger
	began   time.Time
	events  chan Event
	cluster *cluster.Cluster // cluster is nil while no node is watched.

	hasWarned   bool // hasWarned is true once the loop has logged that signals may have missed a process.
	isResumeDue bool // isResumeDue is true if the last signal was SIGCONT, and may have missed a process.
	// nextPause is the time before which a complete pause is not repeated, or 0. The machine repeats its request in each
	// step. On a busy host, the loop would otherwise only search, and would read every permit after its end.
	nextPause time.Duration
}

// New returns a loop whose clock starts now.
func New(log *journal.Logger) *Loop {
	return &Loop{log: log, began: time.Now(), events: make(chan Event)}
}

// Now returns the time on the machine's clock.
func (l *Loop) Now() time.Duration { return time.Since(l.began) }

// Post passes an event to the loop, unless ctx is done first.
func (l *Loop) Post(ctx context.Context, e Event) {
	select {
	case l.events <- e:
	case <-ctx.Done():
	}
}

// Follow makes the loop follow the views of a cluster.
func (l *Loop) Follow(ctx context.Context, c *cluster.Cluster) {
	l.cluster = c
	go c.NotifyChanges(ctx, func() { l.Post(ctx, func(*policy.Input) {}) })
}

// Run steps the machine until it exits. It fails only if the command cannot be started, or if ctx is done.
func (l *Loop) Run(ctx context.Context, config policy.Config) (policy.Exit, error) {
	machine := policy.New(config, l.Now())
	for in := (policy.Input{}); ; {
		l.Work.Observe(&in)
		in.Now = l.Now()
		if l.cluster != nil {
			in.View = l.cluster.Observe(in.Now)
		}
		out := machine.Step(in)
		l.Journal.Record(out.Events)
		l.signal(&out)
		if out.Exit != policy.Continue {
			return out.Exit, nil
		}
		l.request(ctx, in.Now, &out)
		if out.Start != nil {
			if err := l.Work.Start(out.Start); err != nil {
				return policy.Continue, err
			}
			l.Journal.NoteStart(out.Start)
		}
		l.Work.React(&out)
		var err error
		in, err = l.await(ctx, out.Wake)
		if err != nil {
			return policy.Continue, err
		}
	}
}

// await returns the input of the next step after an event, or at the given time.
func (l *Loop) await(ctx context.Context, wake time.Duration) (in policy.Input, err error) {
	select {
	case <-time.After(wake - l.Now()):
	case e := <-l.events:
		e(&in)
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	return in, err
}

// signalRetryTime is the time until the next step after signals that may have missed a process.
const signalRetryTime = 20 * time.Millisecond

// signal sends the signals of a step, and logs its messages. After a failure, the next step repeats the signal. The
// machine requests that by itself for all signals except SIGCONT.
func (l *Loop) signal(out *policy.Output) {
	var err error
	resumes, now, nextPause := out.Resume || l.isResumeDue, l.Now(), l.nextPause
	l.isResumeDue, l.nextPause = false, 0
	switch {
	case out.Kill:
		_, err = l.Work.SignalAll(syscall.SIGKILL)
	case out.Terminate:
		_, err = l.Work.SignalAll(syscall.SIGTERM, syscall.SIGCONT)
	case out.Pause && now < nextPause:
		l.nextPause, out.Wake = nextPause, min(out.Wake, nextPause)
	case out.Pause:
		if err = proctree.Pause(l.Work.SignalAll); err == nil {
			end := l.Now()
			l.nextPause = end + (end - now)
		}
	case resumes:
		_, err = l.Work.SignalAll(syscall.SIGCONT)
		l.isResumeDue = err != nil
	}
	if err != nil {
		out.Wake = min(out.Wake, l.Now()+signalRetryTime)
		if !l.hasWarned {
			l.log.Printf("warning: %v; trying again", err)
		}
		l.hasWarned = true
	}
	for _, message := range out.Messages {
		l.log.Printf("%s", message)
	}
}

// request starts the requests of a step. Each of them ends with an event.
func (l *Loop) request(ctx context.Context, now time.Duration, out *policy.Output) {
	if c, questions := l.cluster, out.Inquire; questions != nil {
		go func() {
			report := &policy.Report{AskedAt: now}
			if c != nil {
				report.Findings = c.Inquire(ctx, questions)
			}
			l.Post(ctx, func(in *policy.Input) { in.Report = report })
		}()
	}
	if out.ReadAllocation {
		go func() {
			allocation := l.ReadAllocation(ctx)
			allocation.AskedAt = now
			l.Post(ctx, func(in *policy.Input) { in.Allocation = &allocation })
		}()
	}
	if out.Sync != nil && l.Ledger != nil {
		go l.syncLedger(ctx, now, out.Sync)
	}
}

// syncRetryTime is the time between two attempts to use the ledger.
const syncRetryTime = 500 * time.Millisecond

// syncLedger repeats a request until it succeeds, and warns about the first failure.
func (l *Loop) syncLedger(ctx context.Context, now time.Duration, s *policy.Sync) {
	snapshot, err := l.Ledger.Sync(ctx, s)
	if err != nil {
		warning := fmt.Sprintf("warning: %v; trying again", err)
		l.Post(ctx, func(*policy.Input) { l.log.Printf("%s", warning) })
	}
	for err != nil && interruptible.Sleep(ctx, syncRetryTime) {
		snapshot, err = l.Ledger.Sync(ctx, s)
	}
	if err == nil {
		snapshot.ReadAt = now
		l.Post(ctx, func(in *policy.Input) { in.Ledger = snapshot })
	}
}
