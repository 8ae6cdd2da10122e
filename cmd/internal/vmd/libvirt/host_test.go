package libvirt

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	rpc "github.com/digitalocean/go-libvirt"

	"rollcall/cmd/internal/vmd/qemu"
	"rollcall/tests/must"
)

// TestSilent: without libvirt nothing is begun, and nobody says that a machine has ended.
func TestSilent(t *testing.T) {
	before := sockets
	sockets = []string{filepath.Join(t.TempDir(), "none")}
	t.Cleanup(func() { sockets = before })
	var h Host
	folder := filepath.Join(t.TempDir(), "mpi1.8")
	must.Do(t, os.Mkdir(folder, 0o700))
	if _, err := h.Start(t.Context(), folder, qemu.Options{Name: "mpi1"}, "", nil); !errors.Is(err, ErrSilent) {
		t.Errorf("a machine starts: %v", err)
	}
	if _, err := h.Adopt(t.Context(), folder, nil); !errors.Is(err, qemu.ErrNone) {
		t.Errorf("a machine was started there: %v", err)
	}

	must.Do(t, os.WriteFile(filepath.Join(folder, deviceFile), nil, 0o600))
	ctx, cancel := context.WithCancel(t.Context())
	waits := func(err error) {
		if !errors.Is(err, ErrSilent) {
			t.Errorf("it waits since %v", err)
		}
		cancel()
	}
	if m, err := h.Adopt(ctx, folder, waits); !errors.Is(err, context.Canceled) {
		t.Errorf("it knows without libvirt whether a machine runs: %v, %v", m, err)
	}
	m := h.machine(folder, "mpi1")
	m.look()
	select {
	case <-m.Ended():
		t.Error("a machine has ended of which nobody knows")
	default:
	}
	if err := m.Kill(); !errors.Is(err, ErrSilent) {
		t.Errorf("it was ended without libvirt: %v", err)
	}
}

// TestLineEnds: whoever writes to a libvirt that has gone is told that it is silent, and not that it refused something.
func TestLineEnds(t *testing.T) {
	ours, theirs := net.Pipe()
	defer ours.Close()
	l := &line{Conn: ours}
	l.over, l.end = context.WithCancel(t.Context())
	theirs.Close()
	h := Host{line: l}
	err := h.do(t.Context(), func(*rpc.Libvirt) error {
		_, err := l.Write([]byte("x"))
		return err
	})
	if !errors.Is(err, ErrSilent) {
		t.Error(err)
	}
}
