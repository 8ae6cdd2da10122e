package kernel

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/btf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// mapDoor is pinned beside the maps of bpf/: what the next daemon, and detach, must know.
const mapDoor = "rc_door"

// door is a value of mapDoor, which has one for each rail. The first has what is of all.
type door struct {
	Layout  uint64 // of the pinned maps; of all
	Ifindex uint32
	Attach  attachment
	Frags   uint32 // 1: the XDP programs take frames in several buffers; of all
	Clsact  uint32 // 1: the clsact qdisc is ours
}

// attachment numbers the ways to attach in the door's record.
type attachment uint32

const (
	attachedNot attachment = iota
	attachedNative
	attachedTC
	attachedGeneric
)

func (a attachment) String() string {
	return [...]string{"none", plane.AttachNative, plane.AttachTC, plane.AttachGeneric}[a]
}

// newDoor makes the record's map, with type information for those who dump it.
func newDoor() (*ebpf.Map, error) {
	u32 := &btf.Int{Name: "unsigned int", Size: 4}
	u64 := &btf.Int{Name: "unsigned long long", Size: 8}
	how := &btf.Enum{Name: "rc_attach", Size: 4}
	for a := attachedNot; a <= attachedGeneric; a++ {
		how.Values = append(how.Values, btf.EnumValue{Name: "RC_ATTACH_" + a.String(), Value: uint64(a)})
	}
	value := &btf.Struct{Name: mapDoor, Size: uint32(unsafe.Sizeof(door{}))}
	for _, f := range []struct {
		name   string
		offset uintptr
		typ    btf.Type
	}{
		{"layout", unsafe.Offsetof(door{}.Layout), u64},
		{"ifindex", unsafe.Offsetof(door{}.Ifindex), u32},
		{"attach", unsafe.Offsetof(door{}.Attach), how},
		{"frags", unsafe.Offsetof(door{}.Frags), u32},
		{"clsact", unsafe.Offsetof(door{}.Clsact), u32},
	} {
		value.Members = append(value.Members, btf.Member{Name: f.name, Type: f.typ, Offset: btf.Bits(f.offset * 8)})
	}
	m, err := ebpf.NewMap(&ebpf.MapSpec{
		Name: mapDoor, Type: ebpf.Array, KeySize: 4, ValueSize: value.Size, MaxEntries: rules.RailsMax, Key: u32, Value: value,
	})
	if err != nil {
		return nil, fmt.Errorf("make map %s: %w", mapDoor, err)
	}
	return m, nil
}

// widened is the record with room for all rails: one of a version that knew only one rail is
// replaced, and so is its pin.
func widened(m *ebpf.Map, dir string) (*ebpf.Map, error) {
	if m.MaxEntries() == rules.RailsMax {
		return m, nil
	}
	d, err := readDoor(m, 0)
	if err != nil {
		return m, err
	}
	wide, err := newDoor()
	if err != nil {
		return m, err
	}
	if err = writeDoor(wide, 0, d); err == nil {
		err = replacePin(dir, mapDoor, wide)
	}
	if err != nil {
		wide.Close()
		return m, fmt.Errorf("make room in %s for more rails: %w", mapDoor, err)
	}
	m.Close()
	return wide, nil
}

func readDoor(m *ebpf.Map, rail int) (d door, err error) {
	if m.ValueSize() != uint32(unsafe.Sizeof(d)) {
		return d, fmt.Errorf("read %s: a value has %d bytes, expected %d", mapDoor, m.ValueSize(), unsafe.Sizeof(d))
	}
	if err := m.Lookup(uint32(rail), plane.BytesOf(&d)); err != nil {
		return d, fmt.Errorf("read %s: %w", mapDoor, err)
	}
	if d.Attach > attachedGeneric {
		return d, fmt.Errorf("read %s: unknown attachment %d", mapDoor, d.Attach)
	}
	return d, nil
}

func writeDoor(m *ebpf.Map, rail int, d door) error {
	if err := m.Put(uint32(rail), plane.BytesOf(&d)); err != nil {
		return fmt.Errorf("write %s: %w", mapDoor, err)
	}
	return nil
}

// mapNumbers is pinned beside the record of the doors: by which numbers they know frames. Earlier versions had no such
// record.
const mapNumbers = "rc_numbers"

// numbers are the port and the EtherType of frames. They are part of a door's program, so that packets of others pass
// before any map is touched.
type numbers struct{ Port, EtherType uint16 }

func (k *Plane) numbers() numbers { return numbers{k.opt.Port, k.opt.EtherType} }

// doorsNumbers reads by which numbers the doors that hang know frames; zero: nobody wrote it down.
func doorsNumbers(dir string) (n numbers, err error) {
	m, err := ebpf.LoadPinnedMap(filepath.Join(dir, mapNumbers), nil)
	if errors.Is(err, fs.ErrNotExist) {
		return n, nil
	}
	if err != nil {
		return n, fmt.Errorf("open %s: %w", mapNumbers, err)
	}
	defer m.Close()
	if err := m.Lookup(uint32(0), plane.BytesOf(&n)); err != nil {
		return n, fmt.Errorf("read %s: %w", mapNumbers, err)
	}
	return n, nil
}

func writeNumbers(dir string, n numbers) error {
	m, err := ebpf.NewMap(&ebpf.MapSpec{Name: mapNumbers, Type: ebpf.Array, KeySize: 4, ValueSize: 4, MaxEntries: 1})
	if err != nil {
		return fmt.Errorf("make map %s: %w", mapNumbers, err)
	}
	defer m.Close()
	if err := m.Put(uint32(0), plane.BytesOf(&n)); err != nil {
		return fmt.Errorf("write %s: %w", mapNumbers, err)
	}
	return replacePin(dir, mapNumbers, m)
}

// renew puts the door of this build in the place of one that knows frames by other numbers. A link takes the next
// program without a gap, and drivers keep their queues for it.
func (k *Plane) renew(dir string, r *ownRail, d *door) error {
	if r.held.link == nil {
		return k.hang(dir, r, d, d.Attach)
	}
	program := progXDPDoor
	if d.Attach == attachedTC {
		program = r.tcDoor()
	}
	if err := r.held.link.Update(k.coll.Programs[program]); err != nil {
		return fmt.Errorf("have the door at interface %s know frames by port %d and EtherType %#x: %w", r.Link.Name, k.opt.Port, k.opt.EtherType, err)
	}
	return nil
}
