package readers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/daemon/unixsock"
)

// These are the limits on the watchers that the daemon wakes, in total and per user. Further watchers poll.
const (
	maxWatchers        = 4096
	maxWatchersPerUser = 1024
)

// sweepPause is the least time between two searches for closed connections. A search polls every connection, so a
// client must not be able to cause one with each connection attempt.
const sweepPause = time.Second

// Waker holds the connections of watchers. A connection has no goroutine, so that it costs the daemon almost no memory.
// The Waker notices that a watcher has disconnected when it next writes to the connection, or when it needs the space.
type Waker struct {
	maxTotal, maxPerUser int
	swept                time.Time // the time of the last search for closed connections; used only by add

	pending chan struct{} // holds one element if the watchers must be woken
	active  atomic.Bool   // whether there are any connections

	mu    sync.Mutex
	conns []watcherConn
}

type watcherConn struct {
	fd  int
	uid uint32
}

// NewWaker returns a Waker without watchers.
func NewWaker() *Waker {
	return &Waker{maxTotal: unixsock.ShareOfDescriptors(4, maxWatchers), maxPerUser: maxWatchersPerUser, pending: make(chan struct{}, 1)}
}

// Wake makes every publish.Watcher check the view and its lease. The daemon must call it after publishing a view, and
// when the lease ends or returns. It does not block, and it is safe for concurrent use.
func (w *Waker) Wake() {
	if w.active.Load() {
		select {
		case w.pending <- struct{}{}:
		default:
		}
	}
}

// Serve sends one byte to every client that connects to l, and another after each call of Wake. The listener should
// come from unixsock.Listen. When ctx is done, Serve closes l and all connections, and returns nil.
func (w *Waker) Serve(ctx context.Context, l net.Listener) error {
	accepted := make(chan error, 1)
	go func() {
		accepted <- unixsock.AcceptEach(ctx, l, func(c *net.UnixConn) { w.add(c); unixsock.Release(c) })
	}()
	for {
		select {
		case <-w.pending:
			w.keep(watcherConn.wake)
		case err := <-accepted:
			w.keep(func(watcherConn) bool { return false })
			if err != nil {
				return fmt.Errorf("accept watchers at %s: %w", l.Addr(), err)
			}
			return nil
		}
	}
}

// add stores a copy of the connection's descriptor, unless a limit is reached.
func (w *Waker) add(c *net.UnixConn) {
	peer, err := unixsock.PeerOf(c)
	if err != nil {
		return
	}
	if !w.hasSpace(peer.UID) && time.Since(w.swept) >= sweepPause {
		w.swept = time.Now()
		w.keep(watcherConn.isConnected)
	}
	if !w.hasSpace(peer.UID) {
		return
	}
	conn := watcherConn{uid: peer.UID}
	if conn.fd, err = detach(c); err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conns = append(w.conns, conn)
	w.active.Store(true)
	conn.wake()
}

// detach returns a copy of the connection's descriptor. It also limits the kernel memory that a client can hold by
// writing, or by not reading. It refuses a client that has already written, because unread data can carry descriptors,
// which the daemon would keep open.
func detach(c *net.UnixConn) (fd int, err error) {
	if unixsock.HasInput(c) {
		return -1, errors.New("the watcher has sent data")
	}
	if err := c.SetWriteBuffer(1); err != nil { // The kernel rounds this up to its minimum.
		return -1, err
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return -1, err
	}
	failed := raw.Control(func(own uintptr) { fd, err = unix.FcntlInt(own, unix.F_DUPFD_CLOEXEC, 0) })
	if failed != nil {
		return -1, failed
	}
	return fd, err
}

func (w *Waker) hasSpace(uid uint32) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	ofUser := 0
	for _, c := range w.conns {
		if c.uid == uid {
			ofUser++
		}
	}
	return len(w.conns) < w.maxTotal && ofUser < w.maxPerUser
}

// keep calls f for every connection, and closes the connections for which it returns false.
func (w *Waker) keep(f func(watcherConn) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conns = slices.DeleteFunc(w.conns, func(c watcherConn) bool {
		if f(c) {
			return false
		}
		unix.Close(c.fd)
		return true
	})
	w.active.Store(len(w.conns) > 0)
}

// wake sends one byte and reports whether the connection is still usable. A full buffer is harmless, because the unread
// bytes wake the watcher.
func (c watcherConn) wake() bool {
	err := unix.Send(c.fd, []byte{0}, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
	return err == nil || err == unix.EAGAIN
}

func (c watcherConn) isConnected() bool {
	fds := []unix.PollFd{{Fd: int32(c.fd)}}
	_, err := unix.Poll(fds, 0)
	return err != nil || fds[0].Revents&unix.POLLHUP == 0
}
