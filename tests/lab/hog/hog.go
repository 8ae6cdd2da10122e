// Package hog starves the host of CPU time, as a badly behaved job would.
package hog

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/cmd/testbridge"
)

// kind describes a kind of CPU load.
type kind struct {
	threads int // threads is the number of threads per CPU.
	policy  testbridge.Policy
	work    func()
}

// Priority is the real-time priority of the fifo load. It is lower than the daemons' priority.
const Priority = 10

var kinds = map[string]kind{
	"busy":   {2, testbridge.Nice(0), spin},
	"nice":   {2, testbridge.Nice(-20), spin},
	"fifo":   {1, testbridge.FIFO(Priority), spin},
	"timers": {16, testbridge.Nice(0), storm},
}

// Kinds returns the kinds of load: busy loops at normal priority (busy), at nice -20 (nice) or under SCHED_FIFO (fifo),
// and threads that timers wake constantly (timers).
func Kinds() []string { return slices.Sorted(maps.Keys(kinds)) }

// Run puts the named load on the first cpus CPUs for the given time.
func Run(name string, cpus int, during time.Duration) error {
	k, ok := kinds[name]
	if !ok {
		return fmt.Errorf("unknown kind of load %q: use one of %s", name, strings.Join(Kinds(), ", "))
	}
	if cpus < 1 || cpus > runtime.NumCPU() {
		return fmt.Errorf("invalid number of CPUs %d: must be from 1 to %d on this host", cpus, runtime.NumCPU())
	}
	runtime.GOMAXPROCS(cpus*k.threads + 1) // Each thread spins in Go code, so it needs a P of its own.
	end := now() + int64(during)
	errs := make([]error, cpus*k.threads)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			// Never unlock, so that the thread and its scheduling policy end with the goroutine.
			runtime.LockOSThread()
			var only unix.CPUSet
			only.Set(i % cpus)
			if err := unix.SchedSetaffinity(0, &only); err != nil {
				errs[i] = fmt.Errorf("pin thread to CPU %d: %w", i%cpus, err)
				return
			}
			if errs[i] = k.policy.ApplyToThread(); errs[i] != nil {
				return
			}
			for now() < end {
				k.work()
			}
		})
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// spin runs a short busy loop.
func spin() {
	for range 1 << 16 {
	}
}

// storm sleeps for 50 µs a hundred times.
func storm() {
	wait := unix.NsecToTimespec(int64(50 * time.Microsecond))
	for range 100 {
		unix.RawSyscall6(unix.SYS_CLOCK_NANOSLEEP, unix.CLOCK_MONOTONIC, 0, uintptr(unsafe.Pointer(&wait)), 0, 0, 0)
	}
}

// now reads CLOCK_MONOTONIC with a raw system call, so that the Go scheduler does not hand the thread's P to another
// thread.
func now() int64 {
	var t unix.Timespec
	unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_MONOTONIC, uintptr(unsafe.Pointer(&t)), 0)
	return t.Nano()
}
