// Command loop keeps a processor for a while, as a badly written real-time job does: under SCHED_FIFO it never
// sleeps. With a third argument it does, for that long at a time, and only watches. Its arguments are the priority and
// the time, such as 60 10s, or 90 10s 5ms.
//
// It prints a line of JSON whenever it did not run for long though it could have: its machine stood still. It fails
// when it did not keep the processor as it should have.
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
	during, err := time.ParseDuration(args[1])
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
		return fmt.Errorf("take priority %d: %w", priority, err)
	}
	stalls := loop(during, sleep)
	if sleep == 0 {
		if err := kept(during); err != nil {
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

// loop loops, and gives the times in which it did not.
func loop(during, sleep time.Duration) []vm.Stall {
	const long = 100 * time.Millisecond // the kernel itself takes 50 ms of each second away
	var stalls []vm.Stall
	pause := unix.NsecToTimespec(int64(sleep))
	for began, last := time.Now(), time.Now(); time.Since(began) < during; {
		if sleep > 0 {
			_ = unix.Nanosleep(&pause, nil)
		}
		now := time.Now() // no system call, after which it could have to wait for another thread of Go's
		if away := now.Sub(last); away > long {
			stalls = append(stalls, vm.Stall{Ended: now, Lasted: away})
		}
		last = now
	}
	return stalls
}

// kept reports whether the loop had most of the processor: else it starved nobody.
func kept(during time.Duration) error {
	var used unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_THREAD, &used); err != nil {
		return fmt.Errorf("read the time used: %w", err)
	}
	if had := time.Duration(used.Utime.Nano() + used.Stime.Nano()); had < during*8/10 {
		return fmt.Errorf("had the processor for %v of %v", had, during)
	}
	return nil
}
