package daemon

import (
	"encoding/binary"
	"math"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// socketOwners maps the names of abstract Unix stream sockets, which start with "@", to the IDs of their users.
type socketOwners map[string]uint32

// unknownOwner is the user ID of a socket whose owner the kernel does not report.
const unknownOwner = math.MaxUint32

// listSockets returns at least the listening sockets of this network namespace, without connecting to them. Their
// owners are unknown before Linux 5.3, and without the module unix_diag.
func listSockets() (socketOwners, error) {
	if owners, err := listSocketsByDiag(); err == nil {
		return owners, nil
	}
	return listSocketsByProc()
}

// listSocketsByProc may also return names that no listener has, because a name can contain a space or a line break.
func listSocketsByProc() (socketOwners, error) {
	text, err := os.ReadFile("/proc/thread-self/net/unix")
	owners := socketOwners{}
	for word := range strings.FieldsSeq(string(text)) {
		if word[0] == '@' {
			owners[word] = unknownOwner
		}
	}
	return owners, err
}

// These constants come from linux/unix_diag.h. See sock_diag(7).
const (
	diagRequestSize = 24
	diagMessageSize = 16
	diagShowName    = 0x01
	diagShowUID     = 0x40
	diagName        = 0
	diagUID         = 7
)

func diagRequest() []byte {
	b := make([]byte, unix.NLMSG_HDRLEN+diagRequestSize)
	binary.NativeEndian.PutUint32(b, uint32(len(b)))
	binary.NativeEndian.PutUint16(b[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(b[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	request := b[unix.NLMSG_HDRLEN:]
	request[0] = unix.AF_UNIX
	binary.NativeEndian.PutUint32(request[4:], 1<<unix.BPF_TCP_LISTEN)
	binary.NativeEndian.PutUint32(request[12:], diagShowName|diagShowUID)
	return b
}

func listSocketsByDiag() (socketOwners, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	if _, err := unix.Write(fd, diagRequest()); err != nil {
		return nil, err
	}
	owners := socketOwners{}
	for buffer := make([]byte, 32<<10); ; {
		n, _, err := unix.Recvfrom(fd, buffer, unix.MSG_DONTWAIT) // Each read makes the kernel queue the next part.
		if err != nil {
			return nil, err
		}
		if isDone, err := owners.addMessages(buffer[:n]); isDone || err != nil {
			return owners, err
		}
	}
}

// addMessages adds the sockets in one part of the kernel's response, and reports whether that part was the last.
func (o socketOwners) addMessages(part []byte) (isDone bool, _ error) {
	messages, err := syscall.ParseNetlinkMessage(part)
	for _, m := range messages {
		if m.Header.Type == unix.NLMSG_DONE || m.Header.Type == unix.NLMSG_ERROR {
			if len(m.Data) >= 4 && binary.NativeEndian.Uint32(m.Data) != 0 {
				err = unix.Errno(-int32(binary.NativeEndian.Uint32(m.Data)))
			}
			return true, err
		}
		if len(m.Data) >= diagMessageSize && m.Data[1] == unix.SOCK_STREAM {
			o.addSocket(m.Data[diagMessageSize:])
		}
	}
	return false, err
}

// addSocket adds the socket that the netlink attributes in b describe, if it is abstract.
func (o socketOwners) addSocket(b []byte) {
	name, uid := "", uint32(unknownOwner)
	for len(b) >= unix.NLA_HDRLEN {
		size := int(binary.NativeEndian.Uint16(b))
		if size < unix.NLA_HDRLEN || size > len(b) {
			break
		}
		switch kind, value := binary.NativeEndian.Uint16(b[2:]), b[unix.NLA_HDRLEN:size]; {
		case kind == diagName:
			name = string(value)
		case kind == diagUID && len(value) == 4:
			uid = binary.NativeEndian.Uint32(value)
		}
		b = b[min(len(b), (size+unix.NLA_ALIGNTO-1)&^(unix.NLA_ALIGNTO-1)):]
	}
	if rest, isAbstract := strings.CutPrefix(name, "\x00"); isAbstract {
		o["@"+rest] = uid
	}
}
