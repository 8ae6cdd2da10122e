package plane

import (
	"errors"
	"fmt"
	"math"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
)

// Now reads CLOCK_BOOTTIME, which registers, tallies and frames use for all times. The BPF programs read the same clock
// with bpf_ktime_get_boot_ns.
func Now() rules.Time {
	var ts unix.Timespec
	// The call never blocks, so RawSyscall avoids the cost of notifying Go's scheduler.
	if _, _, err := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); err != 0 {
		panic("read CLOCK_BOOTTIME: " + err.Error()) // Linux has had it since 2.6.39.
	}
	return rules.Time(ts.Nano())
}

// Poller lets the daemon's goroutine wait for input, a deadline or an interrupt.
//
// It waits in Go's network poller and not in a system call. A thread that blocks in a system call holds on to one of
// the runtime's few Ps, and the runtime's monitor thread would wake every 20 us until it has taken that P back.
type Poller struct {
	epoll *os.File // epoll contains all watched descriptors. Go's poller reports when it is readable.
	conn  syscall.RawConn
	// timer is a timerfd. Go's timers have only millisecond resolution here, and stop while the host is suspended.
	timer    int
	ready    []unix.EpollEvent
	events   [16]unix.EpollEvent
	bootTime rules.Time // CLOCK_BOOTTIME at the last Look
	goTime   time.Time  // Go's clock, read after bootTime so that Now never runs ahead
}

// NewPoller returns a poller that watches no descriptor yet.
func NewPoller() (*Poller, error) {
	timer, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create timer: %w", err)
	}
	p := &Poller{timer: timer}
	p.Look()
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err == nil {
		err = unix.SetNonblock(fd, true) // Go only polls nonblocking files.
		p.epoll = os.NewFile(uintptr(fd), "epoll")
	}
	if err == nil {
		p.conn, err = p.epoll.SyscallConn()
	}
	if err == nil {
		err = p.Watch(timer)
	}
	if err != nil {
		p.Close()
		return nil, fmt.Errorf("create epoll: %w", err)
	}
	return p, nil
}

// Watch makes Wait return whenever the descriptor is readable. Closing the descriptor ends the watch.
func (p *Poller) Watch(fd int) error { return p.watch(unix.EPOLL_CTL_ADD, fd, unix.EPOLLIN) }

// WatchArrivals is like Watch, but Wait returns only once for each arrival. Another goroutine can therefore read the
// descriptor later.
func (p *Poller) WatchArrivals(fd int) error {
	return p.watch(unix.EPOLL_CTL_ADD, fd, unix.EPOLLIN|unix.EPOLLET)
}

// Mute suspends or resumes the effect of WatchArrivals. Resuming counts as an arrival if input is waiting. Mute does
// nothing for a descriptor that is not watched.
func (p *Poller) Mute(fd int, isMuted bool) {
	events := uint32(unix.EPOLLIN | unix.EPOLLET)
	if isMuted {
		events = 0
	}
	_ = p.watch(unix.EPOLL_CTL_MOD, fd, events) // This fails only for such a descriptor.
}

func (p *Poller) watch(operation, fd int, events uint32) error {
	var err error
	failed := p.conn.Control(func(epoll uintptr) {
		err = unix.EpollCtl(int(epoll), operation, fd, &unix.EpollEvent{Events: events, Fd: int32(fd)})
	})
	if err = errors.Join(failed, err); err != nil {
		return fmt.Errorf("watch descriptor %d: %w", fd, err)
	}
	return nil
}

// Wait returns when a descriptor is readable, the deadline passes or Interrupt is called. rules.MaxTime means no
// deadline.
func (p *Poller) Wait(deadline rules.Time) (interrupted bool, err error) {
	late := p.Now() >= deadline
	if !late {
		yieldIfRealtime()
		var at unix.ItimerSpec // The zero value disarms the timer.
		if deadline != rules.MaxTime {
			at.Value = unix.NsecToTimespec(int64(min(deadline, math.MaxInt64)))
		}
		_, _, err := unix.RawSyscall6(unix.SYS_TIMERFD_SETTIME, uintptr(p.timer), unix.TFD_TIMER_ABSTIME, uintptr(unsafe.Pointer(&at)), 0, 0, 0)
		if err != 0 {
			return false, fmt.Errorf("set timer: %w", err)
		}
	}
	var failed error
	collect := func(epoll uintptr) {
		n, _, err := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, epoll, uintptr(unsafe.Pointer(&p.events)), uintptr(len(p.events)), 0, 0, 0)
		if p.ready = p.events[:0]; err != 0 {
			failed = err
			return
		}
		p.ready = p.events[:n]
	}
	err = p.conn.Read(func(epoll uintptr) bool {
		collect(epoll)
		return late || len(p.ready) > 0 || failed != nil
	})
	if interrupted = errors.Is(err, os.ErrDeadlineExceeded); interrupted {
		p.epoll.SetReadDeadline(time.Time{})
		err = p.conn.Control(collect) // Frequent interrupts must not starve input.
	}
	p.Look()
	return interrupted, errors.Join(err, failed)
}

// yieldIfRealtime lets other real-time daemons on this CPU that the same frame has woken run before this daemon's other
// goroutines. Under a normal policy, a yield would put the daemon behind every busy process after each of its steps.
func yieldIfRealtime() {
	policy, _, _ := unix.RawSyscall(unix.SYS_SCHED_GETSCHEDULER, 0, 0, 0)
	if policy &^= unix.SCHED_RESET_ON_FORK; policy == unix.SCHED_RR || policy == unix.SCHED_FIFO {
		unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0)
	}
}

// Look reads CLOCK_BOOTTIME. Now extrapolates from that reading, because a system call would take longer than most of
// the work that the daemon does when it wakes. The extrapolation stops while the host is suspended, so call Look again
// after sleeping.
func (p *Poller) Look() { p.bootTime, p.goTime = Now(), time.Now() }

// Now returns the current time, extrapolated from the last Look. Every Wait ends with a Look.
func (p *Poller) Now() rules.Time { return p.bootTime.Add(time.Since(p.goTime)) }

// Has reports whether a descriptor was readable or had an error when the last Wait returned.
func (p *Poller) Has(fd int) bool {
	for i := range p.ready {
		if p.ready[i].Fd == int32(fd) {
			return true
		}
	}
	return false
}

// Interrupt makes the wait in progress, or the next one, return. Any goroutine may call it at any time.
func (p *Poller) Interrupt() { p.epoll.SetReadDeadline(time.Unix(1, 0)) }

// Close must be called by the goroutine that calls Wait. Calling Interrupt afterwards is harmless.
func (p *Poller) Close() {
	p.epoll.Close() // This is safe for a nil file.
	if p.timer >= 0 {
		unix.Close(p.timer)
		p.timer = -1
	}
}

// Watcher receives netlink notifications about network changes.
type Watcher struct {
	FD  int
	buf [16 << 10]byte
}

// NewWatcher subscribes to the given unix.RTMGRP groups in the calling thread's network namespace.
func NewWatcher(groups uint32) (*Watcher, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("open a netlink socket: %w", err)
	}
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups}); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("subscribe to network changes: %w", err)
	}
	return &Watcher{FD: fd}, nil
}

// Clear discards all pending notifications, for callers that only need to know that something changed.
func (w *Watcher) Clear() {
	for {
		_, err := w.receive()
		if err != nil && !errors.Is(err, unix.ENOBUFS) && !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// Each calls handle with the type and body of every pending notification. It reports whether any were lost.
func (w *Watcher) Each(handle func(kind uint16, body []byte)) (lost bool) {
	for {
		n, err := w.receive()
		switch {
		case errors.Is(err, unix.ENOBUFS):
			lost = true
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return lost
		default:
			messages, err := syscall.ParseNetlinkMessage(w.buf[:n])
			lost = lost || err != nil
			for _, m := range messages {
				handle(m.Header.Type, m.Data)
			}
		}
	}
}

// receive never blocks, so it uses a raw system call, which avoids notifying Go's scheduler.
func (w *Watcher) receive() (int, error) {
	n, _, err := unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(w.FD), uintptr(unsafe.Pointer(&w.buf)), uintptr(len(w.buf)), unix.MSG_DONTWAIT, 0, 0)
	if err != 0 {
		return 0, err
	}
	return int(n), nil
}

// Close ends the watch.
func (w *Watcher) Close() error { return unix.Close(w.FD) }
