package daemon

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

// takeLockAs binds the name of an interface's lock as the given user, and optionally listens on it. It returns a
// function that closes the socket.
func takeLockAs(t *testing.T, uid int, iface string, listen bool) (release func()) {
	var fd int
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // Only this thread changes its user, and it ends with the goroutine.
		const keep = ^uintptr(0)
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, keep, uintptr(uid), keep); errno != 0 {
			done <- errno
			return
		}
		var err error
		if fd, err = unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err == nil {
			err = unix.Bind(fd, &unix.SockaddrUnix{Name: "@rollcalld/" + iface})
		}
		if err == nil && listen {
			err = unix.Listen(fd, 2)
		}
		unix.RawSyscall(unix.SYS_SETRESUID, keep, 0, keep)
		done <- err
	}()
	must.Do(t, <-done)
	release = sync.OnceFunc(func() { unix.Close(fd) })
	t.Cleanup(release)
	return release
}

// fillQueue connects to an interface's lock until its queue is full.
func fillQueue(t *testing.T, iface string) {
	must.Await(t, time.Minute, "the queue is full", func() bool {
		_, err := listenerOf("@rollcalld/" + iface)
		return errors.Is(err, unix.EAGAIN)
	})
}

// tryLock returns "refused", "alone" or "unsure". It holds the lock until the test ends.
func tryLock(t *testing.T, iface string, list func() (socketOwners, error)) string {
	lock, isAlone, err := lockInterface(iface, list)
	if err != nil {
		if !strings.Contains(err.Error(), "another rollcalld") {
			t.Fatal(err)
		}
		return "refused"
	}
	t.Cleanup(func() { lock.Close() })
	return map[bool]string{true: "alone", false: "unsure"}[isAlone]
}

const nobody = 65534

func TestOrdinaryUserCannotHoldInterfaceLock(t *testing.T) {
	must.NeedRoot(t, "needs root to act as another user")
	for _, c := range []struct {
		uid                       int
		listens, isFull           bool
		withOwners, withoutOwners string
	}{
		{nobody, false, false, "alone", "alone"},
		{nobody, true, false, "alone", "alone"},
		{nobody, true, true, "alone", "unsure"},
		{0, true, false, "refused", "refused"},
		{0, true, true, "refused", "unsure"},
	} {
		check := func(list func() (socketOwners, error), want string) {
			iface := rand.Text()
			takeLockAs(t, c.uid, iface, c.listens)
			if c.isFull {
				fillQueue(t, iface)
			}
			if got := tryLock(t, iface, list); got != want {
				t.Errorf("%+v: the daemon is %s, want %s", c, got, want)
			}
		}
		check(listSocketsByProc, c.withoutOwners)
		if kernelReportsOwners(t) {
			check(listSockets, c.withOwners)
		} else {
			check(listSockets, c.withoutOwners)
		}
	}
}

// kernelReportsOwners reports whether the kernel has the module unix_diag and is at least Linux 5.3.
func kernelReportsOwners(t *testing.T) bool {
	var host unix.Utsname
	must.Do(t, unix.Uname(&host))
	var major, minor int
	_, err := fmt.Sscanf(unix.ByteSliceToString(host.Release[:]), "%d.%d", &major, &minor)
	must.Do(t, err)
	owners, err := listSocketsByDiag()
	if major*100+minor < 503 { // A vendor may have added the feature.
		return err == nil && !slices.Contains(slices.Collect(maps.Values(owners)), unknownOwner)
	}
	return !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EPROTONOSUPPORT)
}

// A daemon that started while a user held the name still keeps out a second daemon, but only on its own interface.
func TestInterfaceLockHoldsAfterUserTookItsName(t *testing.T) {
	must.NeedRoot(t, "needs root to act as another user")
	for _, list := range []func() (socketOwners, error){listSockets, listSocketsByProc} {
		iface := rand.Text()
		release := takeLockAs(t, nobody, iface, true)
		got := []string{tryLock(t, iface, list), tryLock(t, iface, list)}
		release()
		got = append(got, tryLock(t, iface, list), tryLock(t, iface[:len(iface)-1], list))
		if want := []string{"alone", "refused", "refused", "alone"}; !slices.Equal(got, want) {
			t.Errorf("the daemons are %v, want %v", got, want)
		}
	}
}

func TestDaemonThatCannotListSocketsIsUnsure(t *testing.T) {
	if got := tryLock(t, rand.Text(), func() (socketOwners, error) { return nil, unix.EACCES }); got != "unsure" {
		t.Errorf("the daemon is %s", got)
	}
}

// blockedCloser is a socket whose Close blocks until the channel is closed.
type blockedCloser <-chan struct{}

func (c blockedCloser) Close() error { <-c; return nil }

func TestBlockedCloseOfInterfaceLockDoesNotHangTheDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { must.Do(t, interfaceLock{blockedCloser(t.Context().Done())}.Close()) })
}

// The kernel lists sockets in parts, and can skip one if another is closed in between.
func TestDaemonThatTheListOmitsStillHoldsTheLock(t *testing.T) {
	iface, omitAll := rand.Text(), func() (socketOwners, error) { return socketOwners{}, nil }
	if got := []string{tryLock(t, iface, omitAll), tryLock(t, iface, omitAll)}; !slices.Equal(got, []string{"alone", "refused"}) {
		t.Errorf("the daemons are %v, want the second one refused", got)
	}
}
