package daemon

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/host/unixconn"
)

// lockInterface ensures that this process is the only rollcalld on an interface. The lock is an abstract Unix socket.
// Like the interface it belongs to the network namespace, and the kernel releases it however the process exits.
//
// Any user can take such a name, so the name alone decides nothing. Each daemon first listens, with a random suffix if
// the name is taken, and then looks for another listener that belongs to root or to its own user. Of two daemons, at
// least the later one therefore finds the other. isAlone is false if the owner of a listener remains unknown.
func lockInterface(iface string, list func() (socketOwners, error)) (_ io.Closer, isAlone bool, _ error) {
	name := "@rollcalld/" + iface
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: name})
	if errors.Is(err, unix.EADDRINUSE) {
		l, err = net.ListenUnix("unix", &net.UnixAddr{Name: name + "/" + rand.Text()})
	}
	if err != nil {
		return nil, false, fmt.Errorf("lock interface %s: %w", iface, err)
	}
	unixconn.RefuseDescriptors(l)
	go drainLock(l)
	listed, unlisted := list()
	owners := socketOwners{name: unknownOwner} // The kernel can skip a socket if another is closed during the listing.
	maps.Copy(owners, listed)
	delete(owners, l.Addr().String())
	if isAlone, err = checkRivals(name, owners); err != nil {
		interfaceLock{l}.Close()
		return nil, false, fmt.Errorf("interface %s: %w", iface, err)
	}
	return interfaceLock{l}, isAlone && unlisted == nil, nil
}

// checkRivals returns an error if a daemon listens on the lock's name, with or without a suffix.
func checkRivals(lock string, owners socketOwners) (isAlone bool, _ error) {
	isAlone = true
	for name, uid := range owners {
		if name != lock && !strings.HasPrefix(name, lock+"/") || uid != unknownOwner && !mayRunDaemon(uid) {
			continue
		}
		switch holder, err := listenerOf(name); {
		case errors.Is(err, unix.ECONNREFUSED): // The listener has gone.
		case holder != nil && mayRunDaemon(holder.Uid):
			return false, fmt.Errorf("another rollcalld (pid %d) is using it; stop that daemon first", holder.Pid)
		case holder != nil:
		case uid != unknownOwner:
			return false, fmt.Errorf("another rollcalld is using it; stop that daemon first; `ss -xlp` shows its pid next to %s", name)
		default:
			isAlone = false
		}
	}
	return isAlone, nil
}

func mayRunDaemon(uid uint32) bool { return uid == 0 || int(uid) == os.Geteuid() }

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

// listenerOf returns the credentials of the process that listens on a Unix socket. It fails if the socket's queue is
// full, which any user can cause.
func listenerOf(name string) (*unix.Ucred, error) {
	c, err := net.DialTimeout("unix", name, time.Second)
	if err != nil {
		return nil, err
	}
	defer unixconn.Release(c)
	return unixconn.Peer(c.(*net.UnixConn)), nil
}
