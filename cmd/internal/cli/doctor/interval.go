package doctor

import (
	"fmt"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/host/schedule"
	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// stallSpan is how long doctor measures the host's stalls.
const stallSpan = time.Second

// stalls is the result of measureStalls.
type stalls struct {
	longest  time.Duration
	realtime bool // realtime is false if the measurement includes the waits of a normal process for a CPU.
}

// measureStalls sleeps repeatedly on the daemon's CPUs and at its priority, and notes how late it wakes up. The kernel
// can answer heartbeats while no thread can run, so the result is an upper bound for the stalls of that time.
func measureStalls(c *config.Config, span time.Duration) stalls {
	result := make(chan stalls)
	go func() {
		runtime.LockOSThread() // The thread ends with this goroutine, and its settings with it.
		if cpus := c.CPUs; cpus.Empty() || unix.SchedSetaffinity(0, (*unix.CPUSet)(&cpus)) != nil {
			cpus = cpuset.Local.Default(cpuset.Affinity())
			_ = unix.SchedSetaffinity(0, (*unix.CPUSet)(&cpus)) // The inherited CPUs serve as well.
		}
		s := stalls{realtime: c.Priority != 0 && schedule.RoundRobin(c.Priority).ApplyToThread() == nil}
		for end := plane.Now().Add(span); plane.Now().Before(end); {
			s.longest = max(s.longest, oversleep(config.IntervalMin))
		}
		result <- s
	}()
	return <-result
}

// oversleep sleeps for d, and returns by how much that took longer. The system call is raw, because a wait for Go's
// scheduler is no stall of the host.
func oversleep(d time.Duration) time.Duration {
	due := plane.Now().Add(d)
	until := unix.NsecToTimespec(int64(due))
	unix.RawSyscall6(unix.SYS_CLOCK_NANOSLEEP, unix.CLOCK_BOOTTIME, unix.TIMER_ABSTIME, uintptr(unsafe.Pointer(&until)), 0, 0, 0)
	return plane.Now().Since(due) // The result is negative if a signal has ended the sleep.
}

// toleratedStall returns the longest stall during which a view stays valid. A lease is two intervals old when the next
// heartbeat extends it, so a stall may last for the rest of its length.
func toleratedStall(interval time.Duration, rounds int) time.Duration {
	return rules.LeaseLength(interval, rounds) - 2*interval
}

// sustainableInterval returns the shortest interval in the series 200 us, 500 us, 1 ms, 2 ms and so on that tolerates
// a stall.
func sustainableInterval(stall time.Duration, rounds int) time.Duration {
	for decade := 100 * time.Microsecond; ; decade *= 10 {
		for _, factor := range []time.Duration{1, 2, 5} {
			if i := factor * decade; i >= config.IntervalMin && toleratedStall(i, rounds) >= stall {
				return i
			}
		}
	}
}

// judgeInterval says which interval the host can sustain, and warns if the configured one is too short.
func judgeInterval(c *config.Config, s stalls) Result {
	least := sustainableInterval(s.longest, c.Rounds)
	what := fmt.Sprintf("the longest stall within %v was %v, so this host can sustain an interval of %v or more",
		stallSpan, s.longest.Round(time.Microsecond), least)
	if !s.realtime {
		what += " (measured without real-time priority)"
	}
	if toleratedStall(c.Interval, c.Rounds) >= s.longest {
		return OK("interval", what)
	}
	risk := fmt.Sprintf("at %v, such a stall makes the view invalid for a moment, and a longer one removes this node", c.Interval)
	return Result{"interval", VerdictNote, what, risk + "; raise interval or rounds"}
}
