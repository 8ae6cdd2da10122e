package unixsock

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
	"rollcall/view/publish"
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
	path := publish.ViewSocket(publicSocket(t))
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
		return AcceptEach(ctx, l, func(c *net.UnixConn) { _, _ = c.Write([]byte{0}); Release(c) })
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
