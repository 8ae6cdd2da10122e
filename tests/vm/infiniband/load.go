package infiniband

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"runtime/debug"
	"sync"

	"golang.org/x/sys/unix"
)

// Real-time priorities for Monopolize.
const (
	BelowDaemons = 1  // Daemons still run, but the kernel's worker threads do not.
	AboveDaemons = 98 // Only interrupts and ksoftirqd, which the daemon raises to 99, still run.
)

// Monopolize calls spin with a real-time priority, and with the kernel's protections for other threads turned off.
// Unless spin blocks, no thread of a lower priority runs until it returns.
func Monopolize(priority uint32, spin func()) error {
	if err := disableThrottlingOnce(); err != nil {
		return fmt.Errorf("let real-time threads use the whole CPU: %w", err)
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A collection would block this thread.
	if err := setScheduler(unix.SCHED_FIFO, priority); err != nil {
		return err
	}
	spin()
	return setScheduler(unix.SCHED_NORMAL, 0)
}

func setScheduler(policy, priority uint32) error {
	return os.NewSyscallError("sched_setattr",
		unix.SchedSetAttr(0, &unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: policy, Priority: priority}, 0))
}

// Linux 6.12 refuses to change sched_rt_runtime_us once the fair server is off.
var disableThrottlingOnce = sync.OnceValue(disableThrottling)

func disableThrottling() error {
	if !InGuest() {
		return errors.New("this is only done in the test guest")
	}
	if err := os.WriteFile("/proc/sys/kernel/sched_rt_runtime_us", []byte("-1"), 0); err != nil {
		return err
	}
	if err := unix.Mount("debugfs", "/sys/kernel/debug", "debugfs", 0, ""); err != nil {
		return err
	}
	const fairServer = "/sys/kernel/debug/sched/fair_server/cpu0/runtime" // It exists since Linux 6.12.
	if _, err := os.Stat(fairServer); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return os.WriteFile(fairServer, []byte("0"), 0)
}
