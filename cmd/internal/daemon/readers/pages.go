// Package readers serves the two sockets of the mapped view. One hands out the pages (pages.go), and the other wakes
// the programs that wait for a change (waker.go). Package publish owns the format of the pages.
package readers

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/view/publish"
)

// These are the limits on connections whose descriptors the client has not received yet, in total and per user. The
// kernel charges such descriptors to the daemon's user, and sends no more once they exceed the limit on open files.
const (
	maxUnread        = 16384
	maxUnreadPerUser = 4096
)

// ServePages sends read-only descriptors of the pages to every client that connects to l, which should come from
// unixsock.Listen. When ctx is done, it closes l and returns nil. Failures to send go to the standard logger.
//
// While publish.CheckSharing fails, only root and this process's user get a page that is a BPF map.
func ServePages(ctx context.Context, l net.Listener, p publish.Pages) error {
	defer l.Close()
	pages, err := p.Share()
	if err != nil {
		return fmt.Errorf("share pages at %s: %w", l.Addr(), err)
	}
	defer pages.Close()
	unread := unixsock.NewQuota(unixsock.ShareOfDescriptors(4, maxUnread), unixsock.ShareOfDescriptors(16, maxUnreadPerUser))
	s := &pageServer{pages: pages, unread: unread}
	if err := unixsock.AcceptEach(ctx, l, func(c *net.UnixConn) { s.serve(ctx, c) }); err != nil {
		return fmt.Errorf("share pages at %s: %w", l.Addr(), err)
	}
	return nil
}

// pageServer holds the state of ServePages.
type pageServer struct {
	pages    *publish.SharedPages
	unread   *unixsock.Quota
	warnedAt time.Time
}

// serve answers a client and releases its connection. It does not block.
func (s *pageServer) serve(ctx context.Context, c *net.UnixConn) {
	switch p, err := unixsock.PeerOf(c); {
	case err != nil:
	case !unixsock.IsLimited(p.UID):
		s.send(c, true)
	case !s.unread.Acquire(p.UID):
		s.warn(fmt.Errorf("user %d gets none until earlier connections are read or closed, because too many are unread", p.UID))
	case !s.send(c, false):
		s.unread.Return(p.UID)
	default:
		go func() {
			awaitReceipt(ctx, c)
			unixsock.Release(c)
			s.unread.Return(p.UID)
		}()
		return
	}
	unixsock.Release(c)
}

// send sends the pages, and reports whether that has succeeded.
func (s *pageServer) send(c *net.UnixConn, isTrusted bool) bool {
	err := s.pages.Send(c, isTrusted)
	if err != nil && !errors.Is(err, unix.EPIPE) { // A client may disconnect at any time.
		s.warn(err)
	}
	return err == nil
}

// warn logs an error, at most once a minute because users can cause it.
func (s *pageServer) warn(err error) {
	if time.Since(s.warnedAt) >= time.Minute {
		s.warnedAt = time.Now()
		log.Printf("failed to send the pages of the mapped view: %v", err)
	}
}

// awaitReceipt ends the response, and waits until the client has read it or has closed its socket, or until ctx is
// done. A timeout would not help, because closing this end leaves the descriptors in the client's queue.
func awaitReceipt(ctx context.Context, c *net.UnixConn) {
	raw, err := c.SyscallConn()
	if errors.Join(err, c.CloseWrite(), c.CloseRead(), c.SetWriteDeadline(time.Time{})) != nil {
		return
	}
	defer context.AfterFunc(ctx, func() { _ = c.SetWriteDeadline(time.Now()) })()
	_ = raw.Write(unixsock.IsDrained)
}
