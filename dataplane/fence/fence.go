// Package fence filters the network traffic of a VM. A fence drops packets with spoofed source addresses, and drops all
// packets once the host has lost its right to run the VM. While the VM is paused, the fence answers the heartbeats of
// its virtual cluster. The BPF programs are in bpf/fence.bpf.c.
//
// This package is not supported for other programs, so it can change in any release.
package fence

import (
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"

	"rollcall/control/rules"
	"rollcall/dataplane/kernel"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
)

// Fence configures the filter on a VM's network device, which drops every packet that does not come from the VM's
// addresses. The filter is removed together with the device.
type Fence struct {
	MAC     net.HardwareAddr
	Address netip.Addr // an IPv4 address
	Right   *Right     // Right limits how long the fence stays open. If it is nil, the fence never closes.
	// Keys are the keys of the VM's virtual cluster, which the host needs to answer for the paused VM. If Keys is nil,
	// the host does not answer frames.
	Keys *wire.Keys
	// Basic selects a fence that any kernel since Linux 4.18 accepts. It ignores Keys, and Right must be nil.
	Basic bool
}

// Right is the fencing token that allows a host to run a VM. It is valid only while the host has a lease under the same
// incarnation and generation, so it never becomes valid again after the host is removed.
type Right struct {
	PinDir, Cluster string // the location of the kernel's pinned register
	Incarnation     uint64 // the host's incarnation in the view that assigned the VM to it
	Generation      uint16 // the generation of the host's group in that view
}

// Counts counts the packets that a VM sent, by outcome.
type Counts struct {
	Passed  uint64 `json:"passed"`
	Strange uint64 `json:"strange"` // dropped because the source address was spoofed
	Closed  uint64 `json:"closed"`  // dropped because the host had lost its right to run the VM
	Frozen  uint64 `json:"frozen"`  // dropped because the VM's own lease may have expired during a pause
}

const (
	progFence   = "rc_fence"
	progStandIn = "rc_stand_in"
	mapFenced   = "rc_fenced"
	mapFrozen   = "rc_frozen"
	fenceFilter = "rollcall-fence"
	fenceHandle = 0x7263
)

// Hang attaches the fence to a device. If it replaces an existing fence, the counters and the pause state are
// preserved.
func (f *Fence) Hang(device string) error {
	existing := map[string]*ebpf.Map{}
	for _, name := range []string{mapFenced, mapFrozen} {
		before, err := fenceMap(device, name)
		if err == nil {
			defer before.Close()
			existing[name] = before
		} else if !errors.Is(err, errNoFence) {
			return err
		}
	}
	loaded, err := f.load(existing)
	if err != nil {
		return fmt.Errorf("fence %s: %w", device, err)
	}
	defer loaded.close() // The filter holds its own references.
	link, err := netlink.LinkByName(device)
	if err != nil {
		return fmt.Errorf("fence %s: %w", device, err)
	}
	for side, program := range map[uint32]*ebpf.Program{netlink.HANDLE_MIN_INGRESS: loaded.fence, netlink.HANDLE_MIN_EGRESS: loaded.standIn} {
		if program == nil { // The basic fence has no stand-in.
			continue
		}
		if err := kernel.ReplaceFilter(link.Attrs().Index, side, fenceHandle, program, fenceFilter); err != nil {
			return fmt.Errorf("fence %s: %w", device, err)
		}
	}
	return nil
}

// object holds the compiled BPF programs.
//
//go:generate ../../bpf/compile.sh fence fence_bpfel.o
//go:embed fence_bpfel.o
var object []byte

// readObject parses the embedded programs and maps, and adapts them to the running kernel.
func readObject() (*ebpf.CollectionSpec, error) {
	return kernel.ReadObject(object)
}

// load loads the programs, reusing the existing maps. If the fence has a Right, the programs also use the host's pinned
// register.
func (f *Fence) load(existing map[string]*ebpf.Map) (*objects, error) {
	if len(f.MAC) != 6 || !f.Address.Is4() {
		return nil, fmt.Errorf("invalid VM addresses %v and %v: need a MAC address and an IPv4 address", f.MAC, f.Address)
	}
	if f.Basic {
		return f.loadBasic(existing)
	}
	spec, err := readObject()
	if err != nil {
		return nil, fmt.Errorf("read the embedded BPF program: %w", err)
	}
	replacements := map[string]*ebpf.Map{}
	maps.Copy(replacements, existing)
	values := map[string]any{"rc_fence_mac": [6]byte(f.MAC), "rc_fence_ip": f.Address.As4()}
	if f.Right != nil {
		values["rc_fence_host"], values["rc_fence_generation"] = f.Right.Incarnation, f.Right.Generation
		register, err := ebpf.LoadPinnedMap(filepath.Join(kernel.PinPath(f.Right.PinDir, f.Right.Cluster), kernel.MapGroup), nil)
		if err != nil {
			return nil, fmt.Errorf("open the host's register: %w", err)
		}
		defer register.Close()
		replacements[kernel.MapGroup] = register
	}
	for name, value := range values {
		if err := spec.Variables[name].Set(value); err != nil {
			return nil, fmt.Errorf("set %s: %w", name, err)
		}
	}
	for name := range spec.Maps { // The shared header declares the maps of all programs.
		if name != kernel.MapGroup && name != mapFenced && name != mapFrozen && name != kernel.MapKey && name != ".rodata" {
			delete(spec.Maps, name)
		}
	}
	loaded, err := loadObjects(spec, replacements)
	if errors.Is(err, ebpf.ErrMapIncompatible) {
		return nil, fmt.Errorf("the running rollcalld is from an incompatible release: %w", err)
	}
	if err != nil || f.Keys == nil {
		return loaded, err
	}
	if err := kernel.PutKeys(loaded.keys, f.Keys, true); err != nil {
		loaded.close()
		return nil, err
	}
	return loaded, nil
}

// Count returns the counters of the fence on a device.
func Count(device string) (c Counts, err error) {
	counts, err := fenceMap(device, mapFenced)
	if err != nil {
		return c, err
	}
	defer counts.Close()
	for key, to := range []*uint64{&c.Passed, &c.Strange, &c.Closed, &c.Frozen} {
		if err := counts.Lookup(uint32(key), to); err != nil {
			return c, fmt.Errorf("fence of %s: read its counters: %w", device, err)
		}
	}
	return c, nil
}

// errNoFence is the error of fenceMap if the device has no fence with the requested map.
var errNoFence = errors.New("no fence is attached")

// fenceMap opens a map of the fence on a device.
func fenceMap(device, name string) (*ebpf.Map, error) {
	link, err := netlink.LinkByName(device)
	if err != nil {
		return nil, fmt.Errorf("fence of %s: %w", device, err)
	}
	list, err := kernel.Filters(link.Attrs().Index, netlink.HANDLE_MIN_INGRESS)
	if err != nil {
		return nil, fmt.Errorf("fence of %s: %w", device, err)
	}
	for _, filter := range list {
		if b, ok := filter.(*netlink.BpfFilter); ok && b.Name == fenceFilter {
			if m, err := mapOf(ebpf.ProgramID(b.Id), name); m != nil || err != nil {
				return m, err
			}
		}
	}
	return nil, fmt.Errorf("fence of %s: %w", device, errNoFence)
}

// mapOf opens one of a program's maps by name. It returns nil if the program has no such map.
func mapOf(id ebpf.ProgramID, name string) (*ebpf.Map, error) {
	program, err := ebpf.NewProgramFromID(id)
	if err != nil {
		return nil, fmt.Errorf("open the fence: %w", err)
	}
	defer program.Close()
	info, err := program.Info()
	if err != nil {
		return nil, fmt.Errorf("read the fence: %w", err)
	}
	maps, _ := info.MapIDs()
	for _, id := range maps {
		m, err := ebpf.NewMapFromID(id)
		if err != nil {
			return nil, fmt.Errorf("open the fence's map %s: %w", name, err)
		}
		if about, err := m.Info(); err == nil && about.Name == name {
			return m, nil
		}
		m.Close()
	}
	return nil, nil
}

// frozen has the layout of struct rc_frozen in bpf/vm/paused.h.
type frozen struct {
	VouchedUntil rules.Time
	ShutUntil    rules.Time
	LeaseUS      uint32
	Slot, Known  uint16
}

// Freeze marks the VM behind a fence as paused. The host then answers the VM's virtual cluster for at most vouch.
// Further calls during the same pause do not extend that time.
func Freeze(device string, vouch time.Duration) error {
	return changeFrozen(device, func(f *frozen) {
		if f.VouchedUntil == 0 {
			f.VouchedUntil, f.ShutUntil = plane.Now().Add(vouch), rules.MaxTime
		}
	})
}

// minClosedAfterPause is the minimum time for which a fence stays closed after a pause. It applies if the fence has
// seen no heartbeat and so does not know the lease duration.
const minClosedAfterPause = time.Second

// Thaw marks a paused VM as resumed. The fence stays closed until any lease from before the pause has expired by the
// VM's own clock, which takes at most one lease duration. Thaw allows twice that, because the VM may be slow and may
// first process a queued heartbeat.
func Thaw(device string) error {
	return changeFrozen(device, func(f *frozen) {
		if f.VouchedUntil != 0 {
			lease := time.Duration(f.LeaseUS) * time.Microsecond
			f.VouchedUntil, f.ShutUntil = 0, plane.Now().Add(max(2*lease, minClosedAfterPause))
		}
	})
}

func changeFrozen(device string, change func(*frozen)) error {
	m, err := fenceMap(device, mapFrozen)
	if err != nil {
		return err
	}
	defer m.Close()
	var f frozen
	if err = m.Lookup(uint32(0), plane.BytesOf(&f)); err == nil {
		change(&f)
		err = m.Put(uint32(0), plane.BytesOf(&f))
	}
	if err != nil {
		return fmt.Errorf("fence of %s: %w", device, err)
	}
	return nil
}
