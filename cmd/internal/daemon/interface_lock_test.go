package daemon

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// takeLockAs binds the name of an interface's lock with the given effective user ID, and optionally listens on it.
func takeLockAs(t *testing.T, uid int, iface string, listen bool) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must.Do(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	must.Do(t, unix.Bind(fd, &unix.SockaddrUnix{Name: "@rollcalld/" + iface}))
	if !listen {
		return
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // Only this thread changes its user, and it ends with the goroutine.
		const keep = ^uintptr(0)
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, keep, uintptr(uid), keep); errno != 0 {
			done <- errno
			return
		}
		defer unix.RawSyscall(unix.SYS_SETRESUID, keep, 0, keep)
		done <- unix.Listen(fd, lockAttempts)
	}()
	must.Do(t, <-done)
}

func TestOrdinaryUserCannotHoldInterfaceLock(t *testing.T) {
	must.NeedRoot(t, "needs root to act as another user")
	for i, c := range []struct {
		uid             int
		listens, counts bool
	}{{65534, true, false}, {65534, false, false}, {0, true, true}} {
		iface := fmt.Sprintf("test%d-%d", os.Getpid(), i)
		takeLockAs(t, c.uid, iface, c.listens)
		lock, err := lockInterface(iface)
		if err == nil {
			lock.Close()
		}
		if (err != nil) != c.counts || err != nil && !strings.Contains(err.Error(), "another rollcalld") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// blockedCloser is a socket whose Close blocks until the channel is closed.
type blockedCloser <-chan struct{}

func (c blockedCloser) Close() error { <-c; return nil }

func TestBlockedCloseOfInterfaceLockDoesNotHangTheDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { must.Do(t, interfaceLock{blockedCloser(t.Context().Done())}.Close()) })
}
