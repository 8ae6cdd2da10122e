package kernel

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/wire"
	"rollcall/view"
)

// Pinned is the state of a node's level 0 group, read from the pinned maps. Reading it needs no running daemon.
type Pinned struct {
	Cluster  string // the name of the pin directory
	At       rules.Time
	Register rules.Register
	Members  [rules.Slots]rules.Member
	Frames   [rules.Reasons]uint64
}

// Clusters lists the clusters that have pins under pinDir.
func Clusters(pinDir string) ([]string, error) {
	if err := checkPinPath(pinDir); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(pinDir)
	if err != nil {
		return nil, fmt.Errorf("list pinned clusters: %w; check pin_dir, and that its BPF file system is mounted in this mount namespace", err)
	}
	var names []string
	for _, e := range entries {
		if _, err := os.Stat(filepath.Join(pinDir, e.Name(), MapGroup)); err == nil {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Inspect reads the pinned maps of a cluster's level-0 group. It needs CAP_BPF, or root.
func Inspect(pinDir, cluster string) (*Pinned, error) {
	p := &Pinned{Cluster: cluster, At: plane.Now()}
	dir := PinPath(pinDir, cluster)
	if err := checkPinPath(dir); err != nil {
		return nil, err
	}
	steps := []struct {
		name string
		read func(*ebpf.Map) error
	}{
		{MapGroup, func(m *ebpf.Map) error { return readVersioned(m, 0, &p.Register) }},
		{mapMember, func(m *ebpf.Map) error {
			for slot := range p.Members {
				if err := readVersioned(m, uint32(slot), &p.Members[slot]); err != nil {
					return err
				}
			}
			return nil
		}},
		{mapStats, func(m *ebpf.Map) error {
			for reason := range p.Frames {
				if err := m.Lookup(uint32(reason), &p.Frames[reason]); err != nil {
					return err
				}
			}
			return nil
		}},
	}
	for _, s := range steps {
		if err := readPin(filepath.Join(dir, s.name), s.read); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// View returns the register's last committed view, or nil if there is none. The names come from the latest roster that
// the daemon stored.
func (p *Pinned) View() *view.View {
	r := &p.Register
	if r.Committed.Seq == 0 {
		return nil
	}
	v := &view.View{
		Cluster: p.Cluster, Instance: r.Instance, Group: r.Group,
		Generation: r.Committed.Ballot.Generation(), Epoch: r.Committed.Seq, Leader: p.Name(r.Leader()),
	}
	for s := range r.Committed.Members.All() {
		v.Members = append(v.Members, view.Identity{
			Name: p.Name(s), Group: r.Group, Slot: s, Incarnation: p.Members[s].Expected,
		})
	}
	return v
}

// Name returns the name of the node in a slot, or "" if the slot is empty.
func (p *Pinned) Name(slot uint16) string {
	if slot >= rules.Slots {
		return ""
	}
	name, _, _ := bytes.Cut(p.Members[slot].Name[:], []byte{0})
	return string(name)
}

func readPin(path string, read func(*ebpf.Map) error) error {
	m, err := ebpf.LoadPinnedMap(path, &ebpf.LoadPinOptions{ReadOnly: true})
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("open pinned map %s: no such pin: this node has no kernel state, or pin_dir is wrong", path)
	case errors.Is(err, unix.EPERM), errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("open pinned map %s: %w; run it as root", path, err)
	case err != nil:
		return fmt.Errorf("open pinned map %s: %w", path, err)
	}
	defer m.Close()
	if err := read(m); err != nil {
		return fmt.Errorf("read pinned map %s: %w", path, err)
	}
	return nil
}

// readTries limits the attempts to read a value that the kernel is changing. A write takes well under a microsecond.
const readTries = 1000

// readVersioned copies an entry that starts with a sequence lock, using system calls. If two consecutive copies have
// the same even version, nothing was written between their starts, so the first copy is consistent.
func readVersioned[T any](m *ebpf.Map, key uint32, to *T) error {
	if size := unsafe.Sizeof(*to); uintptr(m.ValueSize()) != size {
		return fmt.Errorf("an entry has %d bytes, expected %d: another release of rollcalld created it", m.ValueSize(), size)
	}
	// The values consist of 8-byte words, and []uint64 guarantees their alignment.
	words := func() []uint64 { return make([]uint64, unsafe.Sizeof(*to)/8) }
	first, second := words(), words()
	raw := func(w []uint64) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(&w[0])), len(w)*8) }
	versions := func(w []uint64) (both [2]uint32) {
		both[0] = *(*uint32)(unsafe.Pointer(&w[0]))
		if r, ok := any((*T)(unsafe.Pointer(&w[0]))).(*rules.Register); ok {
			both[1] = *plane.MinorVersion(r)
		}
		return both
	}
	for range readTries {
		if err := m.Lookup(key, raw(first)); err != nil {
			return fmt.Errorf("entry %d: %w", key, err)
		}
		if err := m.Lookup(key, raw(second)); err != nil {
			return fmt.Errorf("entry %d: %w", key, err)
		}
		if v := versions(first); (v[0]|v[1])&1 == 0 && v == versions(second) {
			*to = *(*T)(unsafe.Pointer(&first[0]))
			return nil
		}
	}
	return fmt.Errorf("entry %d: changes too fast to be read", key)
}

// Takes returns an error if a daemon with these keys could not adopt the pinned state.
func (p *Pinned) Takes(k *wire.Keys) error { return k.MayReplace(&p.Register) }

// Device holds the properties of a network interface that affect attaching to it.
type Device struct {
	Name     string
	Up       bool
	Carrier  bool
	Ethernet bool // true if its packets have Ethernet headers
	MTU      int
	Driver   string // the driver, or the type of a virtual device
	XDP      string // the name and ID of its XDP program, or "" if it has none
	XDPOff   string // the shell command that detaches that program
	Door     string // the name and ID of Rollcall's entry program on it, or "" if it has none
	Fragile  bool   // true if attaching native XDP may interrupt all its traffic
	Inner    bool   // true for a bridge whose ports lead only to local containers and VMs

	Layer plane.LinkLayer // the properties of its device type
}

// InspectDevice returns the properties of an interface in this network namespace.
func InspectDevice(name string) (*Device, error) {
	l, err := netlink.LinkByName(name)
	if _, ok := errors.AsType[netlink.LinkNotFoundError](err); ok {
		return nil, fmt.Errorf("no interface %s here: run `ip -br link` to list the interfaces", name)
	}
	if err != nil {
		return nil, fmt.Errorf("inspect interface %s: %w", name, err)
	}
	a, link := l.Attrs(), plane.LinkOf(l)
	d := &Device{
		Name: name, MTU: a.MTU, Driver: driverOf(&link), Ethernet: link.Layer().Ethernet, Fragile: nativeMayDisrupt(&link),
		Layer:   link.Layer(),
		Inner:   isLocalBridge(l),
		Up:      a.RawFlags&unix.IFF_UP != 0,
		Carrier: a.RawFlags&unix.IFF_LOWER_UP != 0,
	}
	if a.Xdp != nil && a.Xdp.Attached {
		d.XDP, d.XDPOff = describeXDP(name)
	}
	found, _ := attachedPrograms(link) // Without CAP_NET_ADMIN, none are visible.
	for _, s := range found {
		if s.isEntry && d.Door == "" {
			d.Door = programName(uint32(s.program))
		}
	}
	return d, nil
}

// isLocalBridge reports whether a link is a bridge whose ports are all veth or tap devices.
func isLocalBridge(bridge netlink.Link) bool {
	links, err := plane.Dump(netlink.LinkList)
	return bridge.Type() == "bridge" && err == nil && !slices.ContainsFunc(links, func(l netlink.Link) bool {
		return l.Attrs().MasterIndex == bridge.Attrs().Index && l.Type() != "veth" && l.Type() != "tuntap"
	})
}

// programName returns a loaded program's name and ID, or only its ID if the name cannot be read.
func programName(id uint32) string {
	p, err := ebpf.NewProgramFromID(ebpf.ProgramID(id))
	if err != nil {
		return fmt.Sprintf("program %d", id)
	}
	defer p.Close()
	info, err := p.Info()
	if err != nil {
		return fmt.Sprintf("program %d", id)
	}
	return fmt.Sprintf("%s (program %d)", info.Name, id)
}

// OnBPFFS reports whether path, or its nearest existing ancestor, is on a BPF file system. It returns an error if
// that file system cannot hold the path.
func OnBPFFS(path string) (bool, error) {
	if err := checkPinPath(path); err != nil {
		return false, err
	}
	return onBPFFS(path)
}

func onBPFFS(path string) (bool, error) {
	for {
		var s unix.Statfs_t
		err := unix.Statfs(path, &s)
		if err == nil {
			return s.Type == unix.BPF_FS_MAGIC, nil
		}
		if parent := filepath.Dir(path); errors.Is(err, unix.ENOENT) && parent != path {
			path = parent
			continue
		}
		return false, fmt.Errorf("statfs %s: %w", path, err)
	}
}
