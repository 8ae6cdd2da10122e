package prober

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// A raw system call bypasses Go's scheduler, so it does not wake the runtime's monitor thread, whose polling costs CPU
// time. No other goroutine of the daemon runs until a raw call returns, so only a call that can never wait may be raw.
// Receiving is the only such call here. Even a nonblocking send waits if the kernel must reclaim memory for the packet.

// rawReceivesMax is the number of raw calls in a series. A longer series needs the monitor thread for preemption.
const rawReceivesMax = 64

// receive copies the next packet to buf, and returns the packet's full length. It returns false if no packet is queued.
// earlier is the number of packets that the caller has just read.
func (s *socket) receive(buf []byte, earlier int) (length int, ok bool) {
	// unix.Recvfrom would make a second system call to decode the sender's address.
	const flags = unix.MSG_TRUNC | unix.MSG_DONTWAIT
	var n uintptr
	var errno unix.Errno
	if earlier < rawReceivesMax {
		n, _, errno = unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(s.fd), uintptr(unsafe.Pointer(&buf[0])), uintptr(len(buf)), flags, 0, 0)
	} else {
		n, _, errno = unix.Syscall6(unix.SYS_RECVFROM, uintptr(s.fd), uintptr(unsafe.Pointer(&buf[0])), uintptr(len(buf)), flags, 0, 0)
	}
	if errno != 0 {
		return 0, errno != unix.EAGAIN // A socket reports other errors once, and packets may be queued behind them.
	}
	return int(n), true
}

// openSocket opens a nonblocking socket. unix.Socket would make a raw call, although the kernel may have to
// load the module of the address family.
func openSocket(family, kind, protocol int) (fd int, err error) {
	result, _, errno := unix.Syscall(unix.SYS_SOCKET, uintptr(family), uintptr(kind|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK), uintptr(protocol))
	if errno != 0 {
		return -1, errno
	}
	return int(result), nil
}
