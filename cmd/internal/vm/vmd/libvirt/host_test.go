package libvirt

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	rpc "github.com/digitalocean/go-libvirt"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/tests/must"
)

// TestUnavailableLibvirt checks that no VM is started, and none is reported as exited, while libvirt is unreachable.
func TestUnavailableLibvirt(t *testing.T) {
	before := sockets
	sockets = []string{filepath.Join(t.TempDir(), "none")}
	t.Cleanup(func() { sockets = before })
	var h Host
	dir := filepath.Join(t.TempDir(), "mpi1.8")
	must.Do(t, os.Mkdir(dir, 0o700))
	if _, err := h.Start(t.Context(), dir, qemu.Options{Name: "mpi1"}, "", nil); !errors.Is(err, ErrUnavailable) {
		t.Errorf("Start: %v, want ErrUnavailable", err)
	}
	if _, err := h.Adopt(t.Context(), dir, 7, nil); !errors.Is(err, qemu.ErrNotRunning) {
		t.Errorf("Adopt after the failed start: %v, want ErrNotRunning", err)
	}

	must.Do(t, os.WriteFile(filepath.Join(dir, deviceFile), nil, 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	onWait := func(err error) {
		if !errors.Is(err, ErrUnavailable) {
			t.Errorf("Adopt waits because of %v, want ErrUnavailable", err)
		}
		cancel()
	}
	if m, err := h.Adopt(ctx, dir, 7, onWait); !errors.Is(err, context.Canceled) {
		t.Errorf("Adopt returned without an answer from libvirt: %v, %v", m, err)
	}
	m := h.newMachine(dir, "mpi1", 7)
	m.refresh()
	select {
	case <-m.Ended():
		t.Error("a VM in an unknown state is reported as exited")
	default:
	}
	if err := m.Kill(); !errors.Is(err, ErrUnavailable) {
		t.Errorf("Kill: %v, want ErrUnavailable", err)
	}
}

// TestWriteErrorMeansUnavailable checks that a write to a closed connection yields ErrUnavailable, so that it is not
// mistaken for a refusal by libvirt.
func TestWriteErrorMeansUnavailable(t *testing.T) {
	ours, theirs := net.Pipe()
	defer ours.Close()
	l := &connection{Conn: ours}
	l.ctx, l.fail = context.WithCancel(t.Context())
	theirs.Close()
	h := Host{conn: l}
	err := h.do(func(*rpc.Libvirt) error {
		_, err := l.Write([]byte("x"))
		return err
	})
	if !errors.Is(err, ErrUnavailable) {
		t.Error(err)
	}
}
