//go:build strictloop

package daemon

import (
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// With the build tag strictloop, the event loop runs on a thread whose seccomp filter allows only system calls that
// cannot wait for a lock of the kernel, a disk or a name service. Any other call ends the daemon with SIGSYS and a
// stack trace. TestLoopMakesNoBlockingCall uses such a build.

// allowedCalls are allowed with any arguments.
var allowedCalls = []uint32{
	// Go's runtime:
	unix.SYS_FUTEX, unix.SYS_SCHED_YIELD, unix.SYS_NANOSLEEP, unix.SYS_MMAP, unix.SYS_MUNMAP, unix.SYS_MADVISE, unix.SYS_PRCTL,
	unix.SYS_GETPID, unix.SYS_GETTID, unix.SYS_TGKILL, unix.SYS_RT_SIGRETURN, unix.SYS_RT_SIGPROCMASK, unix.SYS_RT_SIGACTION,
	unix.SYS_RESTART_SYSCALL, unix.SYS_GETRANDOM, unix.SYS_SIGALTSTACK, unix.SYS_EXIT, unix.SYS_EXIT_GROUP,
	// Clocks, waiting and CPUs:
	unix.SYS_CLOCK_GETTIME, unix.SYS_TIMERFD_SETTIME, unix.SYS_EPOLL_PWAIT, unix.SYS_EPOLL_CTL, unix.SYS_GETCPU,
	unix.SYS_SCHED_GETAFFINITY, unix.SYS_SCHED_SETAFFINITY, unix.SYS_SCHED_GETSCHEDULER,
	// Frames, datagrams, and the listener for a new address. No socket of the loop blocks, and none is a netlink socket.
	unix.SYS_SENDTO, unix.SYS_SENDMMSG, unix.SYS_RECVFROM, unix.SYS_GETSOCKOPT, unix.SYS_SETSOCKOPT,
	unix.SYS_BIND, unix.SYS_LISTEN, unix.SYS_GETSOCKNAME, unix.SYS_CLOSE,
}

// allowedWith are allowed if one argument has a certain value.
var allowedWith = []struct{ call, argument, value uint32 }{
	{unix.SYS_BPF, 0, unix.BPF_PROG_TEST_RUN}, {unix.SYS_BPF, 0, unix.BPF_MAP_LOOKUP_ELEM}, {unix.SYS_BPF, 0, unix.BPF_MAP_UPDATE_ELEM},
	{unix.SYS_SOCKET, 0, unix.AF_INET}, {unix.SYS_SOCKET, 0, unix.AF_INET6},
	{unix.SYS_SENDMSG, 2, unix.MSG_DONTWAIT}, // The socket data plane answers a ping in its traffic class.
	{unix.SYS_WRITE, 2, 8},                   // The runtime wakes its poller through an eventfd.
	{unix.SYS_WRITE, 0, 2},                   // The runtime prints the stack trace.
}

func init() {
	confined = func(loop func() error) error {
		done := make(chan error)
		go func() {
			runtime.LockOSThread() // The runtime creates no thread from a locked one, so none inherits the filter.
			filterThread()
			done <- loop()
		}()
		return <-done
	}
}

// filterThread installs the filter on the calling thread.
func filterThread() {
	const load, equal, ret = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ, unix.BPF_RET | unix.BPF_K
	const arguments = 16 // their offset in struct seccomp_data, which starts with the number of the call
	allow := unix.SockFilter{Code: ret, K: unix.SECCOMP_RET_ALLOW}
	filter := []unix.SockFilter{{Code: load}}
	for _, call := range allowedCalls {
		filter = append(filter, unix.SockFilter{Code: equal, K: call, Jf: 1}, allow)
	}
	for _, c := range allowedWith {
		filter = append(filter, unix.SockFilter{Code: load}, unix.SockFilter{Code: equal, K: c.call, Jf: 3},
			unix.SockFilter{Code: load, K: arguments + 8*c.argument}, unix.SockFilter{Code: equal, K: c.value, Jf: 1}, allow)
	}
	filter = append(filter, unix.SockFilter{Code: ret, K: unix.SECCOMP_RET_TRAP})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, err := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); err != 0 {
		panic(err)
	}
}
