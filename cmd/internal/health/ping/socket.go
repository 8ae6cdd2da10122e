package ping

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// socket sends pings through the daemon's own transports, so they have the DSCP and priority of heartbeats. The peer is
// the transport's slot 0.
type socket struct {
	transport plane.Transport
	fd        int  // fd is the socket on which replies arrive.
	ownsFD    bool // ownsFD is false if the transport closes fd.
	frame     [wire.FrameLen + 1]byte
}

func openSocket(opt plane.Options, path Path) (*socket, error) {
	peer := rules.Peer{Rails: make([]rules.Endpoint, path.Rail+1)}
	peer.Rails[path.Rail] = rules.Endpoint{UDP: netip.AddrPortFrom(path.IP, opt.Port), MAC: path.MAC}
	open := openEther
	if path.MAC == [6]byte{} {
		open = openUDP
	}
	s, err := open(opt, path.Rail)
	if err != nil {
		return nil, err
	}
	s.transport.SetPeers(0, &rules.Roster{Entries: []rules.Entry{{Peer: peer}}})
	if err := unix.SetsockoptInt(s.fd, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1); err != nil {
		s.close()
		return nil, fmt.Errorf("set SO_TIMESTAMPNS: %w", err)
	}
	return s, nil
}

func openUDP(opt plane.Options, rail int) (*socket, error) {
	opt.Port = 0 // replies to an ephemeral port never reach this host's daemon
	u, err := plane.OpenUDP(&opt, rail)
	if err != nil {
		return nil, err
	}
	return &socket{transport: u, fd: u.Socket}, nil
}

func openEther(opt plane.Options, rail int) (*socket, error) {
	link, err := opt.Rails[rail].FindLink()
	if err != nil {
		return nil, err
	}
	e, err := plane.OpenEther(link, &opt, rail)
	if err != nil {
		return nil, err
	}
	s := &socket{transport: e}
	if s.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0); err == nil {
		s.ownsFD = true
		protocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, opt.EtherType))
		err = unix.Bind(s.fd, &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: link.Index})
	}
	if err != nil {
		s.close()
		return nil, fmt.Errorf("open a packet socket on %s: %w", link.Name, err)
	}
	return s, nil
}

func (s *socket) send(frame []byte) error {
	err := s.transport.Send(0, frame, rules.Of(0))
	if cause := errors.Unwrap(err); cause != nil {
		return cause // the slot's number means nothing to the user
	}
	return err
}

// receive returns the next frame and the wall-clock time of its arrival. The frame is nil if none came in time, and is
// valid until the next call.
func (s *socket) receive(timeout time.Duration) (frame []byte, arrived time.Time, err error) {
	limit := unix.NsecToTimespec(timeout.Nanoseconds())
	if _, err := unix.Ppoll([]unix.PollFd{{Fd: int32(s.fd), Events: unix.POLLIN}}, &limit, nil); err != nil && !errors.Is(err, unix.EINTR) {
		return nil, arrived, fmt.Errorf("wait for a reply: %w", err)
	}
	var stamp unix.Timespec
	control := make([]byte, unix.CmsgSpace(int(unsafe.Sizeof(stamp))))
	n, controlLen, _, _, err := unix.Recvmsg(s.fd, s.frame[:], control, unix.MSG_DONTWAIT)
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.ENETDOWN) {
		return nil, arrived, nil
	}
	if err != nil {
		return nil, arrived, fmt.Errorf("receive a reply: %w", err)
	}
	if messages, _ := unix.ParseSocketControlMessage(control[:controlLen]); len(messages) == 1 {
		copy(plane.BytesOf(&stamp), messages[0].Data)
	}
	return s.frame[:n], time.Unix(stamp.Unix()), nil
}

func (s *socket) close() {
	s.transport.Close()
	if s.ownsFD {
		unix.Close(s.fd)
	}
}
