package prober

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// TestSlowCallsDoNotStopOtherGoroutines holds up each kind of system call in which the kernel can wait. Go's scheduler
// must know of the call, because it would otherwise run no other goroutine of the daemon until the call returns.
func TestSlowCallsDoNotStopOtherGoroutines(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A collection would wait for a raw call forever.
	for name, trap := range map[string]uint32{"socket": unix.SYS_SOCKET, "ioctl": unix.SYS_IOCTL, "sendmsg": unix.SYS_SENDMSG} {
		t.Run(name, func(t *testing.T) {
			n, _ := onLoopback(t)
			before := goroutinesInCalls()
			listener, done := make(chan int, 1), make(chan struct{})
			go func() {
				defer close(done)
				runtime.LockOSThread() // The thread is never unlocked, so its filter ends with it.
				fd := intercept(trap)
				if listener <- fd; fd >= 0 {
					n.Send(n.batch(1, true))
					n.Send(n.batch(1, false))
				}
			}()
			fd := <-listener
			if fd < 0 {
				t.Skip("needs seccomp with notifications")
			}
			defer func() { unix.Close(fd); <-done }()
			calls := 0
			superviseCalls(fd, done, func() {
				if calls++; goroutinesInCalls() <= before {
					t.Errorf("call %d bypasses the scheduler", calls)
				}
			})
			if calls == 0 {
				t.Error("the prober made no such call")
			}
		})
	}
}

// intercept makes a system call of the calling thread wait for the listener that it returns, or returns -1.
func intercept(trap uint32) int {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: trap, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	_ = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) // If this fails, seccomp fails too.
	fd, _, _ := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	return int(fd)
}

// superviseCalls calls during while each intercepted system call waits, until done is closed.
func superviseCalls(listener int, done <-chan struct{}, during func()) {
	for {
		select {
		case <-done:
			return
		default:
		}
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, _ = unix.Poll(ready, 10); ready[0].Revents&unix.POLLIN == 0 {
			continue
		}
		var notification [10]uint64 // This is struct seccomp_notif, which starts with its ID.
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener),
			unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&notification))); errno != 0 {
			continue // A signal has interrupted the call, which starts again.
		}
		during()
		response := struct {
			id, value    uint64
			errno, flags uint32
		}{id: notification[0], flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
		if errno == unix.EINVAL {
			return // Before Linux 5.5, a call cannot continue. It fails when the listener is closed.
		}
	}
}

// goroutinesInCalls returns the number of goroutines that the scheduler knows to be in a system call.
func goroutinesInCalls() uint64 {
	sample := []metrics.Sample{{Name: "/sched/goroutines/not-in-go:goroutines"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
