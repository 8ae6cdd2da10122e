package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	rpc "github.com/digitalocean/go-libvirt"
	"github.com/vishvananda/netlink"
	xml "libvirt.org/go/libvirtxml"

	"rollcall/cmd/internal/vm/vmd/qemu"
)

// superviseTimeout is how long Adopt waits for QEMU. It is short, because no VM is managed in the meantime.
const superviseTimeout = 3 * time.Second

// Adopt takes over a VM that an earlier process started as the given user. If the VM may be running, Adopt waits until
// libvirt answers, and calls onWait with each new error meanwhile. If the VM is not running, Adopt removes its tap
// device and returns qemu.ErrNotRunning.
func (h *Host) Adopt(ctx context.Context, dir string, user uint32, onWait func(error)) (*Machine, error) {
	device, err := os.ReadFile(filepath.Join(dir, deviceFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, qemu.ErrNotRunning
	} else if err != nil {
		return nil, fmt.Errorf("adopt the VM in %s: %w", dir, err)
	}
	name, _, _ := strings.Cut(filepath.Base(dir), ".")
	m := h.newMachine(dir, name, user)
	for lastErr := ""; ; {
		runs, err := m.find(ctx, string(device))
		switch {
		case err == nil && runs:
			m.register()
			m.supervise(ctx)
			return m, nil
		case err == nil:
			if m.Kill() == nil {
				return nil, qemu.ErrNotRunning
			}
			m.markEnded() // The process or the tap device may be left, so the caller must repeat Kill.
			return m, nil
		case m.hasLeftNoTrace(string(device)):
			return nil, errors.Join(qemu.ErrNotRunning, m.removeTap())
		case err.Error() != lastErr:
			lastErr = err.Error()
			onWait(err)
		}
		select {
		case <-time.After(reconnectInterval):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// find is like isAlive, but also finds a domain that was started under another path of the VM's directory, and so has
// another UUID. The VM's name and its tap device identify that domain, and m refers to it afterwards.
func (m *Machine) find(ctx context.Context, device string) (bool, error) {
	if runs, err := m.isAlive(ctx); runs || err != nil || device == "" {
		return runs, err
	}
	name := m.domain.Name
	namesake, err := query(ctx, m.host, func(l *rpc.Libvirt) (rpc.Domain, error) { return l.DomainLookupByName(name) })
	var d xml.Domain
	if err == nil {
		d, err = m.host.describe(ctx, namesake)
	}
	if rpc.IsNotFound(err) {
		return false, nil
	}
	isTap := func(i xml.DomainInterface) bool { return i.Target != nil && i.Target.Dev == device }
	if err != nil || d.Devices == nil || !slices.ContainsFunc(d.Devices.Interfaces, isTap) {
		return false, err
	}
	m.domain = namesake
	return m.isAlive(ctx)
}

// supervise undoes Unsupervise. If that fails, the guest continues to reboot by itself.
func (m *Machine) supervise(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, superviseTimeout)
	defer cancel()
	_ = m.setRebootAction(ctx, rpc.DomainLifecycleActionDestroy)
}

// hasLeftNoTrace reports whether both the tap device and the process of a VM are known to be gone, as they are after a
// reboot of the host. Without the device, libvirt cannot complete a pending start either.
func (m *Machine) hasLeftNoTrace(device string) bool {
	if device == "" {
		return false
	}
	if _, err := netlink.LinkByName(device); !errors.As(err, new(netlink.LinkNotFoundError)) {
		return false
	}
	all, err := listProcesses(m.user)
	return err == nil && !slices.ContainsFunc(all, func(p process) bool { return p.name == m.domain.Name })
}
