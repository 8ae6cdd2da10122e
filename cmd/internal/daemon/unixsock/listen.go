package unixsock

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// pathMax is the maximum length of a Unix socket path, in bytes.
const pathMax = 107

// Listen creates a Unix socket at path to which every user can connect. It creates the parent directory if necessary
// and replaces a stale socket. If another daemon is listening there, it returns an error that wraps ErrInUse and gives
// the daemon's PID if possible. Closing the listener removes the socket.
//
// Listen locks the file path+".lock" so that two daemons that start simultaneously cannot both succeed. The file is
// never removed, and has no effect while it is unlocked.
//
// If a user keeps connecting more than 1,000 times a second, the excess connections are delayed. If too many of them
// are waiting, the user temporarily loses the permission to connect. Root and this process's user are exempt.
func Listen(path string) (net.Listener, error) {
	if len(path) > pathMax {
		return nil, fmt.Errorf("listen on %s: the path is %d bytes long, the limit is %d; configure a shorter socket path",
			path, len(path), pathMax)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	lock, err := os.OpenFile(path+".lock", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, inUseError(path)
		}
		return nil, fmt.Errorf("listen on %s: lock: %w", path, err)
	}
	l, err := replaceSocket(path)
	if err != nil {
		unlockAndClose(lock)
		return nil, err
	}
	return &lockedListener{Listener: newConnectionGuard(l, path), lock: lock}, nil
}

// lockedListener holds the lock file until the listener is closed.
type lockedListener struct {
	net.Listener
	lock *os.File
}

func (l *lockedListener) Close() error {
	return errors.Join(l.Listener.Close(), unlockAndClose(l.lock))
}

// unlockAndClose releases a lock file. Closing it would not suffice, because a child process shares the lock between
// its fork and its exec.
func unlockAndClose(lock *os.File) error {
	if raw, err := lock.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Flock(int(fd), unix.LOCK_UN) }) // Close reports a closed file.
	}
	return lock.Close()
}

// replaceSocket creates a socket at path. It fails if the path is in use by a listening socket or by another kind of
// file.
func replaceSocket(path string) (*net.UnixListener, error) {
	switch info, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	case info.Mode().Type() != fs.ModeSocket:
		return nil, fmt.Errorf("listen on %s: the file exists and is not a socket; remove it or configure another socket path", path)
	default:
		c, err := net.DialTimeout("unix", path, time.Second)
		if err == nil {
			c.Close()
			return nil, inUseError(path)
		}
		if !errors.Is(err, unix.ECONNREFUSED) && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("listen on %s: check for another daemon: %w", path, err)
		}
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("listen on %s: remove the stale socket: %w", path, err)
		}
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", path, err)
	}
	setPassRights(l, 0)
	if err := os.Chmod(path, 0o666); err != nil {
		l.Close()
		return nil, fmt.Errorf("listen on %s: set the socket's permissions: %w", path, err)
	}
	return l, nil
}

// ErrInUse is wrapped by the error from Listen if another daemon is using the socket.
var ErrInUse = errors.New("another daemon is running there")

// inUseError returns the error for a socket that is in use, with the PID of its daemon if that is available.
func inUseError(path string) error {
	c, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return fmt.Errorf("listen on %s: %w; stop it or configure another socket path", path, ErrInUse)
	}
	defer c.Close()
	p, err := PeerOf(c)
	if err != nil {
		return fmt.Errorf("listen on %s: %w; stop it or configure another socket path", path, ErrInUse)
	}
	return fmt.Errorf("listen on %s: %w (pid %d); stop it or configure another socket path", path, ErrInUse, p.PID)
}

// ShareOfDescriptors returns the given fraction of this process's limit on descriptors, but no more than most. Local
// clients must not use up the descriptors that the daemon needs for other daemons.
func ShareOfDescriptors(divisor, most uint64) int {
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) != nil {
		return int(most)
	}
	return int(min(most, files.Cur/divisor))
}
