package sdnotify

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"rollcall/tests/must"
)

func TestSendGivesUpIfTheManagerDoesNotRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	must.Do(t, err)
	defer manager.Close()
	t.Setenv("NOTIFY_SOCKET", path)

	must.Do(t, Send("READY=1", time.Minute))
	for err == nil { // The queue holds net.unix.max_dgram_qlen notifications.
		err = Send("WATCHDOG=1", 10*time.Millisecond)
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("sending to a full queue: %v, want a timeout", err)
	}
	first := make([]byte, 64)
	n, err := manager.Read(first)
	if err != nil || string(first[:n]) != "READY=1" {
		t.Errorf("the manager received %q: %v", first[:n], err)
	}
}

func TestSendDoesNothingWithoutAManager(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	must.Do(t, Send("READY=1", time.Minute))
}
