// Package noise measures how often and for how long a job is interrupted. It repeats a small fixed amount of work on
// one CPU, and counts every repetition that takes too long. That covers every cause, including other threads,
// interrupts, softirqs, BPF programs and the hypervisor.
//
// A hypervisor causes far more noise than a membership service, and the amount varies too much to subtract it. The
// package therefore also traces the CPU, to find the interruptions during which the service ran.
//
// The effect on a large job depends on whether its nodes are interrupted simultaneously. Record traces all nodes of a
// lab, Model replays them on a large cluster, and CheckModel compares the model with a real barrier loop.
package noise

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// Window is the unit of time in which interruptions are summed up. It is a multiple of the usual periods of the
	// scheduler's tick and of heartbeats.
	Window = 200 * time.Millisecond
	// SpanMax is the longest measurement.
	SpanMax = time.Hour
	// threshold is the shortest delay of one repetition that counts as an interruption.
	threshold = time.Microsecond
)

// Measure runs the job on a CPU for the span, which it rounds down to whole windows. The service is the process pid, or
// 0 for none, together with all packet processing and BPF timers on that CPU.
//
// Measure must be the only activity of its process, because it moves all other threads off the CPU and blocks the
// garbage collector.
func Measure(cpu, pid int, span time.Duration) (*Result, error) {
	if span < Window || span > SpanMax {
		return nil, fmt.Errorf("invalid span %v: must be from %v to %v", span, Window, SpanMax)
	}
	others, err := AllowedCPUs()
	if err != nil {
		return nil, err
	}
	if !slices.Contains(others, cpu) || len(others) < 2 {
		return nil, fmt.Errorf("cannot measure CPU %d: this process must be allowed to use it and one other CPU, but may use %v", cpu, others)
	}
	t, err := startTracer(cpu, pid)
	if err != nil {
		return nil, fmt.Errorf("trace CPU %d: %w", cpu, err)
	}
	defer t.close()
	r := newResult(int(span / Window))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	runtime.GOMAXPROCS(2) // An explicit value stops the runtime from reacting to the new affinity.
	if err := Confine(os.Getpid(), slices.DeleteFunc(others, func(c int) bool { return c == cpu })...); err != nil {
		return nil, err
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // Never unlock, so that the thread and its settings end with the goroutine.
		err := prepareThread(cpu)
		if err == nil {
			r.run(calibrate(), t.causes)
		}
		done <- err
	}()
	return r, <-done
}

// prepareThread pins the calling thread to a CPU. It also blocks SIGURG, with which the Go runtime would interrupt the
// job every 10 ms.
func prepareThread(cpu int) error {
	var signals unix.Sigset_t
	signals.Val[0] = 1 << (unix.SIGURG - 1)
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &signals, nil); err != nil {
		return fmt.Errorf("block SIGURG: %w", err)
	}
	if err := unix.SchedSetaffinity(0, cpuSet(cpu)); err != nil {
		return fmt.Errorf("pin thread to CPU %d: %w", cpu, err)
	}
	return nil
}

// calibrate returns the median time of one repetition.
func calibrate() time.Duration {
	times := make([]time.Duration, 10_000)
	last := work()
	for i := range times {
		now := work()
		times[i], last = now-last, now
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// run repeats the work until the measurement ends. The functions that it calls have no stack checks (go:nosplit),
// because the Go scheduler would use those to preempt the job.
func (r *Result) run(usual time.Duration, counters *causes) {
	span := r.All.span()
	began := work()
	// An interruption can fall between reading the clock and reading the counters, so the counters are compared with
	// their values from two repetitions ago.
	older := counters.load()
	old := older
	for last := began; last-began < span; {
		now := work()
		current := counters.load()
		r.add(last-began, now-last-usual, older, current)
		last, older, old = now, old, current
	}
}

//go:nosplit
func (c *causes) load() causes {
	return causes{service: atomic.LoadUint32(&c.service), unrelated: atomic.LoadUint32(&c.unrelated)}
}

// work performs one repetition, which takes less than a microsecond, and returns the time at which it ended.
//
//go:nosplit
func work() time.Duration {
	for range 1000 {
	}
	return clock()
}

// clock returns the time on CLOCK_MONOTONIC.
//
//go:nosplit
func clock() time.Duration {
	var t unix.Timespec
	unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_MONOTONIC, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Sec)*time.Second + time.Duration(t.Nsec)
}
