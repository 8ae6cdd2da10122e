// Package schedule reads and sets the Linux scheduling policy of threads and processes.
package schedule

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Policy is a scheduling policy with its priority. New threads inherit the policy of the thread that creates them.
type Policy struct{ attr unix.SchedAttr }

// FIFO returns SCHED_FIFO with a priority from 1 to 99. A thread runs until it blocks or a higher priority preempts it.
func FIFO(priority int) Policy { return policy(unix.SCHED_FIFO, priority, 0) }

// RoundRobin returns SCHED_RR, which is like FIFO except that threads of equal priority take turns.
func RoundRobin(priority int) Policy { return policy(unix.SCHED_RR, priority, 0) }

// Nice returns the normal policy with a nice value from -20 to 19. A lower value gets a larger share of the CPUs.
func Nice(nice int) Policy { return policy(unix.SCHED_NORMAL, 0, nice) }

func policy(kind uint32, priority, nice int) Policy {
	return Policy{unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: kind, Priority: uint32(priority), Nice: int32(nice)}}
}

// PolicyOf returns the policy of the thread with the given id.
func PolicyOf(thread int) (Policy, error) {
	a, err := unix.SchedGetAttr(thread, 0)
	if err != nil {
		return Policy{}, fmt.Errorf("read the scheduling policy of thread %d: %w", thread, err)
	}
	return policy(a.Policy, int(a.Priority), int(a.Nice)), nil
}

// Priority returns the real-time priority, 1 to 99, or 0 if the policy is not real-time.
func (p Policy) Priority() int { return int(p.attr.Priority) }

// String describes the policy for a message.
func (p Policy) String() string {
	if p.Priority() > 0 {
		return fmt.Sprintf("real-time priority %d", p.Priority())
	}
	return fmt.Sprintf("nice %d", p.attr.Nice)
}

// MarshalText implements encoding.TextMarshaler.
func (p Policy) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%d %d %d", p.attr.Policy, p.attr.Priority, p.attr.Nice), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Policy) UnmarshalText(text []byte) error {
	var kind uint32
	var priority, nice int
	if _, err := fmt.Sscanf(string(text), "%d %d %d", &kind, &priority, &nice); err != nil {
		return fmt.Errorf("read scheduling policy %.40q: %w", text, err)
	}
	*p = policy(kind, priority, nice)
	return nil
}

// ApplyToThread applies the policy to the calling thread.
func (p Policy) ApplyToThread() error { return p.set(0) }

// ApplyToProcess applies the policy to all threads of this process. The threads differ while it runs, so a program
// that changes from or to a real-time policy should have GOMAXPROCS 1.
func (p Policy) ApplyToProcess() error {
	if err := p.ApplyToPID(os.Getpid()); err != nil {
		return err
	}
	// With autogroups, a nice value counts only within the session, unless the session has it too. The file is missing
	// if the kernel has no autogroups.
	if session, _ := unix.Getsid(0); session == os.Getpid() {
		_ = os.WriteFile("/proc/self/autogroup", []byte(strconv.Itoa(int(p.attr.Nice))), 0)
	}
	return nil
}

// ThreadsAgree reports whether all threads of a process have the same policy.
func ThreadsAgree(process int) bool {
	policies := map[Policy]bool{}
	_ = EachThread(process, func(thread int) error {
		if p, err := PolicyOf(thread); err == nil { // Otherwise the thread has exited.
			policies[p] = true
		}
		return nil
	})
	return len(policies) <= 1
}

// LimitRealtime limits how long a real-time thread of this process may run without sleeping. The kernel sends SIGXCPU
// after warn, and SIGKILL after kill. A lower hard limit that the process has inherited remains.
func LimitRealtime(warn, kill time.Duration) {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_RTTIME, &limit) == nil {
		limit.Max = min(limit.Max, uint64(kill.Microseconds()))
		limit.Cur = min(limit.Max, uint64(warn.Microseconds()))
		_ = unix.Setrlimit(unix.RLIMIT_RTTIME, &limit) // Any process may stay within its hard limit.
	}
}

// ApplyToPID applies the policy to all threads of the given process, including threads that start during the call.
func (p Policy) ApplyToPID(process int) error { return EachThread(process, p.set) }

// EachThread calls f once for each thread of a process, including threads that start during the call.
func EachThread(process int, f func(thread int) error) error {
	done := map[int]bool{}
	for {
		tasks, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", process))
		if err != nil {
			return fmt.Errorf("list threads: %w", err)
		}
		settled := true
		for _, t := range tasks {
			id, err := strconv.Atoi(t.Name())
			if err != nil || done[id] {
				continue
			}
			done[id], settled = true, false
			if err := f(id); err != nil {
				return err
			}
		}
		if settled {
			return nil
		}
	}
}

func (p Policy) set(thread int) error {
	if err := unix.SchedSetAttr(thread, &p.attr, 0); err != nil && err != unix.ESRCH {
		return fmt.Errorf("set %v: %w", p, err)
	}
	return nil
}

// ForkNormal prevents children of the calling thread from inheriting its policy.
func ForkNormal() error {
	a, err := unix.SchedGetAttr(0, 0)
	if err == nil {
		a.Flags |= unix.SCHED_FLAG_RESET_ON_FORK
		err = unix.SchedSetAttr(0, a, 0)
	}
	if err != nil {
		return fmt.Errorf("keep children from inheriting the scheduling policy: %w", err)
	}
	return nil
}

// Reap waits for a child on a thread with normal priority. Reaping makes the kernel remove the child's /proc entries,
// and it spins while another thread does the same. Two real-time threads that spin there can starve the thread that
// they wait for on a host with two CPUs, for minutes.
func Reap(child *exec.Cmd) error {
	ended := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // The thread is never unlocked, so it exits with the goroutine and is not reused.
		lowered := Nice(0).ApplyToThread()
		if errors.Is(lowered, unix.EPERM) {
			lowered = nil // The thread's priority is even lower, and an ordinary user cannot raise it.
		}
		ended <- errors.Join(lowered, child.Wait())
	}()
	return <-ended
}
