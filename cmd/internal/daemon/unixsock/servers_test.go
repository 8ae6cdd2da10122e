package unixsock_test

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/readers"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// These are the API's limits on the connections that it serves for one user, and on those that get status 503.
const (
	maxConnsPerUser = 64
	maxRejections   = 16
)

// versionSource answers only requests for the version.
type versionSource struct{ apiserver.Source }

func (versionSource) Refresh(context.Context) {}

func (versionSource) Version() publish.VersionDocument { return publish.VersionDocument{} }

// services returns a function for each of the daemon's three sockets that serves a listener.
func services(t *testing.T) map[string]func(context.Context, net.Listener) error {
	const size = 4096
	page, err := unix.MemfdCreate("page", unix.MFD_CLOEXEC)
	must.Do(t, err)
	t.Cleanup(func() { unix.Close(page) })
	must.Do(t, unix.Ftruncate(page, size))
	pages := publish.Pages{View: page, ViewSize: size, Register: page, RegisterSize: size}
	return map[string]func(context.Context, net.Listener) error{
		"rollcall.sock": (&apiserver.Server{Source: versionSource{}}).Serve,
		"view.sock":     func(ctx context.Context, l net.Listener) error { return readers.ServePages(ctx, l, pages) },
		"wake.sock":     readers.NewWaker().Serve,
	}
}

// The user's descriptors are waiting before the daemon accepts them. On the API, they cover the connections that are
// served, those that get status 503, and those that are only closed.
func TestSlowDescriptorsBlockNoOtherUser(t *testing.T) {
	const user = 61234
	for name, serve := range services(t) {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(filepath.Dir(unixsock.PublicSocket(t)), name)
			l, _ := unixsock.ListenAsOnOldKernel(t, path)
			for i := range maxConnsPerUser + maxRejections + 4 {
				c, err := unixsock.DialAs(t, user, path)
				must.Do(t, err)
				if i == 0 || i >= maxConnsPerUser {
					unixsock.SendSlowDescriptor(t, c)
				}
				go io.Copy(io.Discard, c)
			}
			unixsock.Start(t, func(ctx context.Context) error { return serve(ctx, l) })
			unixsock.ExpectAnswer(t, 0, path)
			unixsock.ExpectAnswer(t, user+1, path)
			unixsock.Eventually(t, "a close blocks", func() bool { blocked, _ := unixsock.Closing.Count(user); return blocked > 0 })
		})
		unixsock.Eventually(t, "all connections are closed", func() bool { _, total := unixsock.Closing.Count(user); return total == 0 })
	}
}

// Without the limit, the user's connections would put 1,200 descriptors in flight, and the kernel allows 1,024.
func TestUnreadPagesAreLimitedForEachUser(t *testing.T) {
	const user = 61234
	var files unix.Rlimit
	must.Do(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &files))
	must.Do(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 1024, Max: files.Max}))
	defer unix.Setrlimit(unix.RLIMIT_NOFILE, &files)
	path, serve := publish.ViewSocket(unixsock.PublicSocket(t)), services(t)["view.sock"]
	l, err := unixsock.Listen(path)
	must.Do(t, err)
	unixsock.Start(t, func(ctx context.Context) error { return serve(ctx, l) })
	connect := func() (c *net.UnixConn, hasPages bool) {
		c, err := unixsock.DialAs(t, user, path)
		must.Do(t, err)
		raw, err := c.SyscallConn()
		must.Do(t, err)
		must.Do(t, raw.Read(func(fd uintptr) bool {
			n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK)
			hasPages = n > 0
			return err != unix.EAGAIN
		}))
		return c, hasPages
	}
	var unread []*net.UnixConn
	for range 600 {
		if c, hasPages := connect(); hasPages {
			unread = append(unread, c)
		}
	}
	if len(unread) != 1024/16 {
		t.Fatalf("%d unread connections got the pages, want %d", len(unread), 1024/16)
	}
	unixsock.ExpectAnswer(t, 0, path)
	unixsock.ExpectAnswer(t, user+1, path)
	getsPages := func() bool { _, hasPages := connect(); return hasPages }
	must.Do(t, unread[0].Close())
	unixsock.Eventually(t, "a closed connection no longer counts", getsPages)
	_, err = io.ReadAll(unread[1])
	must.Do(t, err)
	unixsock.Eventually(t, "a connection that was read no longer counts", getsPages)
}

// failingListener returns some errors before it accepts a connection.
type failingListener struct {
	net.Listener
	errs []error
}

func (l *failingListener) Accept() (net.Conn, error) {
	if len(l.errs) == 0 {
		return l.Listener.Accept()
	}
	err := &net.OpError{Op: "accept", Err: os.NewSyscallError("accept4", l.errs[0])}
	l.errs = l.errs[1:]
	return nil, err
}

func TestFailedAcceptEndsNoServer(t *testing.T) {
	for name, serve := range services(t) {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(filepath.Dir(unixsock.PublicSocket(t)), name)
			l, err := unixsock.Listen(path)
			must.Do(t, err)
			failing := &failingListener{l, []error{unix.ENOMEM, unix.ENOBUFS, unix.EMFILE, unix.ENFILE, unix.EPERM, unix.EPROTO}}
			unixsock.Start(t, func(ctx context.Context) error { return serve(ctx, failing) })
			unixsock.ExpectAnswer(t, 0, path)
		})
	}
}
