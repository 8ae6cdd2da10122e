package plane

import (
	"encoding/binary"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// AdmitOnlyDatagrams replaces the socket's filter with one that drops all input except datagrams.
func (u *UDP) AdmitOnlyDatagrams() error {
	const udpHeader = 8 // The filter of a UDP socket sees that header.
	return u.attachFilter([]unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: udpHeader},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: DatagramMagic, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: udpHeader + DatagramMax + 1}, // The extra byte reveals an oversized datagram.
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	})
}

func (u *UDP) attachFilter(filter []unix.SockFilter) error {
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.SetsockoptSockFprog(u.Socket, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, program); err != nil {
		return fmt.Errorf("attach a filter to the udp socket: %w", err)
	}
	return nil
}

// ServeDatagram reads one datagram into buf, passes it to serve, and sends the reply if there is one. It returns false
// if no datagram was queued. The calls never block, so raw system calls avoid waking Go's scheduler.
func (u *UDP) ServeDatagram(buf *[DatagramMax + 1]byte, serve func([]byte) (reply []byte)) bool {
	var from unix.RawSockaddrInet6 // This also has room for an IPv4 address.
	size := uint32(unix.SizeofSockaddrInet6)
	n, _, err := unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(u.Socket), uintptr(unsafe.Pointer(buf)), uintptr(len(buf)),
		unix.MSG_DONTWAIT, uintptr(unsafe.Pointer(&from)), uintptr(unsafe.Pointer(&size)))
	if err != 0 {
		return false
	}
	if reply := serve(buf[:n]); len(reply) > 0 { // A failed send is treated like packet loss.
		unix.RawSyscall6(unix.SYS_SENDTO, uintptr(u.Socket), uintptr(unsafe.Pointer(&reply[0])), uintptr(len(reply)),
			unix.MSG_DONTWAIT, uintptr(unsafe.Pointer(&from)), uintptr(size))
	}
	return true
}

// batchEntry has the layout of struct mmsghdr.
type batchEntry struct {
	header unix.Msghdr
	sent   uint32
}

// sendDatagrams sends the datagrams whose receivers have an address on this rail. It makes one system call, and one
// more after each datagram that the kernel refuses, and returns the number of those datagrams.
func (u *UDP) sendDatagrams(all []Datagram) (failed uint64) {
	batch, vectors := make([]batchEntry, 0, len(all)), make([]unix.Iovec, len(all))
	for i, d := range all {
		if u.rail >= len(d.To) || len(d.Bytes) == 0 {
			continue
		}
		name, size := rawSockaddr(u.sockaddr(d.To[u.rail].UDP))
		if name == nil {
			continue
		}
		vectors[i].Base = &d.Bytes[0]
		vectors[i].SetLen(len(d.Bytes))
		batch = append(batch, batchEntry{header: unix.Msghdr{Name: name, Namelen: size, Iov: &vectors[i], Iovlen: 1}})
	}
	for len(batch) > 0 {
		n, _, err := unix.RawSyscall6(unix.SYS_SENDMMSG, uintptr(u.Socket), uintptr(unsafe.Pointer(&batch[0])), uintptr(len(batch)),
			unix.MSG_DONTWAIT, 0, 0)
		if err != 0 { // The error belongs to the first datagram, which must not hold up the others.
			n = 1
			failed++
		}
		batch = batch[n:]
	}
	return failed
}

// rawSockaddr returns an IP address in the kernel's format, or nil for any other address.
func rawSockaddr(address unix.Sockaddr) (raw *byte, size uint32) {
	bigEndian := func(port int) uint16 { return binary.NativeEndian.Uint16([]byte{byte(port >> 8), byte(port)}) }
	switch a := address.(type) {
	case *unix.SockaddrInet4:
		four := &unix.RawSockaddrInet4{Family: unix.AF_INET, Port: bigEndian(a.Port), Addr: a.Addr}
		return (*byte)(unsafe.Pointer(four)), unix.SizeofSockaddrInet4
	case *unix.SockaddrInet6:
		six := &unix.RawSockaddrInet6{Family: unix.AF_INET6, Port: bigEndian(a.Port), Addr: a.Addr, Scope_id: a.ZoneId}
		return (*byte)(unsafe.Pointer(six)), unix.SizeofSockaddrInet6
	}
	return nil, 0
}

// EachUDP calls use with the UDP socket of each rail that has one. The socket stays open during the call, in which no
// other method of s may be called.
func (s *Senders) EachUDP(use func(*UDP)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.rails {
		switch t := t.(type) {
		case *UDP:
			use(t)
		case *Mixed:
			use(t.Above)
		}
	}
}

// SendDatagrams sends datagrams as DatagramCarrier describes.
func (s *Senders) SendDatagrams(all []Datagram) {
	s.EachUDP(func(u *UDP) { s.failedDatagrams.Add(u.sendDatagrams(all)) })
}

// FailedDatagrams returns the count that DatagramCounter describes.
func (s *Senders) FailedDatagrams() uint64 { return s.failedDatagrams.Load() }
