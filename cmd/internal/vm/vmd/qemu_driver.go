package vmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/config/key"
	"rollcall/cmd/internal/host/cpuset"
	"rollcall/cmd/internal/vm/vmd/libvirt"
	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/dataplane/fence"
)

// qemuDriver runs VMs with QEMU, either directly or through libvirt.
type qemuDriver struct {
	*config.Config
	log    zerolog.Logger
	disks  *sharedDisks
	vmCPUs cpuset.Set // vmCPUs is the affinity of VMs. If it is empty, they inherit that of this process.
	// confirm returns an error unless the VM with the given ID is still assigned to this host (see liveness.go).
	confirm func(ctx context.Context, id uint64) error

	macs sync.Map // macs maps the ID of each VM that this process has fenced to its net.HardwareAddr.

	accelerators accelerators
	libvirt      libvirt.Host
}

// The reconciler detects these optional capabilities with type assertions, which would silently fail after a rename.
var (
	_ migrationDriver = (*qemuDriver)(nil)
	_ connector       = (*qemuDriver)(nil)
	_ powerButton     = (*qemu.Machine)(nil)
	_ powerButton     = (*libvirt.Machine)(nil)
	_ supervised      = (*qemu.Machine)(nil)
	_ migratable      = (*qemu.Machine)(nil)
	_ pauseNotifier   = (*qemu.Machine)(nil)
	_ pauseNotifier   = (*libvirt.Machine)(nil)
	_ diskFullPauser  = (*qemu.Machine)(nil)
	_ diskFullPauser  = (*libvirt.Machine)(nil)
)

// Each VM runs under its own UID from this range, which systemd's UIDS-GIDS document lists as unused.
const (
	firstUser = 0x70000000
	users     = 0x10000000
)

// userOf returns the UID of a VM, which is the same on all hosts.
func userOf(id uint64) uint32 { return firstUser + uint32(id%users) }

// Start implements driver.
func (e *qemuDriver) Start(ctx context.Context, vmDir string, a *assignment) (runningVM, error) {
	guest, err := e.launch(ctx, vmDir, a, nil)
	if err == nil {
		e.announce(a.spec.ID)
	}
	return guest, err
}

// launch starts a VM. The VM boots if from is nil, and otherwise waits for an incoming live migration.
func (e *qemuDriver) launch(ctx context.Context, vmDir string, a *assignment, from *incomingMigration) (runningVM, error) {
	c, m := a.cluster, a.spec
	addr, err := netip.ParsePrefix(m.Address)
	if err != nil {
		return nil, fmt.Errorf("address of %s: %w", m.Name, err)
	}
	if err := vmhost.CheckSearchable(filepath.Dir(vmDir)); err != nil {
		return nil, err
	}
	p, err := callStorage(ctx, vmDir, func() (*bootFiles, error) {
		if from != nil && c.Image != "" {
			if err := e.disks.requireDisk(vmDir); err != nil {
				return nil, fmt.Errorf("the destination cannot use the VM's disk: %w", err)
			}
		}
		return prepareBootFiles(ctx, vmDir, e.Virtual.Images, a, readSiteNetwork(&e.Virtual), e.disks)
	})
	if unusable, is := errors.AsType[*unusableDiskError](err); is && from != nil { // The remedies are for a VM that waits.
		return nil, fmt.Errorf("the destination cannot use the VM's disk: %s", unusable.problem)
	}
	if err != nil {
		return nil, err
	}
	accel, err := e.accelerators.choose(ctx, c.Kernel, e.log, func() error { return e.tryKVM(ctx, c.Kernel) })
	if err == nil && from != nil {
		err = from.checkCompatible(accel)
	}
	if err != nil {
		return nil, err
	}
	tap, err := qemu.Tap(deviceOf(m.ID), e.Virtual.Bridge)
	if err != nil {
		return nil, err
	}
	defer tap.Close()
	mtu, err := reducedMTU(deviceOf(m.ID))
	if err != nil {
		return nil, err
	}
	if from != nil {
		err = qemu.Unplug(deviceOf(m.ID))
	} else {
		err = e.confirm(ctx, m.ID)
	}
	if err := errors.Join(err, e.Fence(a)); err != nil {
		return nil, err
	}
	options := qemu.Options{
		Name: m.Name, User: userOf(m.ID),
		Kernel: p.kernel, Initrd: p.initrd, Command: p.command, Disk: p.disk, DirectIO: p.directIO, Seed: p.seed,
		Image: p.image, ImageFormat: p.imageFormat, CPUs: c.CPUs, Megabytes: int(c.Memory >> 20),
		MAC: macOf(addr.Addr()), MTU: mtu, Accelerator: accel,
	}
	if from != nil {
		options.Type, options.From, options.CPUFeatures = from.Type, from.stream, from.CPU.Features
		options.Padded = from.IsPadded()
	} else if e.Virtual.Driver == config.DriverQEMU {
		options.Padded = accel.NeedsPadding()
	}
	if e.Virtual.Driver == config.DriverLibvirt {
		return asRunningVM(e.libvirt.Start(ctx, vmDir, options, deviceOf(m.ID), tap))
	}
	options.OnSpawn = func(pid int) {
		if !e.vmCPUs.Empty() {
			if err := e.vmCPUs.Confine(pid); err != nil {
				e.log.Warn().Err(err).Msg("failed to set the VM's affinity; it shares the CPUs of rollcall-vmd")
			}
		}
		if err := confine(ctx, pid, c, m, accel); err != nil {
			e.log.Warn().Err(err).Msg("failed to create a systemd scope; the VM runs without resource limits")
		}
	}
	return asRunningVM(qemu.Start(ctx, vmDir, options, tap))
}

// Receive implements migrationDriver.
func (e *qemuDriver) Receive(ctx context.Context, vmDir string, a *assignment, from *incomingMigration) (runningVM, error) {
	if e.Virtual.Driver != config.DriverQEMU {
		return nil, errors.New("the destination runs its VMs with libvirt")
	}
	return e.launch(ctx, vmDir, a, from)
}

// Plug implements migrationDriver.
func (e *qemuDriver) Plug(id uint64) error {
	err := qemu.Plug(deviceOf(id), e.Virtual.Bridge)
	if err == nil {
		e.announce(id)
	}
	return err
}

// Connect implements connector.
func (e *qemuDriver) Connect(id uint64) (repaired bool, err error) {
	if repaired, err = qemu.Connect(deviceOf(id), e.Virtual.Bridge); repaired {
		e.announce(id)
	}
	return repaired, err
}

// Unplug implements migrationDriver.
func (e *qemuDriver) Unplug(id uint64) error { return qemu.Unplug(deviceOf(id)) }

// reducedMTU returns the MTU of a device if it is below the 1500 bytes that guests assume, as when tunnels connect the
// bridges. Otherwise it returns 0.
func reducedMTU(device string) (int, error) {
	const usual = 1500
	iface, err := net.InterfaceByName(device)
	if err != nil {
		return 0, fmt.Errorf("find the MTU of %s: %w", device, err)
	}
	if iface.MTU < usual {
		return iface.MTU, nil
	}
	return 0, nil
}

// asRunningVM converts a concrete result to the interface. After an error it returns a nil interface, instead of an
// interface that holds a nil pointer.
func asRunningVM[M runningVM](m M, err error) (runningVM, error) {
	if err != nil {
		return nil, err
	}
	return m, nil
}

// tryKVM returns an error unless a trial VM boots the kernel with KVM.
func (e *qemuDriver) tryKVM(ctx context.Context, kernel string) error {
	vmDir, try := vmDirPath(e.Virtual.Dir, trialName, trialID), qemu.Try
	if e.Virtual.Driver == config.DriverLibvirt {
		try = e.libvirt.Try
	}
	if err := makeVMDir(vmDir); err != nil {
		return err
	}
	defer func() { _ = removeVMDir(vmDir) }() // The next rollcall-vmd removes anything that is left.
	return try(ctx, vmDir, kernel, firstUser, qemu.KVM)
}

// Fence implements driver.
func (e *qemuDriver) Fence(a *assignment) error {
	addr, err := netip.ParsePrefix(a.spec.Address)
	if err != nil {
		return fmt.Errorf("address of %s: %w", a.spec.Name, err)
	}
	f := fence.Fence{MAC: macOf(addr.Addr()), Address: addr.Addr()}
	e.macs.Store(a.spec.ID, f.MAC)
	ring, err := key.Parse([]byte(a.cluster.Key))
	if err == nil {
		f.Keys, err = ring.FrameKeys()
	}
	if err != nil {
		return fmt.Errorf("key of virtual cluster %s: %w", a.cluster.Name, err)
	}
	if a.token != nil && !a.spec.Tied { // No other host starts a tied VM when this host loses its lease.
		incarnation, err := strconv.ParseUint(a.token.Incarnation, 16, 64)
		if err != nil {
			return fmt.Errorf("incarnation %q of this host: %w", a.token.Incarnation, err)
		}
		f.Right = &fence.Right{PinDir: e.PinDir, Cluster: e.Cluster, Incarnation: incarnation, Generation: a.token.Generation}
	}
	err = f.Hang(deviceOf(a.spec.ID))
	if f.Basic = true; err != nil && f.Right == nil && f.Hang(deviceOf(a.spec.ID)) == nil {
		e.log.Warn().Err(err).Str("machine", a.spec.Name).
			Msg("the kernel accepts only the basic fence, so this host will not answer heartbeats while the VM is paused")
		return nil
	}
	return err
}

// macOf derives a VM's MAC address from its IPv4 address, so that both are equally unique.
func macOf(addr netip.Addr) net.HardwareAddr {
	four := addr.As4()
	return append(net.HardwareAddr{0x02, 0x76}, four[:]...)
}

// Frames implements driver.
func (e *qemuDriver) Frames(id uint64) map[string]uint64 {
	c, err := fence.Count(deviceOf(id))
	if err != nil {
		return nil // The VM has just exited.
	}
	return map[string]uint64{"passed": c.Passed, "strange": c.Strange, "closed": c.Closed, "frozen": c.Frozen}
}

func deviceOf(id uint64) string { return config.VMDevice(id) }

// Adopt implements driver. It tries both backends, because a VM keeps the one that started it even if the configuration
// has changed since.
func (e *qemuDriver) Adopt(ctx context.Context, vmDir string) (runningVM, error) {
	m, err := asRunningVM(qemu.Adopt(ctx, vmDir))
	if errors.Is(err, qemu.ErrNotRunning) {
		m, err = asRunningVM(e.libvirt.Adopt(ctx, vmDir, userOf(idOfDir(vmDir)), func(why error) {
			e.log.Warn().Err(why).Str("folder", vmDir).Msg("waiting for libvirt to report whether the VM is running")
		}))
	}
	if errors.Is(err, qemu.ErrNotRunning) {
		return nil, nil
	}
	return m, err
}
