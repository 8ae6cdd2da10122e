package job

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/proctree"
	"rollcall/cmd/internal/job/policy"
)

// workload is the set of processes that a loop controls: a wrapper's command, or the ranks of a guard.
type workload interface {
	// start turns to the processes of a plan.
	start(*policy.Plan) error
	// signalAll sends the signals to all processes, and returns their IDs. After an error, it may have missed some.
	signalAll(...syscall.Signal) ([]int, error)
	// observe adds the state of the processes to the input of a step.
	observe(*policy.Input)
	// react sees the output of each step, after the loop has carried it out.
	react(*policy.Output)
}

// ledger is the place where the wrappers of a job record what they must agree on.
type ledger interface {
	// sync carries out a request, and returns a snapshot whose ReadAt is not set.
	sync(context.Context, *policy.Sync) (*policy.Ledger, error)
}

// event changes the input of the next step, or the state of the workload. It runs in the loop's goroutine.
type event func(*policy.Input)

// loop is the event loop around policy.Machine. Everything that can block runs in other goroutines, so that a hung
// daemon, network or file system never delays a signal.
type loop struct {
	log     *logger
	journal *journal // journal is nil if no node is watched.
	began   time.Time
	events  chan event
	work    workload
	cluster *cluster // cluster is nil while no node is watched.
	ledger  ledger   // ledger is nil if the wrapper watches nothing, or has the role Rank.
	// readAllocation is nil unless a scheduler owns the nodes.
	readAllocation func(context.Context) policy.Allocation

	hasWarned   bool // hasWarned is true once the loop has logged that signals may have missed a process.
	isResumeDue bool // isResumeDue is true if the last signal was SIGCONT, and may have missed a process.
	// nextPause is the time before which a complete pause is not repeated, or 0. The machine repeats its request in each
	// step. On a busy host, the loop would otherwise only search, and would read every permit after its end.
	nextPause time.Duration
}

func newLoop(log *logger) *loop {
	return &loop{log: log, began: time.Now(), events: make(chan event)}
}

// post passes an event to the loop, unless ctx is done first.
func (l *loop) post(ctx context.Context, e event) {
	select {
	case l.events <- e:
	case <-ctx.Done():
	}
}

// watch makes the loop follow the views of a cluster.
func (l *loop) watch(ctx context.Context, c *cluster) {
	l.cluster = c
	go c.notifyChanges(ctx, func() { l.post(ctx, func(*policy.Input) {}) })
}

// run steps the machine until it exits. It fails only if the command cannot be started, or if ctx is done.
func (l *loop) run(ctx context.Context, config policy.Config) (policy.Exit, error) {
	machine := policy.New(config, time.Since(l.began))
	for in := (policy.Input{}); ; {
		l.work.observe(&in)
		if in.Now = time.Since(l.began); l.cluster != nil {
			in.View = l.cluster.observe(in.Now)
		}
		out := machine.Step(in)
		l.journal.record(out.Events)
		if l.signal(&out); out.Exit != policy.Continue {
			return out.Exit, nil
		}
		if l.request(ctx, in.Now, &out); out.Start != nil {
			if err := l.work.start(out.Start); err != nil {
				return policy.Continue, err
			}
			l.journal.noteStart(out.Start)
		}
		l.work.react(&out)
		var err error
		if in, err = l.await(ctx, out.Wake); err != nil {
			return policy.Continue, err
		}
	}
}

// await returns the input of the next step after an event, or at the given time.
func (l *loop) await(ctx context.Context, wake time.Duration) (in policy.Input, err error) {
	select {
	case <-time.After(wake - time.Since(l.began)):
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
func (l *loop) signal(out *policy.Output) {
	var err error
	resumes, now, nextPause := out.Resume || l.isResumeDue, time.Since(l.began), l.nextPause
	switch l.isResumeDue, l.nextPause = false, 0; {
	case out.Kill:
		_, err = l.work.signalAll(syscall.SIGKILL)
	case out.Terminate:
		_, err = l.work.signalAll(syscall.SIGTERM, syscall.SIGCONT)
	case out.Pause && now < nextPause:
		l.nextPause, out.Wake = nextPause, min(out.Wake, nextPause)
	case out.Pause:
		if err = proctree.Pause(l.work.signalAll); err == nil {
			end := time.Since(l.began)
			l.nextPause = end + (end - now)
		}
	case resumes:
		_, err = l.work.signalAll(syscall.SIGCONT)
		l.isResumeDue = err != nil
	}
	if err != nil {
		if out.Wake = min(out.Wake, time.Since(l.began)+signalRetryTime); !l.hasWarned {
			l.log.printf("warning: %v; trying again", err)
		}
		l.hasWarned = true
	}
	for _, message := range out.Messages {
		l.log.printf("%s", message)
	}
}

// request starts the requests of a step. Each of them ends with an event.
func (l *loop) request(ctx context.Context, now time.Duration, out *policy.Output) {
	if c, questions := l.cluster, out.Inquire; questions != nil {
		go func() {
			report := &policy.Report{AskedAt: now}
			if c != nil {
				report.Findings = c.inquire(ctx, questions)
			}
			l.post(ctx, func(in *policy.Input) { in.Report = report })
		}()
	}
	if out.ReadAllocation {
		go func() {
			allocation := l.readAllocation(ctx)
			allocation.AskedAt = now
			l.post(ctx, func(in *policy.Input) { in.Allocation = &allocation })
		}()
	}
	if out.Sync != nil && l.ledger != nil {
		go l.syncLedger(ctx, now, out.Sync)
	}
}

// syncRetryTime is the time between two attempts to use the ledger.
const syncRetryTime = 500 * time.Millisecond

// syncLedger repeats a request until it succeeds, and warns about the first failure.
func (l *loop) syncLedger(ctx context.Context, now time.Duration, s *policy.Sync) {
	snapshot, err := l.ledger.sync(ctx, s)
	if err != nil {
		warning := fmt.Sprintf("warning: %v; trying again", err)
		l.post(ctx, func(*policy.Input) { l.log.printf("%s", warning) })
	}
	for err != nil && interruptible.Sleep(ctx, syncRetryTime) {
		snapshot, err = l.ledger.sync(ctx, s)
	}
	if err == nil {
		snapshot.ReadAt = now
		l.post(ctx, func(in *policy.Input) { in.Ledger = snapshot })
	}
}
