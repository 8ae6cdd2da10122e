package plane

import (
	"errors"
	"fmt"
	"net"
	"os"
	"reflect"
	"syscall"
	"time"

	"github.com/mdlayher/raw" //lint:ignore SA1019 chosen by the project's owner; only this file would change with it
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// rawSender sends Ethernet frames of one EtherType on one interface. Only this file imports mdlayher/raw, so that it
// can easily be replaced by its successor, mdlayher/packet.
type rawSender struct {
	conn         *raw.Conn
	retryTimeout time.Duration // the timeout for one retry, or 0 once the retry is used
}

// openRaw opens a sender on the interface. The sender never receives, because package raw hides its descriptor, which
// therefore cannot be polled together with others.
func openRaw(link Link, etherType uint16) (*rawSender, error) {
	ifi := &net.Interface{Index: link.Index, Name: link.Name}
	drop := []bpf.RawInstruction{{Op: unix.BPF_RET | unix.BPF_K, K: 0}}
	conn, err := raw.ListenPacket(ifi, etherType, &raw.Config{LinuxSockDGRAM: true, Filter: drop})
	if err != nil {
		return nil, fmt.Errorf("open packet socket on %s (needs CAP_NET_RAW): %w", link.Name, err)
	}
	if err := setRawPriority(conn); err != nil {
		conn.Close()
		return nil, fmt.Errorf("set the priority of the packet socket on %s: %w", link.Name, err)
	}
	return &rawSender{conn: conn}, nil
}

// setRawPriority gives the frames of conn the socket priority Priority. Package raw has no option for that and hides
// its socket, so the socket is taken from a private field. The package is frozen, and TestFramesCarryPriority fails if
// the field ever moves.
func setRawPriority(conn *raw.Conn) error {
	field := reflect.ValueOf(conn).Elem().FieldByName("p").Elem().FieldByName("c")
	socket, err := reflect.NewAt(field.Type().Elem(), field.UnsafePointer()).Interface().(syscall.Conn).SyscallConn()
	if err != nil {
		return err
	}
	failed := socket.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY, Priority) })
	return errors.Join(failed, err)
}

// rawAddr converts a MAC address to the type that write takes.
func rawAddr(mac [6]byte) net.Addr { return &raw.Addr{HardwareAddr: mac[:]} }

// setTimeout limits the total time of the following writes to d, and allows one retry of the same length.
func (s *rawSender) setTimeout(d time.Duration) error {
	s.retryTimeout = d
	return s.conn.SetWriteDeadline(time.Now().Add(d))
}

// write sends the frame with an Ethernet header. If the deadline has passed, it retries once with a new deadline. The
// deadline may have expired while this thread was not running, in which case the queue is not full and the frame was
// never tried.
func (s *rawSender) write(frame []byte, to net.Addr) error {
	_, err := s.conn.WriteTo(frame, to)
	if errors.Is(err, unix.ENETDOWN) { // A packet socket reports once that its device was down, even if it is up again.
		_, err = s.conn.WriteTo(frame, to)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) && s.retryTimeout > 0 {
		err = s.conn.SetWriteDeadline(time.Now().Add(s.retryTimeout))
		if s.retryTimeout = 0; err == nil {
			_, err = s.conn.WriteTo(frame, to)
		}
	}
	return err
}

func (s *rawSender) close() error { return s.conn.Close() }
