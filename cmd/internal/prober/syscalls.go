package prober

import (
	"encoding/binary"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"
)

// An ordinary system call wakes the Go runtime's monitor thread, whose polling would double the cost of a small batch.
// A raw call bypasses the scheduler, but no other goroutine of the daemon runs until it returns. Only sending and
// receiving on a nonblocking socket may therefore use raw calls, and only within these limits.
const (
	// rawCallsMax is the number of raw calls in a series. A longer series needs the monitor thread for preemption.
	rawCallsMax = 64
	// rawLengthMax is the length in bytes of the longest packet that a raw call sends. The kernel's buffer for such a
	// packet fits into one page. A longer one needs contiguous pages, for which the call may wait for memory compaction.
	rawLengthMax = 3 << 10
)

// call makes a system call, which bypasses Go's scheduler if raw is true.
//
//go:uintptrescapes
func call(raw bool, trap, a1, a2, a3, a4 uintptr) (result uintptr, errno unix.Errno) {
	if raw {
		result, _, errno = unix.RawSyscall6(trap, a1, a2, a3, a4, 0, 0)
	} else {
		result, _, errno = unix.Syscall6(trap, a1, a2, a3, a4, 0, 0)
	}
	return result, errno
}

// openSocket opens a nonblocking datagram socket. unix.Socket would make a raw call, although the kernel may have to
// load the module of the address family.
func openSocket(family int) (fd int, err error) {
	result, errno := call(false, unix.SYS_SOCKET, uintptr(family), unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0, 0)
	if errno != 0 {
		return -1, errno
	}
	return int(result), nil
}

func networkOrder(v uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, v))
}

// message holds the arguments of sendmsg. header points to one of the three addresses.
type message struct {
	header  unix.Msghdr
	payload unix.Iovec
	inet4   unix.RawSockaddrInet4
	inet6   unix.RawSockaddrInet6
	link    unix.RawSockaddrLinklayer
}

// addressUDP sets the destination. scope is the index of the device for a link-local IPv6 address.
func (m *message) addressUDP(to netip.AddrPort, scope uint32) {
	if port := networkOrder(to.Port()); to.Addr().Unmap().Is4() {
		m.inet4 = unix.RawSockaddrInet4{Family: unix.AF_INET, Port: port, Addr: to.Addr().As4()}
		m.header = unix.Msghdr{Name: (*byte)(unsafe.Pointer(&m.inet4)), Namelen: unix.SizeofSockaddrInet4}
	} else {
		m.inet6 = unix.RawSockaddrInet6{Family: unix.AF_INET6, Port: port, Addr: to.Addr().As16(), Scope_id: scope}
		m.header = unix.Msghdr{Name: (*byte)(unsafe.Pointer(&m.inet6)), Namelen: unix.SizeofSockaddrInet6}
	}
}

// addressEther sets the destination. protocol is the EtherType in network byte order.
func (m *message) addressEther(to [6]byte, device int, protocol uint16) {
	m.link = unix.RawSockaddrLinklayer{Family: unix.AF_PACKET, Protocol: protocol, Ifindex: int32(device), Halen: uint8(len(to))}
	copy(m.link.Addr[:], to[:])
	m.header = unix.Msghdr{Name: (*byte)(unsafe.Pointer(&m.link)), Namelen: unix.SizeofSockaddrLinklayer}
}

// send sends a packet to the destination. earlier is the number of packets that preceded it in its batch.
func (m *message) send(earlier, fd int, payload, control []byte) error {
	m.payload.Base, m.header.Iov, m.header.Control = &payload[0], &m.payload, unsafe.SliceData(control)
	m.payload.SetLen(len(payload))
	m.header.SetIovlen(1)
	m.header.SetControllen(len(control))
	raw := earlier < rawCallsMax && len(payload) <= rawLengthMax
	if _, errno := call(raw, unix.SYS_SENDMSG, uintptr(fd), uintptr(unsafe.Pointer(&m.header)), 0, 0); errno != 0 {
		return errno
	}
	return nil
}
