// Package stalls measures how late the host wakes a thread of the highest priority. No daemon on the host can react
// faster than that, so tests use the measurement to tell a stalled host from a bug.
package stalls

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
	"rollcall/control/rules"
)

// Recorder runs one thread per CPU at the highest real-time priority. Each thread repeatedly sleeps for a millisecond
// and records how late it wakes up.
type Recorder struct {
	end    atomic.Bool
	wg     sync.WaitGroup
	before int // before is the value of GOMAXPROCS to restore.

	mu   sync.Mutex
	late []Lateness
}

// Lateness describes one wakeup.
type Lateness struct {
	At rules.Time // At is the time at which the thread should have woken up.
	By time.Duration
}

// Record starts a Recorder. The caller must call Stop.
func Record() *Recorder {
	s := new(Recorder)
	cpus := runtime.NumCPU()
	s.before = runtime.GOMAXPROCS(cpus + runtime.GOMAXPROCS(0)) // Each thread keeps its P even while it sleeps.
	for cpu := range cpus {
		s.wg.Go(func() { s.record(cpu) })
	}
	return s
}

// Recorded returns an idle Recorder that contains the given wakeups, for use in tests.
func Recorded(late ...Lateness) *Recorder {
	return &Recorder{late: late, before: runtime.GOMAXPROCS(0)}
}

func (r *Recorder) record(cpu int) {
	runtime.LockOSThread() // Never unlock, so that the thread and its scheduling policy end with the goroutine.
	var only unix.CPUSet
	only.Set(cpu)
	_ = unix.SchedSetaffinity(0, &only) // If this process may not use the CPU, it does not need to watch it.
	// Without permission to use SCHED_FIFO, the recorded delays are only longer.
	_ = testbridge.FIFO(99).ApplyToThread()
	r.watch(rawNow(), sleepUntil)
}

const period = time.Millisecond

// watch records wakeups until the Recorder is stopped. Each is due one period after the previous wakeup, so a stall is
// also noticed if it starts while the thread is awake.
func (r *Recorder) watch(woke rules.Time, sleepUntil func(rules.Time) (woke rules.Time)) {
	for !r.end.Load() {
		due := woke.Add(period)
		// A signal can interrupt the sleep, and the Go runtime sends one to preempt a stalled thread.
		for woke.Before(due) {
			woke = sleepUntil(due)
		}
		r.mu.Lock()
		r.late = append(r.late, Lateness{due, woke.Since(due)})
		r.mu.Unlock()
	}
}

// sleepUntil sleeps until the given time or until a signal arrives.
func sleepUntil(due rules.Time) (woke rules.Time) {
	until := unix.NsecToTimespec(int64(due))
	unix.RawSyscall6(unix.SYS_CLOCK_NANOSLEEP, unix.CLOCK_BOOTTIME, unix.TIMER_ABSTIME, uintptr(unsafe.Pointer(&until)), 0, 0, 0)
	return rawNow()
}

// rawNow reads CLOCK_BOOTTIME like plane.Now, but bypasses the Go scheduler. After a regular system call, the
// thread might have to wait for a starved thread, which would not be a stall of the host.
func rawNow() rules.Time {
	var t unix.Timespec
	unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0)
	return rules.Time(t.Nano())
}

// Stop ends the recording.
func (r *Recorder) Stop() {
	r.end.Store(true)
	r.wg.Wait()
	runtime.GOMAXPROCS(r.before)
}

// Reset discards the recorded wakeups.
func (r *Recorder) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.late = r.late[:0]
}

// Worst returns the longest delay that overlaps the given time range.
func (r *Recorder) Worst(from, to rules.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	worst := time.Duration(0)
	for _, l := range r.late {
		if l.At.Before(to) && from.Before(l.At.Add(l.By)) {
			worst = max(worst, l.By)
		}
	}
	return worst
}
