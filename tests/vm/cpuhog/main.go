// Command cpuhog monopolizes a CPU under SCHED_FIFO, like a badly written real-time job.
//
//	cpuhog PRIORITY TIME [SLEEP]
//
// For example, "cpuhog 60 10s" spins for ten seconds, and fails if it did not get most of the CPU. With SLEEP, as in
// "cpuhog 90 10s 5ms", it sleeps between iterations and only watches for stalls.
//
// In both modes it prints a line of JSON for each long interval in which it was runnable but did not run, which means
// that the whole VM stalled.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/vm"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "cpuhog:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 2 || len(args) > 3 {
		return errors.New("usage: cpuhog PRIORITY TIME [SLEEP]")
	}
	priority, err := strconv.ParseUint(args[0], 10, 7)
	if err != nil {
		return fmt.Errorf("priority: %w", err)
	}
	duration, err := time.ParseDuration(args[1])
	if err != nil {
		return fmt.Errorf("time: %w", err)
	}
	var sleep time.Duration
	if len(args) == 3 {
		if sleep, err = time.ParseDuration(args[2]); err != nil {
			return fmt.Errorf("sleep: %w", err)
		}
	}
	runtime.LockOSThread()
	fifo := unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_FIFO, Priority: uint32(priority)}
	if err := unix.SchedSetAttr(0, &fifo, 0); err != nil {
		return fmt.Errorf("set real-time priority %d: %w", priority, err)
	}
	stalls := loop(duration, sleep)
	if sleep == 0 {
		if err := checkCPUShare(duration); err != nil {
			return err
		}
	}
	for _, s := range stalls {
		if err := json.NewEncoder(os.Stdout).Encode(s); err != nil {
			return err
		}
	}
	return nil
}

// loop runs for the given duration and returns the stalls that it observed.
func loop(duration, sleep time.Duration) []vm.Stall {
	const long = 100 * time.Millisecond // Real-time throttling alone takes away 50 ms of each second.
	var stalls []vm.Stall
	pause := unix.NsecToTimespec(int64(sleep))
	for began, last := time.Now(), time.Now(); time.Since(began) < duration; {
		if sleep > 0 {
			_ = unix.Nanosleep(&pause, nil)
		}
		// time.Now makes no system call, after which this thread could have to wait for another Go thread.
		now := time.Now()
		if away := now.Sub(last); away > long {
			stalls = append(stalls, vm.Stall{Ended: now, Lasted: away})
		}
		last = now
	}
	return stalls
}

// checkCPUShare returns an error unless this thread had most of the CPU. Otherwise it has not starved anything.
func checkCPUShare(duration time.Duration) error {
	var used unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_THREAD, &used); err != nil {
		return fmt.Errorf("read the CPU time: %w", err)
	}
	if had := time.Duration(used.Utime.Nano() + used.Stime.Nano()); had < duration*8/10 {
		return fmt.Errorf("had the CPU for only %v of %v", had, duration)
	}
	return nil
}
