package proctree

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"rollcall/tests/must"
)

func TestListenerIsFoundByItsSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a socket")
	listener, err := net.Listen("unix", path)
	must.Do(t, err)
	defer listener.Close()
	var l Listeners
	self, isWanted := Process(os.Getpid()), func(other string) bool { return other == path }
	if got := l.PathOf(self, isWanted); got != path {
		t.Errorf("the process listens on %q instead of %q", got, path)
	}
	if got := l.PathOf(self.Parent(), isWanted); got != "" {
		t.Errorf("its parent listens on %q", got)
	}
	listener.Close()
	if got := l.PathOf(self, isWanted); got != "" {
		t.Errorf("the process still listens on %q after it has closed the socket", got)
	}
}

// TestListenerThatCannotBeAskedFailsTheSearch fills the socket's queue of connections.
func TestListenerThatCannotBeAskedFailsTheSearch(t *testing.T) {
	path := filepath.Join(t.TempDir(), "socket")
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must.Do(t, err)
	defer unix.Close(fd)
	must.Do(t, errors.Join(unix.Bind(fd, &unix.SockaddrUnix{Name: path}), unix.Listen(fd, 0)))
	first, err := net.Dial("unix", path)
	must.Do(t, err)
	defer first.Close()
	err = Checked(func() { new(Listeners).PathOf(Process(os.Getpid()), func(other string) bool { return other == path }) })
	if !errors.Is(err, unix.EAGAIN) {
		t.Errorf("the search returned %v", err)
	}
}

func FuzzListeners(f *testing.F) {
	f.Add("0000000000000000: 00000002 00000000 00010000 0001 01   812 /var/spool/slurmd/n1_7.0\n")
	f.Fuzz(func(t *testing.T, table string) {
		for _, s := range parseListeners(table) {
			if s.inode == "" || !strings.HasPrefix(s.path, "/") || strings.Contains(s.path, "\n") {
				t.Errorf("got the socket %q", s)
			}
		}
	})
}
