package unixsock

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// acceptPause is the time after which a failed Accept is repeated.
const acceptPause = 50 * time.Millisecond

// RetryingListener repeats Accept after an error that concerns only one connection or a lack of resources. Such an
// error must not end the daemon.
type RetryingListener struct{ net.Listener }

// Accept implements net.Listener.
func (l RetryingListener) Accept() (net.Conn, error) {
	for ; ; time.Sleep(acceptPause) {
		c, err := l.Listener.Accept()
		errno, ok := errors.AsType[unix.Errno](err)
		if !ok || errno == unix.EBADF || errno == unix.EINVAL || errno == unix.ENOTSOCK {
			return c, err
		}
	}
}

// AcceptEach calls serve for one connection after another. serve must not block, and must pass the connection to
// Release. When ctx is done, AcceptEach closes l and returns nil.
func AcceptEach(ctx context.Context, l net.Listener, serve func(*net.UnixConn)) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		c, err := RetryingListener{l}.Accept()
		switch u, isUnix := c.(*net.UnixConn); {
		case isUnix:
			serve(u)
		case err == nil:
			c.Close()
		case ctx.Err() != nil:
			return nil
		default:
			return err
		}
	}
}

// Quota counts connections by user.
type Quota struct {
	maxTotal, maxPerUser int

	mu    sync.Mutex
	total int
	users map[uint32]int
}

// NewQuota returns a Quota with the given limits.
func NewQuota(maxTotal, maxPerUser int) *Quota {
	return &Quota{maxTotal: maxTotal, maxPerUser: maxPerUser, users: map[uint32]int{}}
}

// Acquire counts a connection, unless that exceeds a limit. Root is exempt.
func (q *Quota) Acquire(uid uint32) bool {
	if ofUser, total := q.add(uid, 1); uid == 0 || ofUser <= q.maxPerUser && total <= q.maxTotal {
		return true
	}
	q.Return(uid)
	return false
}

// Return stops counting a connection that Acquire has counted.
func (q *Quota) Return(uid uint32) { q.add(uid, -1) }

// Count returns the number of a user's connections, and that of all users' connections.
func (q *Quota) Count(uid uint32) (ofUser, total int) { return q.add(uid, 0) }

// add changes the number of a user's connections, and returns the new numbers.
func (q *Quota) add(uid uint32, n int) (ofUser, total int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.total += n
	if q.users[uid] += n; q.users[uid] == 0 {
		delete(q.users, uid)
	}
	return q.users[uid], q.total
}

// A client can send descriptors to any Unix socket. Closing the socket closes those that it has not read, and that can
// block for as long as the client likes, for example with SO_LINGER. Linux 6.16 can refuse descriptors. On older
// kernels, connections with unread input are closed in the background.

// setPassRights sets SO_PASSRIGHTS, which the listener's connections inherit. It ignores an error, because the kernel
// may lack the option.
func setPassRights(l *net.UnixListener, value int) {
	if raw, err := l.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PASSRIGHTS, value) })
	}
}

var (
	// closing counts the connections that are being closed in the background. connectionGuard enforces the limits.
	closing = NewQuota(0, 0)
	// closeLanes limits the threads that blocked calls occupy. Each user has one lane, which few others share.
	closeLanes [64]sync.Mutex
)

// Release closes a client's connection without blocking.
func Release(c net.Conn) {
	u, isUnix := c.(*net.UnixConn)
	if !isUnix || !HasInput(u) {
		c.Close()
		return
	}
	_ = u.CloseWrite() // The client need not wait for the close.
	p, _ := PeerOf(u)
	closing.add(p.UID, 1)
	go func() {
		lane := &closeLanes[p.UID%uint32(len(closeLanes))]
		lane.Lock()
		defer lane.Unlock()
		c.Close()
		closing.add(p.UID, -1)
	}()
}

// HasInput forbids further input, and reports whether there is unread input. Only such input can carry descriptors.
func HasInput(c *net.UnixConn) (has bool) {
	_ = c.CloseRead()
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			unread, err := unix.IoctlGetInt(int(fd), unix.SIOCINQ)
			has = unread > 0 || err != nil
		})
	}
	return has
}

// IsDrained reports whether the socket's send queue is empty. It tolerates one byte, because the kernel wakes writers
// before it subtracts the last byte.
func IsDrained(fd uintptr) bool {
	n, err := unix.IoctlGetInt(int(fd), unix.SIOCOUTQ)
	return err != nil || n <= 1
}
