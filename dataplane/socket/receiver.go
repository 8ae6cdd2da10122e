package socket

import (
	"encoding/binary"
	"fmt"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// receiver is a socket on which frames arrive.
type receiver interface {
	// railNumber returns the receiver's rail.
	railNumber() int

	// descriptor returns the file descriptor to poll for input.
	descriptor() int

	// receive reads one frame into buf, and returns it with the sender's address. A reason other than ReasonNone means
	// that the frame is not for this host. The error is EAGAIN if no frame is queued.
	receive(buf *[receiveBufferLen]byte) (frame []byte, from unix.Sockaddr, why rules.Reason, err error)

	// answer sends a reply to the sender of a frame.
	answer(frame []byte, to unix.Sockaddr) error

	// close releases the resources that the transport does not own.
	close() error
}

// receiveBufferLen fits an Ethernet header, the longest ping, and one more byte to detect oversized packets.
const receiveBufferLen = plane.EtherHeader + wire.PaddedLenMax + 1

// udpReceiver receives on the transport's own socket. That socket is bound to this node's address, so the kernel has
// already checked each datagram's destination.
type udpReceiver struct {
	*plane.UDP
	rail int
}

func (u *udpReceiver) railNumber() int { return u.rail }

func (u *udpReceiver) descriptor() int { return u.Socket }

func (u *udpReceiver) close() error { return nil } // The transport owns the socket.

func (u *udpReceiver) receive(buf *[receiveBufferLen]byte) ([]byte, unix.Sockaddr, rules.Reason, error) {
	n, from, err := unix.Recvfrom(u.Socket, buf[:], unix.MSG_DONTWAIT)
	if err != nil {
		return nil, nil, rules.ReasonNone, err
	}
	return buf[:n], from, rules.ReasonNone, nil
}

func (u *udpReceiver) answer(frame []byte, to unix.Sockaddr) error { return u.Write(frame, to) }

// etherReceiver receives the frames of one EtherType on one interface. Replies are sent through the transport, whose
// own socket is send-only.
type etherReceiver struct {
	*plane.Ether
	rail   int
	socket int
}

func openEtherReceiver(e *plane.Ether, etherType uint16, rail int) (*etherReceiver, error) {
	protocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, etherType))
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open packet socket on %s (needs CAP_NET_RAW): %w", e.Link.Name, err)
	}
	if err := unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: e.Link.Index}); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("bind packet socket to %s: %w", e.Link.Name, err)
	}
	return &etherReceiver{e, rail, fd}, nil
}

func (e *etherReceiver) railNumber() int { return e.rail }

func (e *etherReceiver) descriptor() int { return e.socket }

func (e *etherReceiver) close() error { return unix.Close(e.socket) }

func (e *etherReceiver) receive(buf *[receiveBufferLen]byte) ([]byte, unix.Sockaddr, rules.Reason, error) {
	n, from, err := unix.Recvfrom(e.socket, buf[:], unix.MSG_DONTWAIT)
	if err != nil {
		return nil, nil, rules.ReasonNone, err
	}
	why := rules.ReasonBadDestination
	if ll, ok := from.(*unix.SockaddrLinklayer); ok && n >= plane.EtherHeader {
		why = e.checkDestination([6]byte(buf[:6]), ll.Pkttype)
	}
	return buf[min(n, plane.EtherHeader):n], from, why, nil
}

// checkDestination returns the reason why a frame is not for this host, or ReasonNone. If a frame's VLAN has no
// interface here, the kernel removes the tag and marks the frame PACKET_OTHERHOST regardless of its address.
func (e *etherReceiver) checkDestination(to [6]byte, kind uint8) rules.Reason {
	group := e.HasJoined(to)
	switch {
	case kind == unix.PACKET_HOST, kind == unix.PACKET_MULTICAST && group:
		return rules.ReasonNone
	case kind == unix.PACKET_OTHERHOST && (group || to == e.Link.MAC):
		return rules.ReasonVLANTagged
	}
	return rules.ReasonBadDestination
}

func (e *etherReceiver) answer(frame []byte, to unix.Sockaddr) error {
	return e.SendTo([6]byte(to.(*unix.SockaddrLinklayer).Addr[:6]), frame)
}

// enlargeReceiveBuffer makes room for a whole group's replies, which may arrive while the thread is not running.
func enlargeReceiveBuffer(fd int) error {
	const buf = 4 << 20
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, buf) == nil {
		return nil
	}
	// Without CAP_NET_ADMIN, the kernel caps the size at net.core.rmem_max.
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, buf); err != nil {
		return fmt.Errorf("set receive buffer: %w", err)
	}
	return nil
}
