package vmd

import (
	"context"
	"fmt"
	"time"

	systemd "github.com/coreos/go-systemd/v22/dbus"
	"github.com/coreos/go-systemd/v22/util"
	"github.com/godbus/dbus/v5"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/view/publish"
)

// QEMU needs these resources in addition to those of its guest.
const (
	overhead = 512 << 20 // overhead is memory in bytes.
	// translationCache is additional memory in bytes for an emulated VM. It is QEMU's default size for translated code.
	translationCache = 1 << 30
	overheadCPU      = 1 // overheadCPU is the number of CPUs for disk and network I/O.
)

// memoryLimit returns the memory that QEMU may use for a guest of the given size, in bytes. The kernel also charges the
// cgroup for the page tables of QEMU and of KVM, and for KVM's reverse map. Each takes up to 8 bytes for a 4 KiB page.
func memoryLimit(guest uint64, accel qemu.Accelerator) uint64 {
	limit := guest + guest/128 + overhead
	if accel == qemu.Emulated {
		limit += translationCache
	}
	return limit
}

// scopeTimeout allows systemd on a busy host enough time to create a scope.
const scopeTimeout = 10 * time.Second

// confine moves a VM's process into a cgroup of its own, with limits derived from the VM's size. The cgroup is a
// transient systemd scope. A cgroup below that of this service would prevent the service from restarting.
func confine(ctx context.Context, pid int, c *publish.HostedCluster, m *publish.VirtualMachine, accel qemu.Accelerator) error {
	if !util.IsRunningSystemd() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, scopeTimeout)
	defer cancel()
	conn, err := systemd.NewSystemdConnectionContext(ctx)
	if err != nil {
		return fmt.Errorf("confine VM %s: connect to systemd: %w", m.Name, err)
	}
	defer conn.Close()
	done := make(chan string, 1)
	_, err = conn.StartTransientUnitContext(ctx, fmt.Sprintf("rollcall-vm-%s-%d.scope", m.Name, pid), "fail", []systemd.Property{
		systemd.PropDescription("Virtual machine " + m.Name), systemd.PropSlice("rollcall.slice"), systemd.PropPids(uint32(pid)),
		systemd.PropBefore("rollcall-vmd.service"), // At a shutdown, the service stops first, and may shut the guest down.
		{Name: "CollectMode", Value: dbus.MakeVariant("inactive-or-failed")},
		{Name: "MemoryMax", Value: dbus.MakeVariant(memoryLimit(c.Memory, accel))},
		{Name: "CPUQuotaPerSecUSec", Value: dbus.MakeVariant(uint64(c.CPUs+overheadCPU) * 1e6)},
		{Name: "CPUWeight", Value: dbus.MakeVariant(uint64(min(100*c.CPUs, 10000)))},
	}, done)
	if err != nil {
		return fmt.Errorf("confine VM %s: %w", m.Name, err)
	}
	select {
	case result := <-done:
		if result != "done" {
			return fmt.Errorf("confine VM %s: the systemd job ended with result %q", m.Name, result)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("confine VM %s: %w", m.Name, ctx.Err())
	}
}
