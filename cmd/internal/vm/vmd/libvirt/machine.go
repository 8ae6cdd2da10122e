// Package libvirt runs VMs as libvirt domains, for sites that manage their hosts with libvirt.
//
// The domains are transient, so libvirt forgets a domain when it exits and never starts one by itself. A VM's UUID is
// derived from the path of its directory. The VM can therefore be found again after rollcall-vmd or libvirt restarts,
// and libvirt refuses to run two copies of it. libvirt can also forget a domain whose QEMU process still runs, so Kill
// checks the host's processes too.
//
// The caller creates the VM's tap device, which persists until Kill removes it. Without that device, the domain cannot
// be restarted by hand from a copy of its XML or from a saved state.
package libvirt

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	rpc "github.com/digitalocean/go-libvirt"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	xml "libvirt.org/go/libvirtxml"

	"rollcall/cmd/internal/vm/vmd/console"
	"rollcall/cmd/internal/vm/vmd/qemu"
)

// These files are in the VM's directory.
const (
	deviceFile  = "device"  // deviceFile holds the name of the tap device. It exists while the domain may exist.
	consoleFile = "console" // consoleFile is the console log, which libvirt writes.
)

// Machine is a libvirt domain that this process has started or adopted.
type Machine struct {
	host      *Host
	dir       string
	user      uint32 // user is the UID under which the VM runs.
	domain    rpc.Domain
	ended     chan struct{}
	markEnded func() // markEnded closes ended, and may be called more than once.
	qemu.Pauses

	refreshDue   chan struct{} // refreshDue signals that the domain's state may have changed.
	wasSuspended atomic.Bool   // wasSuspended is set if libvirt has reported a pause since the latest refresh began.
}

// Start starts a VM. Its directory must exist, be searchable by all users, and belong to no other VM. If the VM has a
// network interface, device and tap are the name and the open file of its tap device. The device persists after the VM
// exits.
func (h *Host) Start(ctx context.Context, dir string, o qemu.Options, device string, tap *os.File) (*Machine, error) {
	m := h.newMachine(dir, o.Name, o.User)
	runs, err := m.isAlive(ctx) // This also ensures that nothing is set up while libvirt is unreachable.
	if runs {
		err = h.newMachine(dir, o.Name, o.User).Kill() // An earlier start with an unknown outcome left this domain behind.
	}
	if err == nil {
		if err = m.start(&o, device, tap); err != nil && m.Kill() != nil {
			err = nil // The domain may be running. Its state will be known when libvirt is reachable again.
		}
	}
	if err != nil {
		return nil, fmt.Errorf("start VM %s: %w", o.Name, err)
	}
	m.register()
	return m, nil
}

func (h *Host) newMachine(dir, name string, user uint32) *Machine {
	m := &Machine{host: h, dir: dir, user: user, domain: rpc.Domain{Name: name, UUID: uuidOf(dir), ID: -1}, ended: make(chan struct{})}
	m.refreshDue = make(chan struct{}, 1)
	m.markEnded = sync.OnceFunc(func() { close(m.ended) })
	return m
}

// Try is like qemu.Try, but starts the trial VM through libvirt.
func (h *Host) Try(ctx context.Context, dir, kernel string, user uint32, accel qemu.Accelerator) error {
	if kernel == "" {
		return qemu.Try(ctx, dir, kernel, user, accel)
	}
	m, err := h.Start(ctx, dir, qemu.Trial(kernel, user, accel), "", nil)
	if err != nil {
		return err
	}
	return qemu.AwaitTrial(ctx, m)
}

// uuidOf derives a version 8 UUID (RFC 9562) from the path of a VM's directory.
func uuidOf(dir string) (id rpc.UUID) {
	sum := sha256.Sum256([]byte(dir))
	copy(id[:], sum[:])
	id[6] = id[6]&0x0f | 0x80
	id[8] = id[8]&0x3f | 0x80
	return id
}

func (m *Machine) start(o *qemu.Options, device string, tap *os.File) error {
	if err := o.Chown(m.dir); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(m.dir, deviceFile), []byte(device), 0o600); err != nil {
		return err
	}
	if tap != nil {
		// libvirt opens the device by name, and only one process can have it open. Make it persistent and close it.
		if err := errors.Join(unix.IoctlSetInt(int(tap.Fd()), unix.TUNSETPERSIST, 1), tap.Close()); err != nil {
			return fmt.Errorf("hand tap device %s over to libvirt: %w", device, err)
		}
	}
	text, err := domainXML(m.dir, m.domain.UUID, o, device)
	if err != nil {
		return err
	}
	return m.host.do(func(l *rpc.Libvirt) error {
		_, err := l.DomainCreateXML(text, 0)
		return err
	})
}

// Resume resumes a paused VM.
func (m *Machine) Resume(ctx context.Context) error {
	return m.host.command(ctx, func(l *rpc.Libvirt) error { return l.DomainResume(m.domain) })
}

// PressPowerButton sends the guest the ACPI event that asks it to shut down.
func (m *Machine) PressPowerButton(ctx context.Context) error {
	return m.host.command(ctx, func(l *rpc.Libvirt) error { return l.DomainShutdownFlags(m.domain, rpc.DomainShutdownAcpiPowerBtn) })
}

// Unsupervise lets the guest reboot by itself, until the next Adopt.
func (m *Machine) Unsupervise(ctx context.Context) error {
	return m.setRebootAction(ctx, rpc.DomainLifecycleActionRestart)
}

func (m *Machine) setRebootAction(ctx context.Context, action rpc.DomainLifecycleAction) error {
	return m.host.command(ctx, func(l *rpc.Libvirt) error {
		return l.DomainSetLifecycleAction(m.domain, uint32(rpc.DomainLifecycleReboot), uint32(action), rpc.DomainAffectLive)
	})
}

// Ended returns a channel that is closed when the VM powers off, reboots, panics or is destroyed.
func (m *Machine) Ended() <-chan struct{} { return m.ended }

// outputMax is the most that ConsoleOutput returns, in bytes. It exceeds the length of a kernel panic message.
const outputMax = 64 << 10

// ConsoleOutput returns the VM's most recent console output.
func (m *Machine) ConsoleOutput(context.Context) string {
	f, err := os.Open(filepath.Join(m.dir, consoleFile))
	if err != nil {
		return ""
	}
	defer f.Close()
	if size, err := f.Seek(0, io.SeekEnd); err == nil {
		_, _ = f.Seek(max(0, size-outputMax), io.SeekStart)
	}
	output, _ := io.ReadAll(io.LimitReader(f, outputMax))
	return strings.ToValidUTF8(string(output), "?")
}

// Kill powers the VM off, waits for it to exit, and removes its tap device.
func (m *Machine) Kill() error {
	err := m.host.do(func(l *rpc.Libvirt) error { return l.DomainDestroy(m.domain) })
	if err != nil {
		if runs, unknown := m.isAlive(context.Background()); runs || unknown != nil {
			return fmt.Errorf("end %s: %w", m.domain.Name, err)
		}
	}
	if err := m.killProcesses(); err != nil {
		return fmt.Errorf("end %s: %w", m.domain.Name, err)
	}
	m.markEnded()
	m.host.machines.CompareAndDelete(m.domain.UUID, m)
	return m.removeTap()
}

// removeTap removes the tap device, and then deviceFile to record that the domain no longer exists.
func (m *Machine) removeTap() error {
	path := filepath.Join(m.dir, deviceFile)
	device, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && len(device) > 0 {
		var link netlink.Link
		if link, err = netlink.LinkByName(string(device)); err == nil && link.Type() == "tuntap" {
			err = netlink.LinkDel(link)
		} else if errors.As(err, new(netlink.LinkNotFoundError)) {
			err = nil
		}
	}
	if err == nil {
		err = os.Remove(path)
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", device, err)
	}
	return nil
}

// terminal is the pty that libvirt provides for a console.
type terminal struct{ *os.File }

// HangUp implements console.Conn.
func (t terminal) HangUp() { t.Close() }

// Console implements console.Machine. If virsh console is used at the same time, each reader gets only part of the
// output.
func (m *Machine) Console(ctx context.Context) (output string, _ console.Conn, err error) {
	path, err := m.ptyPath(ctx)
	if err != nil {
		return "", nil, fmt.Errorf("open the console of %s: %w", m.domain.Name, err)
	}
	pty, err := os.OpenFile(path, os.O_RDWR|syscall.O_NOCTTY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", nil, fmt.Errorf("open the console of %s: %w", m.domain.Name, err)
	}
	return m.ConsoleOutput(ctx), terminal{pty}, nil
}

// ptyPath returns the path of the console's pty.
func (m *Machine) ptyPath(ctx context.Context) (string, error) {
	d, err := m.host.describe(ctx, m.domain)
	if err != nil {
		return "", err
	}
	if d.Devices == nil || len(d.Devices.Serials) == 0 || d.Devices.Serials[0].Source == nil || d.Devices.Serials[0].Source.Pty == nil {
		return "", errors.New("the domain has no serial pty")
	}
	return d.Devices.Serials[0].Source.Pty.Path, nil
}

// describe returns the definition of a domain.
func (h *Host) describe(ctx context.Context, domain rpc.Domain) (d xml.Domain, _ error) {
	text, err := query(ctx, h, func(l *rpc.Libvirt) (string, error) { return l.DomainGetXMLDesc(domain, 0) })
	if err == nil {
		err = d.Unmarshal(text)
	}
	return d, err
}
