package daemon

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// lockInterface ensures that this process is the only rollcalld on an interface. The lock is an abstract Unix socket.
// Like the interface it belongs to the network namespace, and the kernel releases it however the process exits.
//
// Any user can take such a name, so only a holder that proves to be root or this daemon's user counts. Otherwise the
// daemon starts without this lock. Its ports and its pins still keep out a second daemon with the same configuration.
func lockInterface(iface string) (io.Closer, error) {
	name := "@rollcalld/" + iface
	for range lockAttempts {
		l, err := net.Listen("unix", name)
		if err == nil {
			go drainLock(l)
			return interfaceLock{l}, nil
		}
		if !errors.Is(err, unix.EADDRINUSE) {
			return nil, fmt.Errorf("lock interface %s: %w", iface, err)
		}
		if holder := listenerOf(name); holder != nil && (holder.Uid == 0 || int(holder.Uid) == os.Geteuid()) {
			return nil, fmt.Errorf("interface %s: another rollcalld (pid %d) is using it; stop that daemon first", iface, holder.Pid)
		}
		time.Sleep(lockRetryDelay)
	}
	return io.NopCloser(nil), nil
}

// interfaceLock is the socket of a lock that this process holds.
type interfaceLock struct{ socket io.Closer }

// Close releases the lock, and waits at most a second. The kernel frees the name first, but then closes the descriptors
// that clients have sent, which can block for as long as a user likes.
func (l interfaceLock) Close() error {
	closed := make(chan error, 1)
	go func() { closed <- l.socket.Close() }()
	select {
	case err := <-closed:
		return err
	case <-time.After(time.Second):
		return nil
	}
}

// The holder is checked several times, because a daemon may have bound the name and not be listening yet.
const (
	lockAttempts   = 5
	lockRetryDelay = 10 * time.Millisecond
)

// drainLock closes the connections with which other daemons identify the holder of a lock, until the lock is closed.
// Otherwise they would fill its queue. The pause limits the work that users can cause.
func drainLock(l net.Listener) {
	for ; ; time.Sleep(time.Second) {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			c.Close()
		}
	}
}

// listenerOf returns the credentials of the process that listens on a Unix socket, or nil if it accepts no connection.
func listenerOf(name string) (holder *unix.Ucred) {
	c, err := net.DialTimeout("unix", name, time.Second)
	if err != nil {
		return nil
	}
	defer c.Close()
	if raw, err := c.(*net.UnixConn).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
				holder = cred
			}
		})
	}
	return holder
}
