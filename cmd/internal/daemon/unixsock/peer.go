package unixsock

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Peer holds the credentials of the process at the other end of a Unix socket, as reported by the kernel.
type Peer struct {
	PID    int
	UID    uint32
	GID    uint32
	Groups []uint32 // the supplementary groups
}

const invalidID = 1<<32 - 1

// Anonymous is the peer of a network connection. It has no privileges.
var Anonymous = Peer{UID: invalidID, GID: invalidID}

// IsLimited reports whether the limits for ordinary users apply to a user. They do not apply to root, to this process's
// user, or to a client on the network.
func IsLimited(uid uint32) bool { return uid != 0 && int(uid) != os.Geteuid() && uid != Anonymous.UID }

// Authorize returns an error with a remedy unless p is root or a member of the Unix group with the given name
// or number.
func Authorize(p Peer, name string) error {
	if p.UID == 0 {
		return nil
	}
	gid, err := accounts.groupID(name)
	if err != nil {
		return fmt.Errorf("not permitted for user %d: look up the group %s: %w; check the host's name service, or run it as root", p.UID, name, err)
	}
	return checkMembership(p, name, gid)
}

// checkMembership returns an error unless p is root or belongs to gid. A gid of invalidID means that the group does not
// exist.
func checkMembership(p Peer, group string, gid uint32) error {
	switch {
	case p.UID == 0:
		return nil
	case gid == invalidID:
		return fmt.Errorf("not permitted for user %d: run it as root, or create the group %s and join it", p.UID, group)
	case p.GID == gid || slices.Contains(p.Groups, gid):
		return nil
	}
	return fmt.Errorf("not permitted for user %d: run it as root or join the group %s", p.UID, group)
}

// PeerOf returns the credentials of the process at the other end of c.
func PeerOf(c net.Conn) (Peer, error) {
	u, ok := c.(*net.UnixConn)
	if !ok {
		return Peer{}, errors.New("read peer credentials: not a unix socket")
	}
	raw, err := u.SyscallConn()
	if err != nil {
		return Peer{}, fmt.Errorf("read peer credentials: %w", err)
	}
	var p Peer
	var failed error
	err = raw.Control(func(fd uintptr) {
		cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		if err != nil {
			failed = err
			return
		}
		p = Peer{PID: int(cred.Pid), UID: cred.Uid, GID: cred.Gid}
		p.Groups, failed = peerGroups(fd)
	})
	if err = errors.Join(err, failed); err != nil {
		return Peer{}, fmt.Errorf("read peer credentials: %w", err)
	}
	return p, nil
}

// peerGroups reads SO_PEERGROUPS, for which x/sys/unix has no wrapper.
func peerGroups(fd uintptr) ([]uint32, error) {
	groups := make([]uint32, 64)
	for {
		size := uint32(len(groups) * 4)
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_PEERGROUPS,
			uintptr(unsafe.Pointer(&groups[0])), uintptr(unsafe.Pointer(&size)), 0)
		switch errno {
		case 0:
			return groups[:size/4], nil
		case unix.ERANGE: // The kernel has stored the required size in size.
			if int(size/4) <= len(groups) || size > 1<<20 {
				return nil, errno
			}
			groups = make([]uint32, size/4)
		default:
			return nil, errno
		}
	}
}
