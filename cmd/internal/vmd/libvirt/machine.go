// Package libvirt runs virtual machines as domains of the host's libvirt, for sites that look after hosts with it.
//
// The domains are transient: libvirt forgets one that has ended, and starts none by itself. A machine's UUID follows
// from its folder, so that it is found again whoever was restarted meanwhile, and libvirt has no two of it.
//
// The machine's network device is made before, and stays until Kill removes it. Without it nobody can start the domain
// again by hand, from a copy of its XML or a saved state.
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
	"syscall"
	"time"

	rpc "github.com/digitalocean/go-libvirt"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	xml "libvirt.org/go/libvirtxml"

	"rollcall/cmd/internal/vmd/console"
	"rollcall/cmd/internal/vmd/qemu"
)

// Files of a machine's folder.
const (
	deviceFile  = "device"  // the name of its network device
	consoleFile = "console" // what it said, written by libvirt
)

// Machine is a domain of libvirt that ran when this process began to look after it.
type Machine struct {
	host   *Host
	folder string
	domain rpc.Domain
	ended  chan struct{}
	end    func() // closes it
	qemu.Pauses
}

// Start starts a machine, whose folder must be there and have no other; everybody may pass through it. Its network
// device is the tap of that name, if it has one, and stays when the machine has ended.
func (h *Host) Start(ctx context.Context, folder string, o qemu.Options, device string, tap *os.File) (*Machine, error) {
	m := h.machine(folder, o.Name)
	runs, err := m.runs(ctx) // without libvirt nothing is begun
	if runs {
		err = m.Kill() // what a start left of which nobody knew how it ended
	}
	if err == nil {
		if err = m.start(ctx, &o, device, tap); err != nil && m.Kill() != nil {
			err = nil // whether it runs will be known when libvirt is back
		}
	}
	if err != nil {
		return nil, fmt.Errorf("start machine %s: %w", o.Name, err)
	}
	h.machines.Store(m.domain.UUID, m)
	m.look() // it may have ended before libvirt's word of that could reach it
	return m, nil
}

func (h *Host) machine(folder, name string) *Machine {
	m := &Machine{host: h, folder: folder, domain: rpc.Domain{Name: name, UUID: idOf(folder), ID: -1}, ended: make(chan struct{})}
	m.end = sync.OnceFunc(func() { close(m.ended) })
	return m
}

// Try does what qemu.Try does, by libvirt.
func (h *Host) Try(ctx context.Context, folder, kernel string, user uint32, by qemu.Accelerator) error {
	if kernel == "" {
		return qemu.Try(ctx, folder, kernel, user, by)
	}
	m, err := h.Start(ctx, folder, qemu.Trial(kernel, user, by), "", nil)
	if err != nil {
		return err
	}
	return qemu.Boots(ctx, m)
}

// idOf is the UUID of the machine in a folder, of version 8 in RFC 9562.
func idOf(folder string) (id rpc.UUID) {
	sum := sha256.Sum256([]byte(folder))
	copy(id[:], sum[:])
	id[6] = id[6]&0x0f | 0x80
	id[8] = id[8]&0x3f | 0x80
	return id
}

func (m *Machine) start(ctx context.Context, o *qemu.Options, device string, tap *os.File) error {
	if err := o.Own(m.folder); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(m.folder, deviceFile), []byte(device), 0o600); err != nil {
		return err
	}
	if tap != nil {
		// Libvirt opens the device by its name. Only one process can have it.
		if err := errors.Join(unix.IoctlSetInt(int(tap.Fd()), unix.TUNSETPERSIST, 1), tap.Close()); err != nil {
			return fmt.Errorf("leave %s to libvirt: %w", device, err)
		}
	}
	text, err := describe(m.folder, m.domain.UUID, o, device)
	if err != nil {
		return err
	}
	return m.host.do(ctx, func(l *rpc.Libvirt) error {
		_, err := l.DomainCreateXML(text, 0)
		return err
	})
}

// Adopt looks after a machine that an earlier process started. It waits for libvirt, which alone knows; waits is told
// why. Where none runs the error is qemu.ErrNone, and nothing is left of it.
func (h *Host) Adopt(ctx context.Context, folder string, waits func(error)) (*Machine, error) {
	if _, err := os.Stat(filepath.Join(folder, deviceFile)); errors.Is(err, fs.ErrNotExist) {
		return nil, qemu.ErrNone
	}
	name, _, _ := strings.Cut(filepath.Base(folder), ".")
	m := h.machine(folder, name)
	for complaint := ""; ; {
		runs, err := m.runs(ctx)
		switch {
		case err == nil && runs:
			h.machines.Store(m.domain.UUID, m)
			m.look()
			return m, nil
		case err == nil:
			return nil, errors.Join(qemu.ErrNone, m.Kill())
		case err.Error() != complaint:
			complaint = err.Error()
			waits(err)
		}
		select {
		case <-time.After(reconnectTime):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// look notices the machine's end. While libvirt does not answer, it goes on.
func (m *Machine) look() {
	if runs, err := m.runs(context.Background()); err == nil && !runs {
		m.end()
	}
}

// runs reports whether the machine goes on, or could: a paused one does.
func (m *Machine) runs(ctx context.Context) (bool, error) {
	state, why, err := m.state(ctx)
	if rpc.IsNotFound(err) {
		return false, nil
	}
	if err == nil && state == rpc.DomainPaused && why == rpc.DomainPausedUnknown && m.broken(ctx) {
		return false, nil
	}
	if err == nil {
		m.Hear(state == rpc.DomainPaused)
	}
	return err == nil && state != rpc.DomainShutoff && state != rpc.DomainCrashed, err
}

// state is how the machine fares, and why it stands still if it does.
func (m *Machine) state(ctx context.Context) (state rpc.DomainState, why rpc.DomainPausedReason, err error) {
	err = m.host.do(ctx, func(l *rpc.Libvirt) error {
		s, r, err := l.DomainGetState(m.domain, 0)
		state, why = rpc.DomainState(s), rpc.DomainPausedReason(r)
		return err
	})
	return state, why, err
}

// broken asks qemu whether it cannot run the machine any further, which libvirt does not tell.
func (m *Machine) broken(ctx context.Context) (is bool) {
	_ = m.host.do(ctx, func(l *rpc.Libvirt) error {
		status, err := l.QEMUDomainMonitorCommand(m.domain, `{"execute": "query-status"}`, 0)
		is = strings.Contains(status, qemu.WordBroken)
		return err
	})
	return is
}

// Full reports whether the machine stands still because there was no room to write to its disk.
func (m *Machine) Full(ctx context.Context) bool {
	state, why, err := m.state(ctx)
	return err == nil && state == rpc.DomainPaused && why == rpc.DomainPausedIoerror
}

// Continue has a machine go on that stands still.
func (m *Machine) Continue(ctx context.Context) error {
	return m.host.do(ctx, func(l *rpc.Libvirt) error { return l.DomainResume(m.domain) })
}

// Ended is closed when the machine has switched itself off, restarted or panicked, or when somebody ended it.
func (m *Machine) Ended() <-chan struct{} { return m.ended }

// saidMax is how much of what a machine said last is told: more than a kernel says that panics.
const saidMax = 64 << 10

// Said gives what the machine's console said last.
func (m *Machine) Said(context.Context) string {
	f, err := os.Open(filepath.Join(m.folder, consoleFile))
	if err != nil {
		return ""
	}
	defer f.Close()
	if size, err := f.Seek(0, io.SeekEnd); err == nil {
		_, _ = f.Seek(max(0, size-saidMax), io.SeekStart)
	}
	said, _ := io.ReadAll(io.LimitReader(f, saidMax))
	return strings.ToValidUTF8(string(said), "?")
}

// Kill takes the power away from the machine, waits for its end, and removes its network device.
func (m *Machine) Kill() error {
	err := m.host.do(context.Background(), func(l *rpc.Libvirt) error { return l.DomainDestroy(m.domain) })
	if err != nil {
		if runs, unknown := m.runs(context.Background()); runs || unknown != nil {
			return fmt.Errorf("end %s: %w", m.domain.Name, err)
		}
	}
	m.host.machines.CompareAndDelete(m.domain.UUID, m)
	return m.unplug()
}

// unplug removes the network device, and with it the note that there may be a machine.
func (m *Machine) unplug() error {
	note := filepath.Join(m.folder, deviceFile)
	device, err := os.ReadFile(note)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && len(device) > 0 {
		var link netlink.Link
		if link, err = netlink.LinkByName(string(device)); err == nil {
			err = netlink.LinkDel(link)
		} else if errors.As(err, new(netlink.LinkNotFoundError)) {
			err = nil
		}
	}
	if err == nil {
		err = os.Remove(note)
	}
	if err != nil {
		return fmt.Errorf("remove %s: %w", device, err)
	}
	return nil
}

// terminal is where libvirt has a console.
type terminal struct{ *os.File }

// HangUp implements console.Line.
func (t terminal) HangUp() { t.Close() }

// Console implements console.Machine. Whoever uses virsh console at the same time gets a part of what is printed, too.
func (m *Machine) Console(ctx context.Context) (said string, _ console.Line, err error) {
	path, err := m.consoleAt(ctx)
	if err != nil {
		return "", nil, fmt.Errorf("open the console of %s: %w", m.domain.Name, err)
	}
	at, err := os.OpenFile(path, os.O_RDWR|syscall.O_NOCTTY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", nil, fmt.Errorf("open the console of %s: %w", m.domain.Name, err)
	}
	return m.Said(ctx), terminal{at}, nil
}

// consoleAt is the path of its terminal.
func (m *Machine) consoleAt(ctx context.Context) (path string, err error) {
	text := ""
	err = m.host.do(ctx, func(l *rpc.Libvirt) (err error) {
		text, err = l.DomainGetXMLDesc(m.domain, 0)
		return err
	})
	var d xml.Domain
	if err == nil {
		err = d.Unmarshal(text)
	}
	if err != nil {
		return "", err
	}
	if d.Devices == nil || len(d.Devices.Serials) == 0 || d.Devices.Serials[0].Source == nil || d.Devices.Serials[0].Source.Pty == nil {
		return "", errors.New("libvirt has no terminal for it")
	}
	return d.Devices.Serials[0].Source.Pty.Path, nil
}
