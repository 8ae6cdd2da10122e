package noise

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Step is the time for which the ranks of a tightly coupled job compute between two barriers.
const Step = time.Millisecond

// Check compares the slowdown of a real barrier loop with the model's. Both are fractions.
type Check struct {
	Measured float64 `json:"measured"`
	Modelled float64 `json:"modelled"`
	// Interrupt is the median time by which an interruption was longer than the trace shows.
	Interrupt time.Duration `json:"interrupt_ns"`
}

// The model passes a Check if it predicts between these multiples of the measured slowdown. It may fall short, because
// only the real loop notices the interrupts of devices and a hypervisor's stalls.
const checkRatioMin, checkRatioMax = 0.5, 1.5

// HasResult reports whether the barrier loop has finished. The zero Check stands for a loop that has not.
func (c Check) HasResult() bool { return c != Check{} }

// Passed reports whether the model agrees with the measurement.
func (c Check) Passed() bool {
	return c.HasResult() && c.Modelled >= checkRatioMin*c.Measured && c.Modelled <= checkRatioMax*c.Measured
}

// CheckModel runs a barrier loop with one rank on each CPU. It also traces the CPUs, and models each as a node whose
// bursts are all timers, softirqs and other threads. That checks the trace and Model.Slowdown, but not the copying of
// groups.
//
// CheckModel must be the only activity of its process, because it blocks the garbage collector.
func CheckModel(ctx context.Context, span time.Duration) (*Check, error) {
	if span < Window || span > time.Minute {
		return nil, fmt.Errorf("invalid span %v: must be from %v to 1m for a barrier loop", span, Window)
	}
	cpus, err := AllowedCPUs()
	if err != nil {
		return nil, err
	}
	events, err := startEvents()
	if err != nil {
		return nil, err
	}
	defer events.close()
	l := &barrierLoop{span: span, ranks: map[uint16]*rank{}}
	for _, cpu := range cpus {
		l.ranks[uint16(cpu)] = &rank{gaps: make([]Burst, 0, 1<<16)}
	}
	if err := l.run(); err != nil {
		return nil, err
	}
	if err := events.read(ctx, l.began, l.ended, l.handle); err != nil {
		return nil, err
	}
	return l.result(), nil
}

// barrierLoop is a job whose ranks spin at a barrier, as those of MPI do.
type barrierLoop struct {
	ranks              map[uint16]*rank // ranks is keyed by CPU.
	span, began, ended time.Duration
	arrivals, passed   atomic.Int64 // arrivals counts the ranks that have reached any barrier, and passed the barriers.
}

// rank is one thread of a barrierLoop.
type rank struct {
	owner uint32  // owner identifies the thread in events.
	gaps  []Burst // gaps holds the first interruptions that the rank noticed, with times from clock.

	since              time.Duration // since is the time of the last event on the rank's CPU.
	thread             uint64        // thread has had the CPU since that event, or is 0 before the first event.
	preempted, softirq bool
	bursts             []Burst
}

func (l *barrierLoop) run() (err error) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	runtime.GOMAXPROCS(len(l.ranks) + 1)
	var done sync.WaitGroup
	prepared, start, limit := make(chan error), make(chan struct{}), calibrate()+threshold
	for cpu, r := range l.ranks {
		done.Go(func() {
			runtime.LockOSThread() // Never unlock, so that the thread and its settings end with the goroutine.
			var isolated error
			r.owner, isolated = isolateThread()
			prepared <- errors.Join(isolated, prepareThread(int(cpu)))
			for <-start; err == nil && l.wait(); {
				r.compute(limit)
			}
		})
		err = errors.Join(err, <-prepared)
	}
	close(start)
	done.Wait()
	return err
}

// isolateThread moves the calling thread to a new network namespace, and returns the owner that its events then name.
func isolateThread() (uint32, error) {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return 0, fmt.Errorf("create a network namespace: %w", err)
	}
	return namespaceOf("thread-self")
}

// wait waits until all ranks have reached the barrier, and reports whether another step follows.
//
//go:nosplit
func (l *barrierLoop) wait() bool {
	passed := l.passed.Load()
	if l.arrivals.Add(1)%int64(len(l.ranks)) == 0 {
		if l.ended = clock(); passed == 0 {
			l.began = l.ended
		}
		l.passed.Add(1)
	}
	for l.passed.Load() == passed {
	}
	return l.ended-l.began < l.span
}

// compute works until the rank has had its CPU for one Step. A fixed number of repetitions would mostly measure the
// changes in the CPU's speed. Any time beyond the limit between two readings of the clock is an interruption.
//
//go:nosplit
func (r *rank) compute(limit time.Duration) {
	for left, last := Step, clock(); left > 0; {
		now := clock()
		gap := now - last
		if left -= min(gap, limit); gap > limit && len(r.gaps) < cap(r.gaps) {
			r.gaps = append(r.gaps, Burst{Start: last, Length: gap})
		}
		last = now
	}
}

func (l *barrierLoop) handle(e event) {
	r := l.ranks[e.cpu]
	if r == nil {
		return
	}
	if e.current != r.thread { // The trace lacks a switch, so the rank may have had its CPU nearly all the time.
		r.thread, r.preempted = e.current, false
	}
	if r.preempted || r.softirq {
		r.bursts = extend(r.bursts, Burst{Start: r.since, Length: e.at - r.since})
	}
	switch r.since = e.at; e.kind {
	case threadRuns:
		r.thread, r.preempted = e.subject, e.owner != r.owner
	case softirqBegan, softirqEnded:
		r.softirq = e.kind == softirqBegan
	case timerFired: // Most ticks raise no softirq. They cost one interrupt, which serialize adds.
		r.bursts = extend(r.bursts, Burst{Start: e.at})
	}
}

// untraced returns how much longer each gap was than the bursts in it. It skips gaps without traced time.
func (r *rank) untraced(began time.Duration) (excess []time.Duration) {
	bursts := r.bursts
	for _, gap := range r.gaps {
		var traced time.Duration
		for ; len(bursts) > 0 && began+bursts[0].end() <= gap.end(); bursts = bursts[1:] {
			if began+bursts[0].Start >= gap.Start {
				traced += bursts[0].Length
			}
		}
		if traced > 0 {
			excess = append(excess, gap.Length-traced)
		}
	}
	return excess
}

func (l *barrierLoop) result() *Check {
	excess := []time.Duration{0}
	for _, r := range l.ranks {
		excess = append(excess, r.untraced(l.began)...)
	}
	slices.Sort(excess)
	took, steps := l.ended-l.began, l.passed.Load()-1
	c := &Check{Measured: float64(took)/float64(Step)/float64(steps) - 1, Interrupt: excess[len(excess)/2]}
	var nodes []*Node
	for _, r := range l.ranks {
		nodes = append(nodes, &Node{Bursts: serialize(r.bursts, c.Interrupt)})
	}
	c.Modelled = NewModel([][]*Node{nodes}, took, len(nodes)).Slowdown(Step, All)
	return c
}
