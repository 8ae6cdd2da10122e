package unixsock

import (
	"bytes"
	"errors"
	"math"
	"net"
	"os"
	"runtime"
	"sync/atomic"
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
	path := publicSocket(t)
	l, err := Listen(path)
	must.Do(t, err)
	defer l.Close()
	if _, err := unix.Getxattr(path, "system.posix_acl_access", nil); errors.Is(err, unix.EOPNOTSUPP) {
		must.SkipForHost(t, "needs a kernel with ACLs on tmpfs")
	}
	connectAs := func(uid uintptr) error {
		fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		must.Do(t, err)
		defer unix.Close(fd)
		return asUser(uid, func() error { return unix.Connect(fd, &unix.SockaddrUnix{Name: path}) })
	}
	expectNext := func(uid uint32) {
		t.Helper()
		c, err := l.Accept()
		must.Do(t, err)
		defer c.Close()
		if p, err := PeerOf(c); err != nil || p.UID != uid {
			t.Fatalf("the next connection is from user %d, want %d: %v", p.UID, uid, err)
		}
	}
	const user = 65534
	guard := l.(*lockedListener).Listener.(*connectionGuard)
	guard.maxDelayed = 2
	guard.paidAt[user] = time.Now().Add(time.Hour) // The user exceeds the limit, however slowly this test runs.
	for range guard.maxDelayed + 1 {
		must.Do(t, errors.Join(connectAs(user), connectAs(0)))
		expectNext(0)
	}
	if err := connectAs(user); !errors.Is(err, unix.EACCES) {
		t.Errorf("a connection beyond the limit gives %v", err)
	}
	must.Do(t, connectAs(user-1))
	expectNext(user - 1)

	guard.mu.Lock()
	guard.delayed[0].due = time.Now().Add(10 * time.Millisecond)
	clear(guard.paidAt)
	guard.mu.Unlock()
	expectNext(user)
	guard.readmit(user)
	must.Do(t, connectAs(user))
	expectNext(user)

	must.Do(t, os.Chmod(path, 0o600))
	guard.readmit(user)
	if err := connectAs(user); !errors.Is(err, unix.EACCES) {
		t.Errorf("after an administrator has restricted the socket, a connection gives %v", err)
	}

	must.Do(t, os.Chmod(path, 0o666))
	guard.mu.Lock()
	defer guard.mu.Unlock()
	if !guard.deny(user) {
		t.Error("a user who was readmitted cannot be denied again")
	}
	clear(guard.denied)
	administrator := newConnectionGuard(nil, path) // This guard only writes an ACL, as setfacl would.
	administrator.denied[user-1] = true
	must.Do(t, administrator.updateACL())
	if guard.deny(user); !errors.Is(connectAs(user-1), unix.EACCES) {
		t.Error("a denial has replaced the ACL of an administrator")
	}
}

// unusedConn is a connection that can only be closed.
type unusedConn struct{ net.Conn }

func (unusedConn) Close() error { return nil }

// keepConnecting lets the processes of one user connect for a while. Each connects again as soon as it is served. It
// returns how many connections were accepted, and whether the user was denied access.
func keepConnecting(t *testing.T, processes int, during time.Duration, aclErr error) (accepted int, wasDenied bool) {
	const user = 0x01020304
	var denied atomic.Bool
	g := newConnectionGuard(nil, "")
	g.maxDelayed = delayedMax
	g.setACL = func(acl []byte) error {
		denied.Store(aclErr == nil && bytes.Contains(acl, []byte{4, 3, 2, 1}))
		return aclErr
	}
	for end := time.Now().Add(during); time.Now().Before(end) && accepted < 100_000; {
		if c, _ := g.takeDue(); c != nil {
			continue
		}
		if wasDenied = wasDenied || denied.Load(); denied.Load() || len(g.delayed) == processes {
			time.Sleep(connectionSpacing)
			continue
		}
		accepted++
		g.admit(user, unusedConn{})
	}
	if time.Sleep(3 * connectionBurst); denied.Load() {
		t.Error("the user stays denied")
	}
	return accepted, wasDenied
}

// TestRanksThatWaitForAnswersAreNeverDenied covers a job whose ranks call Reader.Reopen in a loop.
func TestRanksThatWaitForAnswersAreNeverDenied(t *testing.T) {
	for _, ranks := range []int{1, 128, delayedMax} {
		synctest.Test(t, func(t *testing.T) {
			accepted, denied := keepConnecting(t, ranks, 10*time.Second, nil)
			if denied || accepted < 10_000 || accepted > 14_010+ranks {
				t.Errorf("%d ranks: %d connections were accepted in 10 s; denied: %v", ranks, accepted, denied)
			}
		})
	}
}

func TestConnectionsAreLimitedWithAndWithoutACLs(t *testing.T) {
	// Without ACLs, the guard also closes one connection for each that it serves.
	for aclErr, most := range map[error]int{nil: 15_010, unix.EOPNOTSUPP: 25_010} {
		synctest.Test(t, func(t *testing.T) {
			accepted, denied := keepConnecting(t, math.MaxInt, 10*time.Second, aclErr)
			if denied != (aclErr == nil) || accepted < 10_000 || accepted > most {
				t.Errorf("ACL error %v: %d connections were accepted in 10 s; denied: %v", aclErr, accepted, denied)
			}
		})
	}
}

// TestFullQueueDeniesTheUserWhoFilledIt lets another user's excess connection be the one that exceeds the limit.
func TestFullQueueDeniesTheUserWhoFilledIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flooder, patient = 60001, 60002
		g := newConnectionGuard(nil, "")
		g.maxDelayed, g.setACL = 10, func([]byte) error { return nil }
		g.paidAt[flooder], g.paidAt[patient] = time.Now().Add(connectionBurst), time.Now().Add(connectionBurst)
		for range g.maxDelayed {
			g.admit(flooder, unusedConn{})
		}
		g.admit(patient, unusedConn{})
		g.mu.Lock() // A timer ends the denial.
		if g.denied[patient] || !g.denied[flooder] || len(g.delayed) != g.maxDelayed {
			t.Errorf("the denied users are %v, and %d connections wait", g.denied, len(g.delayed))
		}
		g.mu.Unlock()
		time.Sleep(3 * connectionBurst)
	})
}
