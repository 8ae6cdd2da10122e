package qemu

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// In a live migration, Send on the source host writes the stream that Options.From supplies on the destination host.
// When the transfer is complete, the VM is paused on both hosts, and neither QEMU process holds the lock on its disk.
// The caller then selects one copy with Continue.

// Hardware describes a running VM as far as the destination of a live migration must match it.
type Hardware struct {
	Type        string      `json:"type"` // Type is the exact QEMU machine type.
	Accelerator Accelerator `json:"accelerator"`
	CPUs        int         `json:"cpus,omitempty"`
	MemoryBytes uint64      `json:"memory,omitempty"` // MemoryBytes includes any padding.
}

// Hardware returns the hardware with which the VM was started.
func (m *Machine) Hardware(ctx context.Context) (Hardware, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var (
		kind string
		cpus []struct{}
		kvm  struct {
			Enabled bool `json:"enabled"`
		}
		memory struct {
			Bytes uint64 `json:"base-memory"`
		}
	)
	err := errors.Join(
		m.monitor.do(ctx, "qom-get", map[string]any{"path": "/machine", "property": "type"}, &kind),
		m.monitor.do(ctx, "query-cpus-fast", nil, &cpus),
		m.monitor.do(ctx, "query-kvm", nil, &kvm),
		m.monitor.do(ctx, "query-memory-size-summary", nil, &memory),
	)
	h := Hardware{Type: strings.TrimSuffix(kind, "-machine"), Accelerator: Emulated, CPUs: len(cpus), MemoryBytes: memory.Bytes}
	if kvm.Enabled {
		h.Accelerator = KVM
	}
	return h, err
}

// Receive waits until a VM that was started with Options.From has received its complete state.
func (m *Machine) Receive(ctx context.Context) error {
	err := m.enableCapability(ctx, "late-block-activate") // Leave the disk to the source until this copy continues.
	if err == nil {
		err = m.monitor.do(ctx, "migrate-incoming", map[string]any{"uri": fmt.Sprintf("fd:%d", fromFD)}, nil)
	}
	for err == nil {
		var now migrationStatus
		if err = m.monitor.do(ctx, "query-migrate", nil, &now); err == nil && now.hasEnded() {
			return now.failure()
		}
		if err == nil {
			err = awaitNextPoll(ctx)
		}
	}
	if errors.Is(err, errDisconnected) {
		if qemuLog, _ := os.ReadFile(m.dir + "/" + logFile); len(qemuLog) > 0 {
			err = errors.New(strings.TrimSpace(string(qemuLog)))
		}
	}
	return err
}

// SetConsoleOutput stores the console output that the guest printed on its previous host.
func (m *Machine) SetConsoleOutput(output []byte) error {
	return os.WriteFile(filepath.Join(m.dir, consoleFile), output[max(0, len(output)-consoleSize):], 0o600)
}

// Continue makes this copy of a migrated guest the one that counts. It takes the lock on the disk, and lets the guest
// run unless paused is set. If it fails and NeverRan accepts the error, the guest has not run.
func (m *Machine) Continue(ctx context.Context, paused bool) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	if paused {
		return m.activateDisks(ctx)
	}
	return m.Resume(ctx)
}

// NeverRan reports whether an error of Continue proves that the guest did not run. That is the case if QEMU rejected
// the command, because QEMU makes all its checks before it starts the CPUs. A timeout or a lost connection proves
// nothing.
func NeverRan(err error) bool { return errors.As(err, new(*rejection)) }

// activateDisks makes QEMU reopen and lock the disks after a migration, without running the guest. Before version 10,
// QEMU crashes if it must migrate a guest whose disks are still inactive, and it has no command that only activates
// them. Exporting a disk has that side effect, so this method exports each disk through a socket that no client can
// reach.
func (m *Machine) activateDisks(ctx context.Context) (err error) {
	const name = "activate"
	var disks []struct {
		Inserted struct {
			Node     string `json:"node-name"`
			File     string `json:"file"`
			ReadOnly bool   `json:"ro"`
		} `json:"inserted"`
	}
	if err := m.monitor.do(ctx, "query-block", nil, &disks); err != nil || len(disks) == 0 {
		return err
	}
	for _, d := range disks {
		if !d.Inserted.ReadOnly {
			if err := m.checkNoOtherWriter(ctx, d.Inserted.File); err != nil {
				return err
			}
		}
	}
	path := filepath.Join(m.dir, "nbd")
	socket, err := listen(path)
	if err != nil {
		return err
	}
	defer socket.Close()
	if err := errors.Join(os.Remove(path), m.monitor.passFile(ctx, name, socket)); err != nil {
		return err
	}
	_ = m.monitor.do(ctx, "nbd-server-stop", nil, nil) // An earlier process may have been killed in this method.
	address := map[string]any{"addr": map[string]any{"type": "fd", "data": map[string]any{"str": name}}}
	if err := m.monitor.do(ctx, "nbd-server-start", address, nil); err != nil {
		return err
	}
	for _, d := range disks {
		export := map[string]any{"type": "nbd", "id": name + "-" + d.Inserted.Node, "node-name": d.Inserted.Node}
		err = errors.Join(err, m.monitor.do(ctx, "block-export-add", export, nil))
	}
	return errors.Join(err, m.monitor.do(ctx, "nbd-server-stop", nil, nil))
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

// migrationStatus is the result of the query-migrate command.
type migrationStatus struct {
	Status   string `json:"status"` // Status is empty if there has been no migration.
	Why      string `json:"error-desc"`
	Throttle int    `json:"cpu-throttle-percentage"`
	RAM      struct {
		Transferred uint64 `json:"transferred"`
		Remaining   uint64 `json:"remaining"`
		Total       uint64 `json:"total"`
		Rounds      int    `json:"dirty-sync-count"`
	} `json:"ram"`
}

func (s *migrationStatus) hasEnded() bool {
	return s.Status == "completed" || s.Status == "failed" || s.Status == "cancelled"
}

// failure returns the error of a migration that has ended, or nil if it was completed.
func (s *migrationStatus) failure() error {
	if s.Status == "completed" {
		return nil
	}
	return fmt.Errorf("QEMU reports the migration as %s: %s", s.Status, s.Why)
}

// pollInterval is the time between two queries about a migration. It adds to the time for which the guest is paused.
const pollInterval = 10 * time.Millisecond

func awaitNextPoll(ctx context.Context) error {
	select {
	case <-time.After(pollInterval):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
