package libvirt

import (
	"context"
	"strings"
	"time"

	rpc "github.com/digitalocean/go-libvirt"

	"rollcall/cmd/internal/vm/vmd/qemu"
)

// pollInterval is the longest time between two refreshes of a VM. libvirt sends no event if a start fails, or if it
// finds a VM paused or dead while it reconnects to QEMU (qemuProcessReconnect in its src/qemu/qemu_process.c).
const pollInterval = 5 * time.Second

// register keeps the VM's state up to date until the VM ends. Each VM has its own goroutine for that, because a QEMU
// that hangs can block the calls for its domain.
func (m *Machine) register() {
	m.host.machines.Store(m.domain.UUID, m)
	m.refresh() // The domain may have changed before it was registered for events.
	go func() {
		for {
			select {
			case <-m.ended:
				return
			case <-m.refreshDue:
			case <-time.After(pollInterval):
			}
			m.refresh()
		}
	}()
}

// requestRefresh makes a registered VM refresh its state. It never blocks.
func (m *Machine) requestRefresh() {
	select {
	case m.refreshDue <- struct{}{}:
	default:
	}
}

// refresh marks the VM as ended if libvirt reports that it is not running. Without an answer, the VM counts as running.
func (m *Machine) refresh() {
	if m.wasSuspended.Swap(false) {
		m.SetPaused(true) // The VM may have resumed already, but the pause must be recorded.
	}
	if runs, err := m.isAlive(context.Background()); err == nil && !runs {
		m.markEnded()
	}
}

// isAlive reports whether the VM is running or paused, and records which of the two applies.
func (m *Machine) isAlive(ctx context.Context) (bool, error) {
	state, reason, err := m.state(ctx)
	if rpc.IsNotFound(err) {
		return false, nil
	}
	if err == nil && state == rpc.DomainPaused && reason == rpc.DomainPausedUnknown && m.hasInternalError(ctx) {
		return false, nil
	}
	if err == nil {
		m.SetPaused(state == rpc.DomainPaused)
	}
	return err == nil && state != rpc.DomainShutoff && state != rpc.DomainCrashed, err
}

// state returns the state of the domain and, if it is paused, the reason.
func (m *Machine) state(ctx context.Context) (rpc.DomainState, rpc.DomainPausedReason, error) {
	type answer struct{ state, reason int32 }
	a, err := query(ctx, m.host, func(l *rpc.Libvirt) (a answer, err error) {
		a.state, a.reason, err = l.DomainGetState(m.domain, 0)
		return a, err
	})
	return rpc.DomainState(a.state), rpc.DomainPausedReason(a.reason), err
}

// hasInternalError asks QEMU whether it stopped the VM because of an internal error. libvirt reports that only as a
// pause for an unknown reason.
func (m *Machine) hasInternalError(ctx context.Context) bool {
	status, _ := query(ctx, m.host, func(l *rpc.Libvirt) (string, error) {
		return l.QEMUDomainMonitorCommand(m.domain, `{"execute": "query-status"}`, 0)
	})
	return strings.Contains(status, qemu.StatusInternalError)
}

// DiskFull reports whether the VM is paused because of an I/O error, which usually means that the file system is full.
func (m *Machine) DiskFull(ctx context.Context) bool {
	state, reason, err := m.state(ctx)
	return err == nil && state == rpc.DomainPaused && reason == rpc.DomainPausedIoerror
}
