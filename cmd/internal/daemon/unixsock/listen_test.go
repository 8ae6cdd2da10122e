package unixsock

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/tests/must"
)

func TestListenReplacesOnlyStaleSockets(t *testing.T) {
	path := filepath.Join(t.TempDir(), "made", "rollcall.sock")
	l, err := Listen(path)
	must.Do(t, err)
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o666 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
	_, err = Listen(path)
	if !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), fmt.Sprintf("pid %d", os.Getpid())) {
		t.Errorf("second daemon: %v", err)
	}
	if c, err := net.Dial("unix", path); err != nil {
		t.Error("the failed Listen broke the existing socket:", err)
	} else {
		c.Close()
	}
	// A daemon that is killed leaves its socket behind, but releases its lock.
	l.(*lockedListener).Listener.(*connectionGuard).SetUnlinkOnClose(false)
	l.Close()
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}
	l, err = Listen(path)
	if err != nil {
		t.Fatal("stale socket:", err)
	}
	l.Close()
}

func TestListenDetectsDaemonWithoutLockFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rollcall.sock")
	l, err := net.Listen("unix", path)
	must.Do(t, err)
	defer l.Close()
	if _, err := Listen(path); !errors.Is(err, ErrInUse) {
		t.Error(err)
	}
}

func TestListenDoesNotReplaceRegularFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rollcall.sock")
	must.Do(t, os.WriteFile(path, []byte("precious"), 0o600))
	if _, err := Listen(path); err == nil {
		t.Error("Listen replaced a regular file")
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "precious" {
		t.Error(string(b), err)
	}
	if _, err := Listen("/" + strings.Repeat("x", 200)); err == nil || !strings.Contains(err.Error(), "107") {
		t.Error(err)
	}
}

// TestChildKeepsNoClosedListenerLocked checks that a program can listen again while a child process has a copy of the
// lock's descriptor. Every child has one between its fork and its exec.
func TestChildKeepsNoClosedListenerLocked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "socket")
	first, err := Listen(path)
	must.Do(t, err)
	child := exec.CommandContext(t.Context(), "sleep", "60")
	child.ExtraFiles = []*os.File{first.(*lockedListener).lock}
	must.Do(t, child.Start())
	t.Cleanup(func() { _ = child.Wait() }) // The end of the test kills the child.
	must.Do(t, first.Close())

	second, err := Listen(path)
	must.Do(t, err)
	must.Do(t, second.Close())
}
