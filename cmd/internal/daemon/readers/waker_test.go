package readers

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/tests/must"
)

const timeout = 30 * time.Second

// startWaker serves w until the test ends. The returned function connects a watcher.
func startWaker(t *testing.T, w *Waker) (connect func() net.Conn) {
	path := filepath.Join(t.TempDir(), "wake.sock")
	l, err := unixsock.Listen(path)
	must.Do(t, err)
	served := make(chan error, 1)
	go func() { served <- w.Serve(t.Context(), l) }()
	t.Cleanup(func() { must.Do(t, <-served) })
	return func() net.Conn {
		c, err := net.Dial("unix", path)
		must.Do(t, err)
		t.Cleanup(func() { c.Close() })
		must.Do(t, c.SetDeadline(time.Now().Add(timeout)))
		return c
	}
}

// isWoken waits for a byte. It returns false if the Waker has closed the connection.
func isWoken(t *testing.T, c net.Conn) bool {
	t.Helper()
	_, err := c.Read(make([]byte, 1))
	if err != io.EOF {
		must.Do(t, err)
	}
	return err == nil
}

func TestWakerReusesTheSpaceOfClosedWatchers(t *testing.T) {
	w := NewWaker()
	w.maxPerUser = 2
	connect := startWaker(t, w)
	first := connect()
	got := []bool{isWoken(t, first), isWoken(t, connect()), isWoken(t, connect())}
	if diff := cmp.Diff([]bool{true, true, false}, got); diff != "" {
		t.Fatalf("accepted watchers (-want +got):\n%s", diff)
	}
	must.Do(t, first.Close())
	for end := time.Now().Add(timeout); !isWoken(t, connect()); time.Sleep(sweepPause / 10) {
		if time.Now().After(end) {
			t.Fatal("the Waker did not reuse the space of a closed watcher")
		}
	}
}

func TestWatcherThatDoesNotReadBlocksNoOtherWatcher(t *testing.T) {
	w := NewWaker()
	connect := startWaker(t, w)
	stalled, reading := connect(), connect()
	for range 100 {
		if !isWoken(t, reading) {
			t.Fatal("the reading watcher was disconnected")
		}
		w.Wake()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.conns) != 2 || !isWoken(t, stalled) {
		t.Errorf("the stalled watcher was disconnected: %d watchers remain", len(w.conns))
	}
}

func TestWakerRefusesClientThatHasSentData(t *testing.T) {
	for data, want := range map[string]int{"": 1, "x": 0} {
		pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		must.Do(t, err)
		client, server := os.NewFile(uintptr(pair[0]), "client"), os.NewFile(uintptr(pair[1]), "server")
		_, err = client.WriteString(data)
		must.Do(t, err)
		c, err := net.FileConn(server)
		must.Do(t, err)
		w := NewWaker()
		if w.add(c.(*net.UnixConn)); len(w.conns) != want {
			t.Errorf("after the client sent %q, the waker holds %d connections, want %d", data, len(w.conns), want)
		}
		w.keep(func(watcherConn) bool { return false })
		must.Do(t, errors.Join(c.Close(), client.Close(), server.Close()))
	}
}
