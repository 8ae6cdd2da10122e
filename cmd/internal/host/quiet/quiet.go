// Package quiet provides a timer and a reader that leave the Go runtime's monitor thread asleep.
//
// A Go timer or an ordinary system call wakes that thread, which then polls every 20 µs until the process is idle
// again. For short periodic work at real-time priority, the polling costs about as much CPU time as the work. The
// monitor thread also preempts goroutines, so work that uses this package must be short or call AllowPreemption.
//
// No other goroutine of the daemon runs during a raw system call, so this package makes only calls that cannot block.
// It has no writer, because even a nonblocking write waits if the kernel must reclaim memory.
package quiet

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// AllowPreemption wakes the monitor thread until the process is idle again, so that long work cannot keep other
// goroutines from running.
func AllowPreemption() { _, _, _ = unix.Syscall(unix.SYS_GETPID, 0, 0, 0) }

// Reader returns a reader for a connection, whose deadlines still apply. If the connection is not a socket, Reader
// returns it unchanged.
func Reader(conn net.Conn) io.Reader {
	if c, ok := conn.(syscall.Conn); ok {
		if raw, err := c.SyscallConn(); err == nil {
			return stream{raw}
		}
	}
	return conn
}

type stream struct{ conn syscall.RawConn }

// Read implements io.Reader.
func (s stream) Read(p []byte) (int, error) {
	n, err := read(s.conn, unix.SYS_RECVFROM, p)
	if n == 0 && err == nil && len(p) > 0 {
		return 0, io.EOF
	}
	return n, err
}

// read makes the system call recvfrom or read, as soon as the descriptor is ready. MSG_DONTWAIT keeps a socket from
// blocking even if another holder of its descriptor has cleared O_NONBLOCK. The call read ignores that argument.
func read(conn syscall.RawConn, call uintptr, p []byte) (int, error) {
	var n uintptr
	var errno syscall.Errno
	err := conn.Read(func(fd uintptr) bool {
		n, _, errno = unix.RawSyscall6(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)), unix.MSG_DONTWAIT, 0, 0)
		return errno != unix.EAGAIN
	})
	if err != nil {
		return 0, err
	} else if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// Timer signals C when it expires. Unlike with time.Timer, Reset does not withdraw an expiry that has already happened.
type Timer struct {
	C chan struct{}

	fd       int
	file     *os.File    // file owns fd, which is a timerfd. It is nil if the kernel refused to create or poll one.
	fallback *time.Timer // fallback takes the place of a missing file.
}

// NewTimer returns a Timer that expires after d. The caller must close it.
func NewTimer(d time.Duration) *Timer {
	t := &Timer{C: make(chan struct{}, 1)}
	// unix.TimerfdCreate would make a raw call, although it allocates memory in the kernel.
	fd, _, errno := unix.Syscall(unix.SYS_TIMERFD_CREATE, unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK, 0)
	if errno == 0 {
		t.fd, t.file = int(fd), os.NewFile(fd, "timer")
	}
	if errno != 0 || t.file.SetReadDeadline(time.Time{}) != nil { // A file that cannot be polled has no deadlines.
		t.file.Close() // A nil file only returns an error.
		t.file, t.fallback = nil, time.AfterFunc(d, t.signal)
		return t
	}
	t.Reset(d)
	go t.forward()
	return t
}

// forward signals C for each expiry, until the file is closed.
func (t *Timer) forward() {
	timer, err := t.file.SyscallConn()
	for count := make([]byte, 8); err == nil; {
		if _, err = read(timer, unix.SYS_READ, count); err != nil {
			return
		}
		t.signal()
	}
}

func (t *Timer) signal() {
	select {
	case t.C <- struct{}{}:
	default:
	}
}

// Reset makes the timer expire after d. It must not be called after Close.
func (t *Timer) Reset(d time.Duration) {
	if t.file == nil {
		t.fallback.Reset(d)
		return
	}
	after := unix.ItimerSpec{Value: unix.NsecToTimespec(max(d.Nanoseconds(), 1))} // Zero would disarm the timer.
	// The call fails only for invalid arguments.
	_, _, _ = unix.RawSyscall6(unix.SYS_TIMERFD_SETTIME, uintptr(t.fd), 0, uintptr(unsafe.Pointer(&after)), 0, 0, 0)
}

// Close releases the timer.
func (t *Timer) Close() {
	if t.file == nil {
		t.fallback.Stop()
		return
	}
	t.file.Close()
}

// AfterFunc calls f after d, unless stop is called first. The caller must call stop, which waits until f has returned.
// Use it for a timeout of periodic work, because a Go timer can wake the process even though it was stopped.
func AfterFunc(d time.Duration, f func()) (stop func()) {
	timer, stopped := NewTimer(d), make(chan struct{})
	go func() {
		select {
		case <-timer.C:
			f()
			<-stopped
		case <-stopped:
		}
	}()
	return func() {
		stopped <- struct{}{}
		timer.Close()
	}
}
