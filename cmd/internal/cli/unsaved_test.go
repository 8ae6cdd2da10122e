package cli

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"rollcall/cmd/internal/cli/clitest"
	"rollcall/cmd/internal/cli/command"
	"rollcall/cmd/internal/daemon/apiserver"
	"rollcall/cmd/internal/daemon/statedir"
	"rollcall/cmd/internal/daemon/unixsock"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// failingDisk is a daemon that accepts commands but cannot save them. Its node leaves only once a client watches it.
type failingDisk struct {
	*clitest.Daemon
	written   chan error // written delivers the result of the write.
	isLeaving atomic.Bool
}

func (d *failingDisk) Do(ctx context.Context, o publish.Order) error {
	d.isLeaving.Store(o.Verb == publish.Leave)
	return statedir.AwaitWrite(ctx, "dir", d.written)
}

func (d *failingDisk) View() publish.Document {
	if d.isLeaving.Swap(false) {
		d.Leave()
	}
	return d.Daemon.View()
}

func serveFailingDisk(t *testing.T) (_ *failingDisk, socket string) {
	d, socket := &failingDisk{Daemon: clitest.Start(t), written: make(chan error, 1)}, filepath.Join(t.TempDir(), "socket")
	l, err := unixsock.Listen(socket)
	must.Do(t, err)
	done := make(chan error)
	go func() { done <- (&apiserver.Server{Source: d, Group: strconv.Itoa(os.Getgid())}).Serve(t.Context(), l) }()
	t.Cleanup(func() { <-done })
	return d, socket
}

// The operator's next command may stop the daemon or detach its programs, so the node must be out by then.
func TestUnsavedLeaveWaitsUntilNodeIsOut(t *testing.T) {
	d, socket := serveFailingDisk(t)
	d.written <- syscall.EROFS
	r := invoke(t.Context(), socket, "leave", "-t", "1m")
	if r.Code != command.ExitError || !strings.Contains(r.Stderr, "not saved") {
		t.Errorf("got %v", r)
	}
	if d.isLeaving.Load() {
		t.Error("the command returned before the node was out")
	}
}

func (d *failingDisk) Expect(ctx context.Context, _ publish.Expectation) ([]string, error) {
	return nil, statedir.AwaitWrite(ctx, "dir", d.written)
}

// By default, a command must wait longer than the daemon waits for its disk. Otherwise it blames the daemon.
func TestHungDiskIsNamed(t *testing.T) {
	t.Parallel()
	_, socket := serveFailingDisk(t)
	results := make(chan clitest.Result)
	lines := []string{"join", "expect outage cn002 --for 1h --reason cable"}
	for _, line := range lines {
		go func() { results <- invoke(t.Context(), socket, strings.Fields(line)...) }()
	}
	for range lines {
		if r := <-results; r.Code != command.ExitError || !strings.Contains(r.Stderr, "state_dir") {
			t.Errorf("got %v", r)
		}
	}
}

// interruptedLeave is a daemon whose node never gets out. The operator presses Ctrl-C once the command waits for that.
type interruptedLeave struct {
	*failingDisk
	interrupt func()
}

func (d interruptedLeave) View() publish.Document {
	if d.isLeaving.Load() {
		d.interrupt()
	}
	return d.Daemon.View()
}

func TestInterruptedLeaveStillReportsThatItIsUnsaved(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	d, socket := &failingDisk{Daemon: clitest.Start(t), written: make(chan error, 1)}, filepath.Join(t.TempDir(), "s")
	d.written <- syscall.EROFS
	l, err := unixsock.Listen(socket)
	must.Do(t, err)
	server, done := &apiserver.Server{Source: interruptedLeave{d, cancel}, Group: strconv.Itoa(os.Getgid())}, make(chan error)
	go func() { done <- server.Serve(t.Context(), l) }()
	t.Cleanup(func() { <-done })
	if r := invoke(ctx, socket, "leave", "-t", "1m"); r.Code != command.ExitError || !strings.Contains(r.Stderr, "not saved") {
		t.Errorf("got %v", r)
	}
}
