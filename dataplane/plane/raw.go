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

// rawSender sends Ethernet frames of one EtherType out of one interface. Only this file
// knows the package that does so, since that one has a successor (mdlayher/packet).
type rawSender struct {
	conn  *raw.Conn
	again time.Duration // that one of the writes may take once more
}

// openRaw opens a sender on the interface. It never receives: the package keeps its
// descriptor to itself, so nobody could wait for it together with others.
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

// rawAddr is a MAC address in the form that write takes.
func rawAddr(mac [6]byte) net.Addr { return &raw.Addr{HardwareAddr: mac[:]} }

// within bounds the time that the writes from now on may take together, and what one of them may take once more.
func (s *rawSender) within(d time.Duration) error {
	s.again = d
	return s.conn.SetWriteDeadline(time.Now().Add(d))
}

// write sends the frame with an Ethernet header before it. A deadline that passed while this thread had no processor
// says nothing of the queue, and kept the frame from leaving at all: so it is set anew, once.
func (s *rawSender) write(frame []byte, to net.Addr) error {
	_, err := s.conn.WriteTo(frame, to)
	if errors.Is(err, os.ErrDeadlineExceeded) && s.again > 0 {
		err = s.conn.SetWriteDeadline(time.Now().Add(s.again))
		if s.again = 0; err == nil {
			_, err = s.conn.WriteTo(frame, to)
		}
	}
	return err
}

func (s *rawSender) close() error { return s.conn.Close() }
