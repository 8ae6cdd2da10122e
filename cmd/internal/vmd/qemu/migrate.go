package qemu

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// In a live migration, Send on the source host writes the stream that Options.From supplies on the destination host.
// When the transfer is complete, the VM is paused on both hosts, and the caller resumes one copy with Resume. Only one
// QEMU process at a time can hold the lock on a disk, so the other copy of a VM with a disk could not resume.

// MachineType returns the VM's exact QEMU machine type, which the destination of a live migration must also use.
func (m *Machine) MachineType(ctx context.Context) (string, error) {
	kind := ""
	err := m.monitor.do(ctx, "qom-get", map[string]any{"path": "/machine", "property": "type"}, &kind)
	return strings.TrimSuffix(kind, "-machine"), err
}

// Receive waits until a VM that was started with Options.From has received its complete state.
func (m *Machine) Receive(ctx context.Context) error {
	err := m.enableCapability(ctx, "late-block-activate") // Leave the disk to the source until this copy resumes.
	if err == nil {
		err = m.monitor.do(ctx, "migrate-incoming", map[string]any{"uri": fmt.Sprintf("fd:%d", fromFD)}, nil)
	}
	if err == nil {
		err = m.awaitMigration(ctx)
	}
	if errors.Is(err, errDisconnected) {
		if qemuLog, _ := os.ReadFile(m.dir + "/" + logFile); len(qemuLog) > 0 {
			err = errors.New(strings.TrimSpace(string(qemuLog)))
		}
	}
	return err
}

// Send writes the VM's state to the destination, and returns when the VM is paused here. If the migration fails, the VM
// keeps running.
func (m *Machine) Send(ctx context.Context, to io.Writer) error {
	ours, theirs, err := SocketPair()
	if err != nil {
		return err
	}
	defer ours.Close()
	defer theirs.Close()
	const name = "leaving"
	// Throttle a guest that dirties memory faster than the network can carry it.
	err = m.enableCapability(ctx, "auto-converge")
	if err == nil {
		err = m.monitor.passFile(ctx, name, theirs)
	}
	if err == nil {
		err = m.monitor.do(ctx, "migrate", map[string]any{"uri": "fd:" + name}, nil)
	}
	if err != nil {
		return err
	}
	theirs.Close() // Otherwise the copy below would never see EOF.
	_, copyErr := io.Copy(to, ours)
	ours.Close()
	if copyErr != nil {
		_ = m.monitor.do(context.WithoutCancel(ctx), "migrate_cancel", nil, nil)
	}
	return errors.Join(copyErr, m.awaitMigration(context.WithoutCancel(ctx)))
}

// SocketPair returns both ends of a Unix socket pair. The second end is a file, so that it can be passed to QEMU.
func SocketPair() (ours net.Conn, theirs *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	own, theirs := os.NewFile(uintptr(fds[0]), "ours"), os.NewFile(uintptr(fds[1]), "theirs")
	defer own.Close()
	if ours, err = net.FileConn(own); err != nil {
		theirs.Close()
		return nil, nil, err
	}
	return ours, theirs, nil
}

func (m *Machine) enableCapability(ctx context.Context, capability string) error {
	return m.monitor.do(ctx, "migrate-set-capabilities", map[string]any{
		"capabilities": []map[string]any{{"capability": capability, "state": true}},
	}, nil)
}

// awaitMigration waits for the current migration to finish, and returns an error if it failed.
func (m *Machine) awaitMigration(ctx context.Context) error {
	for {
		var now struct {
			Status string `json:"status"`
			Why    string `json:"error-desc"`
		}
		if err := m.monitor.do(ctx, "query-migrate", nil, &now); err != nil {
			return err
		}
		switch now.Status {
		case "completed":
			return nil
		case "failed", "cancelled":
			return fmt.Errorf("QEMU reports the migration as %s: %s", now.Status, now.Why)
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Migrated reports whether the VM is paused here because its complete state has been sent to another host.
func (m *Machine) Migrated(ctx context.Context) bool {
	var now status
	return m.monitor.do(ctx, "query-status", nil, &now) == nil && now.State == "postmigrate"
}
