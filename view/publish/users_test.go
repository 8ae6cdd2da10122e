package publish

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// These tests check what docs/reference/local-access.md promises about the local sockets.

const patience = 10 * time.Second

// publicSocket returns the path of an API socket that other users can reach. It is on a tmpfs, as /run is.
func publicSocket(t *testing.T) string {
	t.Helper()
	must.NeedRoot(t, "needs root to connect as other users")
	dir, err := os.MkdirTemp("/dev/shm", "rollcall-test")
	must.Do(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	must.Do(t, os.Chmod(dir, 0o755))
	return filepath.Join(dir, "rollcall.sock")
}

func dialAs(t *testing.T, uid uintptr, path string) (c *net.UnixConn, err error) {
	err = asUser(uid, func() (err error) {
		c, err = net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: path})
		return err
	})
	if err == nil {
		t.Cleanup(func() { c.Close() })
		err = c.SetDeadline(time.Now().Add(patience))
	}
	return c, err
}

func openAs(uid uintptr, socket string) error {
	return asUser(uid, func() error { _, err := Open(socket); return err })
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for began := time.Now(); !holds(); time.Sleep(time.Millisecond) {
		if time.Since(began) > patience {
			t.Fatal("timed out waiting until", what)
		}
	}
}

// sendSlowDescriptor sends a TCP socket whose last close blocks until the test ends.
func sendSlowDescriptor(t *testing.T, c *net.UnixConn) {
	t.Helper()
	sink, err := net.Listen("tcp", "127.0.0.1:0") // The sink never reads, and closing it resets the connection.
	must.Do(t, err)
	t.Cleanup(func() { sink.Close() })
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must.Do(t, err)
	defer unix.Close(fd)
	// The sink's buffer must be too small for the queued data, or the close would stop blocking once that has arrived.
	must.Do(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 256<<10))
	must.Do(t, unix.Connect(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: sink.Addr().(*net.TCPAddr).Port}))
	for data := make([]byte, 1<<16); unix.Send(fd, data, unix.MSG_DONTWAIT) == nil; {
	}
	must.Do(t, unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1, Linger: 60}))
	_, _, err = c.WriteMsgUnix([]byte("x"), unix.UnixRights(fd), nil)
	must.Do(t, err)
}

// listenAsOnOldKernel is like Listen, but clients can send descriptors.
func listenAsOnOldKernel(t *testing.T, path string) (net.Listener, *connectionGuard) {
	l, err := Listen(path)
	must.Do(t, err)
	guard := l.(*lockedListener).Listener.(*connectionGuard)
	setPassRights(guard.UnixListener, 1)
	return l, guard
}

// start runs serve until the test ends, and requires it to return in time.
func start(t *testing.T, serve func(context.Context) error) {
	served := make(chan error, 1)
	go func() { served <- serve(t.Context()) }()
	t.Cleanup(func() {
		select {
		case err := <-served:
			must.Do(t, err)
		case <-time.After(patience):
			t.Error("the server does not stop")
		}
	})
}

// services returns a function for each of the daemon's three sockets that serves a listener.
func services(t *testing.T) map[string]func(context.Context, net.Listener) error {
	h := newHost(t)
	h.stop()
	return map[string]func(context.Context, net.Listener) error{
		"rollcall.sock": (&Server{Source: &fakeSource{}}).Serve,
		"view.sock":     func(ctx context.Context, l net.Listener) error { return ServePages(ctx, l, h.pages) },
		"wake.sock":     h.ServeWatchers,
	}
}

// expectAnswer requires that a socket answers a user.
func expectAnswer(t *testing.T, uid uintptr, path string) {
	t.Helper()
	c, err := dialAs(t, uid, path)
	must.Do(t, err)
	if filepath.Base(path) == "rollcall.sock" {
		_, err = io.WriteString(c, "GET /v1/version HTTP/1.0\r\n\r\n")
		must.Do(t, err)
	}
	if _, err := c.Read(make([]byte, 1)); err != nil {
		t.Errorf("user %d gets no answer from %s: %v", uid, path, err)
	}
}

// The user's descriptors are waiting before the daemon accepts them. On the API, they cover the connections that are
// served, those that get status 503, and those that are only closed.
func TestSlowDescriptorsBlockNoOtherUser(t *testing.T) {
	const user = 61234
	for name, serve := range services(t) {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(filepath.Dir(publicSocket(t)), name)
			l, _ := listenAsOnOldKernel(t, path)
			for i := range maxConnsPerUser + maxRejections + 4 {
				c, err := dialAs(t, user, path)
				must.Do(t, err)
				if i == 0 || i >= maxConnsPerUser {
					sendSlowDescriptor(t, c)
				}
				go io.Copy(io.Discard, c)
			}
			start(t, func(ctx context.Context) error { return serve(ctx, l) })
			expectAnswer(t, 0, path)
			expectAnswer(t, user+1, path)
			eventually(t, "a close blocks", func() bool { blocked, _ := closing.count(user); return blocked > 0 })
		})
		eventually(t, "all connections are closed", func() bool { _, total := closing.count(user); return total == 0 })
	}
}

func TestSlowDescriptorDoesNotBlockClosingTheListener(t *testing.T) {
	path := publicSocket(t)
	l, _ := listenAsOnOldKernel(t, path)
	c, err := dialAs(t, 61234, path)
	must.Do(t, err)
	sendSlowDescriptor(t, c)
	if began := time.Now(); l.Close() != nil || time.Since(began) > patience {
		t.Errorf("Close failed or took %v", time.Since(began))
	}
}

func TestUserWhoseConnectionsCannotBeClosedIsDenied(t *testing.T) {
	const user = 61234
	path := ViewSocket(publicSocket(t))
	l, guard := listenAsOnOldKernel(t, path)
	if _, err := unix.Getxattr(path, aclAttribute, nil); errors.Is(err, unix.EOPNOTSUPP) {
		must.SkipForHost(t, "needs a kernel with ACLs on tmpfs")
	}
	guard.maxDelayed = 2
	for range guard.maxDelayed + 1 {
		c, err := dialAs(t, user, path)
		must.Do(t, err)
		sendSlowDescriptor(t, c)
	}
	start(t, func(ctx context.Context) error {
		return acceptEach(ctx, l, func(c *net.UnixConn) { _, _ = c.Write([]byte{0}); release(c) })
	})
	expectAnswer(t, 0, path)
	guard.readmit(user)
	if _, err := dialAs(t, user, path); !errors.Is(err, unix.EACCES) {
		t.Errorf("a further connection gives %v", err)
	}
}

func TestListenerRefusesDescriptorsIfTheKernelCan(t *testing.T) {
	path := publicSocket(t)
	l, err := Listen(path)
	must.Do(t, err)
	defer l.Close()
	c, err := dialAs(t, 61234, path)
	must.Do(t, err)
	f, err := c.File()
	must.Do(t, err)
	defer f.Close()
	if _, err := unix.GetsockoptInt(int(f.Fd()), unix.SOL_SOCKET, unix.SO_PASSRIGHTS); err != nil {
		must.SkipForHost(t, "needs a kernel with SO_PASSRIGHTS")
	}
	if _, _, err := c.WriteMsgUnix([]byte("x"), unix.UnixRights(0), nil); !errors.Is(err, unix.EPERM) {
		t.Errorf("sending a descriptor gives %v", err)
	}
}

// Without the limit, the user's connections would put 1,200 descriptors in flight, and the kernel allows 1,024.
func TestUnreadPagesAreLimitedForEachUser(t *testing.T) {
	const user = 61234
	var files unix.Rlimit
	must.Do(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &files))
	must.Do(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 1024, Max: files.Max}))
	defer unix.Setrlimit(unix.RLIMIT_NOFILE, &files)
	h := newHost(t, func(h *host) { h.socket = publicSocket(t) })
	connect := func() (c *net.UnixConn, hasPages bool) {
		c, err := dialAs(t, user, ViewSocket(h.socket))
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
	must.Do(t, errors.Join(openAs(0, h.socket), openAs(user+1, h.socket)))
	getsPages := func() bool { _, hasPages := connect(); return hasPages }
	must.Do(t, unread[0].Close())
	eventually(t, "a closed connection no longer counts", getsPages)
	_, err := io.ReadAll(unread[1])
	must.Do(t, err)
	eventually(t, "a connection that was read no longer counts", getsPages)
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
			path := filepath.Join(filepath.Dir(publicSocket(t)), name)
			l, err := Listen(path)
			must.Do(t, err)
			failing := &failingListener{l, []error{unix.ENOMEM, unix.ENOBUFS, unix.EMFILE, unix.ENFILE, unix.EPERM, unix.EPROTO}}
			start(t, func(ctx context.Context) error { return serve(ctx, failing) })
			expectAnswer(t, 0, path)
		})
	}
}

// A new route must either be listed here as one that only reads, or refuse an ordinary user.
func TestOrdinaryUserCanUseOnlyRoutesThatRead(t *testing.T) {
	reading := append(PublicPaths(), "/v1/verify", "/v1/expected", "/v1/virtual", "/v1/virtual-disks")
	f := &fakeSource{}
	s := &Server{Source: f, Group: "7", ConsoleGroup: "8"}
	for path, route := range routes {
		if slices.Contains(reading, path) {
			if route.method != http.MethodGet {
				t.Errorf("%s has the method %s", path, route.method)
			}
			continue
		}
		w, ctx := httptest.NewRecorder(), withPeer(t.Context(), Peer{UID: 1000, GID: 1000, Groups: []uint32{6}})
		s.ServeHTTP(w, httptest.NewRequestWithContext(ctx, route.method, path, strings.NewReader("")))
		if w.Code != http.StatusForbidden || len(f.commands) > 0 {
			t.Errorf("%s: status %d: %s", path, w.Code, w.Body)
		}
	}
}
