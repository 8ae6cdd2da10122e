package vmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	systemd "github.com/coreos/go-systemd/v22/dbus"
	"github.com/coreos/go-systemd/v22/util"
	"github.com/godbus/dbus/v5"
	"github.com/rs/zerolog"

	"rollcall/cmd/internal/config"
	"rollcall/cmd/internal/key"
	"rollcall/cmd/internal/vmd/libvirt"
	"rollcall/cmd/internal/vmd/qemu"
	"rollcall/dataplane"
	"rollcall/view/publish"
)

// emulator runs machines by QEMU, by itself or through libvirt.
type emulator struct {
	*config.Config
	log     zerolog.Logger
	trying  sync.Mutex
	tried   map[string]qemu.Accelerator // the best for a kernel, by its path
	libvirt libvirt.Host
}

// Each machine has a user of its own. Nobody else has numbers from there on (systemd's list, UIDS-GIDS).
const (
	firstUser = 0x70000000
	users     = 0x10000000
)

// userOf is the number of a machine's user, the same on all hosts.
func userOf(id uint64) uint32 { return firstUser + uint32(id%users) }

// disksOf are those that this cluster's hosts share. Several clusters may have the same storage.
func disksOf(c *config.Config) sharedDisks {
	if c.Virtual.Disks == "" {
		return ""
	}
	return sharedDisks(filepath.Join(c.Virtual.Disks, c.Cluster))
}

// Start implements driver.
func (e *emulator) Start(ctx context.Context, folder string, o *order) (running, error) {
	return e.begin(ctx, folder, o, nil)
}

// begin starts a machine, to boot or as one that comes from another host.
func (e *emulator) begin(ctx context.Context, folder string, o *order, from *arrival) (running, error) {
	c, m := o.cluster, o.machine
	at, err := netip.ParsePrefix(m.Address)
	if err != nil {
		return nil, fmt.Errorf("address of %s: %w", m.Name, err)
	}
	p, err := prepare(ctx, folder, o, siteOf(&e.Virtual), disksOf(e.Config))
	if err != nil {
		return nil, err
	}
	by, err := e.accelerator(ctx, c.Kernel)
	if err == nil && from != nil {
		err = from.fits(by)
	}
	if err != nil {
		return nil, err
	}
	tap, err := qemu.Tap(deviceOf(m.ID), e.Virtual.Bridge)
	if err != nil {
		return nil, err
	}
	defer tap.Close()
	mtu, err := narrow(deviceOf(m.ID))
	if err != nil {
		return nil, err
	}
	if from != nil {
		err = qemu.Unplug(deviceOf(m.ID))
	}
	if err := errors.Join(err, e.Guard(o)); err != nil {
		return nil, err
	}
	options := qemu.Options{
		Name: m.Name, User: userOf(m.ID),
		Kernel: p.kernel, Initrd: p.initrd, Command: p.command, Disk: p.disk, Seed: p.seed,
		Processors: c.CPUs, Megabytes: int(c.Memory >> 20),
		MAC: macOf(at.Addr()), MTU: mtu, Accelerator: by,
	}
	if from != nil {
		options.Type, options.From = from.Type, from.from
	}
	if e.Virtual.Driver == config.DriverLibvirt {
		return orNil(e.libvirt.Start(ctx, folder, options, deviceOf(m.ID), tap))
	}
	options.Began = func(pid int) {
		if err := confine(ctx, pid, c, m, by); err != nil {
			e.log.Warn().Err(err).Msg("a machine runs without bounds of its own")
		}
	}
	return orNil(qemu.Start(ctx, folder, options, tap))
}

// Receive implements mover.
func (e *emulator) Receive(ctx context.Context, folder string, o *order, from *arrival) (running, error) {
	if e.Virtual.Driver != config.DriverQEMU {
		return nil, errors.New("libvirt runs the machines there")
	}
	if o.cluster.Image != "" && !holds(disksOf(e.Config).of(folder)) {
		return nil, errors.New("its disk is not there: do all hosts have the same storage in disks of [virtual]?")
	}
	return e.begin(ctx, folder, o, from)
}

// Plug implements mover.
func (e *emulator) Plug(id uint64) error { return qemu.Plug(deviceOf(id), e.Virtual.Bridge) }

// Accelerator implements mover.
func (e *emulator) Accelerator(ctx context.Context, o *order) (qemu.Accelerator, error) {
	return e.accelerator(ctx, o.cluster.Kernel)
}

// narrow is the MTU of a network device if that is less than machines expect, as where bridges are joined by tunnels;
// else 0.
func narrow(device string) (int, error) {
	const usual = 1500
	at, err := net.InterfaceByName(device)
	if err != nil {
		return 0, fmt.Errorf("find the MTU of %s: %w", device, err)
	}
	if at.MTU < usual {
		return at.MTU, nil
	}
	return 0, nil
}

// orNil keeps a machine that there is not from becoming a driver's that is there.
func orNil[M running](m M, err error) (running, error) {
	if err != nil {
		return nil, err
	}
	return m, nil
}

// accelerator finds the quickest one by which a kernel runs here, the first time by having it boot. That of an image is
// not known, and has no name.
func (e *emulator) accelerator(ctx context.Context, kernel string) (qemu.Accelerator, error) {
	e.trying.Lock()
	defer e.trying.Unlock()
	if by, known := e.tried[kernel]; known {
		return by, nil
	}
	folder, by := folderOf(e.Virtual.Dir, "try", trialID), qemu.KVM
	defer os.RemoveAll(folder)
	err := makeFolder(folder)
	try := qemu.Try
	if e.Virtual.Driver == config.DriverLibvirt {
		try = e.libvirt.Try
	}
	if err == nil {
		err = try(ctx, folder, kernel, firstUser, by)
	}
	if err != nil && (ctx.Err() != nil || errors.Is(err, libvirt.ErrSilent)) {
		return "", err // which says nothing of the kernel
	}
	if err != nil {
		by = qemu.Emulated
		e.log.Warn().Err(err).Str("kernel", kernel).Msg("no KVM: its machines are emulated, which is slow")
	}
	e.tried[kernel] = by
	return by, nil
}

// Guard implements driver.
func (e *emulator) Guard(o *order) error {
	at, err := netip.ParsePrefix(o.machine.Address)
	if err != nil {
		return fmt.Errorf("address of %s: %w", o.machine.Name, err)
	}
	f := dataplane.Fence{MAC: macOf(at.Addr()), Address: at.Addr()}
	ring, err := key.Parse([]byte(o.cluster.Key))
	if err == nil {
		f.Keys, err = ring.Frames()
	}
	if err != nil {
		return fmt.Errorf("key of virtual cluster %s: %w", o.cluster.Name, err)
	}
	if o.right != nil {
		incarnation, err := strconv.ParseUint(o.right.Incarnation, 16, 64)
		if err != nil {
			return fmt.Errorf("incarnation %q of this host: %w", o.right.Incarnation, err)
		}
		f.Right = &dataplane.Right{PinDir: e.PinDir, Cluster: e.Cluster, Incarnation: incarnation, Generation: o.right.Generation}
	}
	return f.Hang(deviceOf(o.machine.ID))
}

// macOf is as unique as the address.
func macOf(at netip.Addr) net.HardwareAddr {
	four := at.As4()
	return append(net.HardwareAddr{0x02, 0x76}, four[:]...)
}

// Frames implements driver.
func (e *emulator) Frames(id uint64) map[string]uint64 {
	c, err := dataplane.CountFenced(deviceOf(id))
	if err != nil {
		return nil // the machine has just ended
	}
	return map[string]uint64{"passed": c.Passed, "strange": c.Strange, "closed": c.Closed, "frozen": c.Frozen}
}

func deviceOf(id uint64) string { return config.MachineDevice(id) }

// Adopt implements driver. What runs goes on as it was started, whatever the configuration says by now.
func (e *emulator) Adopt(ctx context.Context, folder string) (running, error) {
	m, err := orNil(qemu.Adopt(ctx, folder))
	if errors.Is(err, qemu.ErrNone) {
		m, err = orNil(e.libvirt.Adopt(ctx, folder, func(why error) {
			e.log.Warn().Err(why).Str("folder", folder).Msg("waits for libvirt, to see whether a machine runs")
		}))
	}
	if errors.Is(err, qemu.ErrNone) {
		return nil, nil
	}
	return m, err
}

// What qemu may need beyond what its guest has. Emulated processors keep the code that they have translated.
const (
	overhead    = 512 << 20 // bytes
	translated  = 1 << 30   // likewise, qemu's default
	overheadCPU = 1         // processors, for disks and the network
)

// scopeTime is how long systemd may take on a busy host.
const scopeTime = 10 * time.Second

// confine gives the process of a machine a control group of its own, with bounds that follow from what the machine is
// like. It is a scope of systemd: below this service's own group it would keep the service from being started again.
func confine(ctx context.Context, pid int, c *publish.HostedCluster, m *publish.VirtualMachine, by qemu.Accelerator) error {
	if !util.IsRunningSystemd() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, scopeTime)
	defer cancel()
	conn, err := systemd.NewSystemdConnectionContext(ctx)
	if err != nil {
		return fmt.Errorf("confine machine %s: call systemd: %w", m.Name, err)
	}
	defer conn.Close()
	memory := c.Memory + overhead
	if by == qemu.Emulated {
		memory += translated
	}
	done := make(chan string, 1)
	_, err = conn.StartTransientUnitContext(ctx, fmt.Sprintf("rollcall-vm-%s-%d.scope", m.Name, pid), "fail", []systemd.Property{
		systemd.PropDescription("Virtual machine " + m.Name), systemd.PropSlice("rollcall.slice"), systemd.PropPids(uint32(pid)),
		{Name: "CollectMode", Value: dbus.MakeVariant("inactive-or-failed")},
		{Name: "MemoryMax", Value: dbus.MakeVariant(memory)},
		{Name: "CPUQuotaPerSecUSec", Value: dbus.MakeVariant(uint64(c.CPUs+overheadCPU) * 1e6)},
		{Name: "CPUWeight", Value: dbus.MakeVariant(uint64(min(100*c.CPUs, 10000)))},
	}, done)
	if err != nil {
		return fmt.Errorf("confine machine %s: %w", m.Name, err)
	}
	select {
	case how := <-done:
		if how != "done" {
			return fmt.Errorf("confine machine %s: systemd says %q", m.Name, how)
		}
		return nil
	case <-ctx.Done():
		return fmt.Errorf("confine machine %s: %w", m.Name, ctx.Err())
	}
}
