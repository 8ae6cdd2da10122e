package publish

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// asUser calls f on a thread with another effective user ID.
func asUser(uid uintptr, f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const unchanged = ^uintptr(0)
	if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, unchanged, uid, unchanged); errno != 0 {
		return errno
	}
	defer unix.RawSyscall(unix.SYS_SETRESUID, unchanged, 0, unchanged)
	return f()
}

func TestUserWhoKeepsConnectingIsDenied(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to connect as other users")
	}
	dir, err := os.MkdirTemp("/dev/shm", "rollcall-test") // This is a tmpfs, as /run is.
	must.Do(t, err)
	defer os.RemoveAll(dir)
	must.Do(t, os.Chmod(dir, 0o755))
	path := filepath.Join(dir, "socket")
	l, err := Listen(path)
	must.Do(t, err)
	defer l.Close()
	if _, err := unix.Getxattr(path, "system.posix_acl_access", nil); errors.Is(err, unix.EOPNOTSUPP) {
		t.Skip("needs a kernel with ACLs on tmpfs")
	}
	connectAs := func(uid uintptr) error {
		fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		must.Do(t, err)
		defer unix.Close(fd)
		if err := asUser(uid, func() error { return unix.Connect(fd, &unix.SockaddrUnix{Name: path}) }); err != nil {
			return err
		}
		c, err := l.Accept()
		must.Do(t, err)
		return c.Close()
	}
	const user = 65534
	guard := l.(*lockedListener).Listener.(*connectionGuard)
	must.Do(t, connectAs(user))
	guard.paidAt[user] = time.Now().Add(time.Hour) // The user exceeds the limit, however slowly this test runs.
	must.Do(t, connectAs(user))
	if err := connectAs(user); !errors.Is(err, unix.EACCES) {
		t.Errorf("a connection beyond the limit gives %v", err)
	}
	must.Do(t, errors.Join(connectAs(user-1), connectAs(0)))
	guard.mu.Lock()
	clear(guard.paidAt)
	guard.mu.Unlock()
	guard.readmit(user)
	must.Do(t, connectAs(user))
}

func TestConnectionsAreLimitedWithAndWithoutACLs(t *testing.T) {
	for _, aclErr := range []error{nil, unix.EOPNOTSUPP} {
		synctest.Test(t, func(t *testing.T) {
			const user, seconds = 0x01020304, 10
			g, denied := newConnectionGuard(nil, ""), false
			g.setACL = func(acl []byte) error {
				denied = aclErr == nil && bytes.Contains(acl, []byte{4, 3, 2, 1})
				return aclErr
			}
			isDenied := func() bool {
				g.mu.Lock()
				defer g.mu.Unlock()
				return denied
			}
			accepted := 0
			for end := time.Now().Add(seconds * time.Second); time.Now().Before(end) && accepted < 100_000; {
				if isDenied() {
					time.Sleep(connectionSpacing)
				} else if accepted++; !g.charge(user) {
					time.Sleep(connectionSpacing)
				}
			}
			if least := seconds * 1000; accepted < least || accepted > least+4010 {
				t.Errorf("ACL error %v: %d connections were accepted in %d s", aclErr, accepted, seconds)
			}
			if time.Sleep(2 * connectionBurst); isDenied() {
				t.Error("the user stays denied")
			}
		})
	}
}
