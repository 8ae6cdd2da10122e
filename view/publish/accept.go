package publish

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

// retryingListener repeats Accept after an error that concerns only one connection or a lack of resources. Such an
// error must not end the daemon.
type retryingListener struct{ net.Listener }

// Accept implements net.Listener.
func (l retryingListener) Accept() (net.Conn, error) {
	for ; ; time.Sleep(acceptPause) {
		c, err := l.Listener.Accept()
		var errno unix.Errno
		if !errors.As(err, &errno) || errno == unix.EBADF || errno == unix.EINVAL || errno == unix.ENOTSOCK {
			return c, err
		}
	}
}

// acceptEach calls serve for one connection after another. serve must not block, and must pass the connection to
// unixconn.Release. When ctx is done, acceptEach closes l and returns nil.
func acceptEach(ctx context.Context, l net.Listener, serve func(*net.UnixConn)) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		c, err := retryingListener{l}.Accept()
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

// quota counts connections by user.
type quota struct {
	maxTotal, maxPerUser int

	mu    sync.Mutex
	total int
	users map[uint32]int
}

func newQuota(maxTotal, maxPerUser int) *quota {
	return &quota{maxTotal: maxTotal, maxPerUser: maxPerUser, users: map[uint32]int{}}
}

// acquire counts a connection, unless that exceeds a limit. Root is exempt.
func (q *quota) acquire(uid uint32) bool {
	if ofUser, total := q.add(uid, 1); uid == 0 || ofUser <= q.maxPerUser && total <= q.maxTotal {
		return true
	}
	q.add(uid, -1)
	return false
}

// count returns the number of a user's connections, and that of all users' connections.
func (q *quota) count(uid uint32) (ofUser, total int) { return q.add(uid, 0) }

// add changes the number of a user's connections, and returns the new numbers.
func (q *quota) add(uid uint32, n int) (ofUser, total int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.total += n
	if q.users[uid] += n; q.users[uid] == 0 {
		delete(q.users, uid)
	}
	return q.users[uid], q.total
}
