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

// mapRecord is the attach record, which is pinned next to the programs' maps. The next daemon and Detach read it to
// find out what is attached.
const mapRecord = "rc_door"

// attachRecord is one rail's value in mapRecord. Layout and Frags apply to all rails, and are read from rail 0.
type attachRecord struct {
	Layout  uint64 // the layout hash of the pinned maps
	Ifindex uint32
	Attach  attachMode
	Frags   uint32 // 1 if the XDP programs have BPF_F_XDP_HAS_FRAGS
	Clsact  uint32 // 1 if Rollcall created the clsact qdisc
}

// attachMode is an attach mode as stored in the attach record.
type attachMode uint32

const (
	modeNone attachMode = iota
	modeNative
	modeTC
	modeGeneric
)

func (a attachMode) String() string {
	return [...]string{"none", plane.AttachNative, plane.AttachTC, plane.AttachGeneric}[a]
}

// newRecordMap creates the attach record, with BTF so that bpftool can show its fields.
func newRecordMap() (*ebpf.Map, error) {
	u32 := &btf.Int{Name: "unsigned int", Size: 4}
	u64 := &btf.Int{Name: "unsigned long long", Size: 8}
	how := &btf.Enum{Name: "rc_attach", Size: 4}
	for a := modeNone; a <= modeGeneric; a++ {
		how.Values = append(how.Values, btf.EnumValue{Name: "RC_ATTACH_" + a.String(), Value: uint64(a)})
	}
	value := &btf.Struct{Name: mapRecord, Size: uint32(unsafe.Sizeof(attachRecord{}))}
	for _, f := range []struct {
		name   string
		offset uintptr
		typ    btf.Type
	}{
		{"layout", unsafe.Offsetof(attachRecord{}.Layout), u64},
		{"ifindex", unsafe.Offsetof(attachRecord{}.Ifindex), u32},
		{"attach", unsafe.Offsetof(attachRecord{}.Attach), how},
		{"frags", unsafe.Offsetof(attachRecord{}.Frags), u32},
		{"clsact", unsafe.Offsetof(attachRecord{}.Clsact), u32},
	} {
		value.Members = append(value.Members, btf.Member{Name: f.name, Type: f.typ, Offset: btf.Bits(f.offset * 8)})
	}
	m, err := ebpf.NewMap(&ebpf.MapSpec{
		Name: mapRecord, Type: ebpf.Array, KeySize: 4, ValueSize: value.Size, MaxEntries: rules.RailsMax, Key: u32, Value: value,
	})
	if err != nil {
		return nil, fmt.Errorf("create map %s: %w", mapRecord, err)
	}
	return m, nil
}

func readRecord(m *ebpf.Map, rail int) (d attachRecord, err error) {
	if m.ValueSize() != uint32(unsafe.Sizeof(d)) {
		return d, fmt.Errorf("read %s: a value has %d bytes, expected %d", mapRecord, m.ValueSize(), unsafe.Sizeof(d))
	}
	if err := m.Lookup(uint32(rail), plane.BytesOf(&d)); err != nil {
		return d, fmt.Errorf("read %s: %w", mapRecord, err)
	}
	if d.Attach > modeGeneric {
		return d, fmt.Errorf("read %s: unknown attach mode %d", mapRecord, d.Attach)
	}
	return d, nil
}

func writeRecord(m *ebpf.Map, rail int, d attachRecord) error {
	if err := m.Put(uint32(rail), plane.BytesOf(&d)); err != nil {
		return fmt.Errorf("write %s: %w", mapRecord, err)
	}
	return nil
}

// mapNumbers is a pinned map that records the frameNumbers of the attached entry programs.
const mapNumbers = "rc_numbers"

// frameNumbers are the UDP port and the EtherType that identify frames. They are constants in the entry programs, so
// that other packets pass without a map lookup.
type frameNumbers struct{ Port, EtherType uint16 }

func (k *Plane) numbers() frameNumbers { return frameNumbers{k.opt.Port, k.opt.EtherType} }

// readNumbers returns the frameNumbers of the attached entry programs, or zero if they were not recorded.
func readNumbers(dir string) (n frameNumbers, err error) {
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

func writeNumbers(dir string, n frameNumbers) error {
	m, err := ebpf.NewMap(&ebpf.MapSpec{Name: mapNumbers, Type: ebpf.Array, KeySize: 4, ValueSize: 4, MaxEntries: 1})
	if err != nil {
		return fmt.Errorf("create map %s: %w", mapNumbers, err)
	}
	defer m.Close()
	if err := m.Put(uint32(0), plane.BytesOf(&n)); err != nil {
		return fmt.Errorf("write %s: %w", mapNumbers, err)
	}
	return replacePin(dir, mapNumbers, m)
}

// replaceEntryProgram replaces an outdated entry program with this build's. A link switches programs atomically, and
// drivers keep their queues when it does.
func (k *Plane) replaceEntryProgram(dir string, r *railState, d *attachRecord) error {
	if r.handle.link == nil {
		return k.attachInMode(dir, r, d, d.Attach)
	}
	program := k.programs.XDPEntry
	if d.Attach == modeTC {
		program = k.tcEntryProgram(r)
	}
	if err := r.handle.link.Update(program); err != nil {
		return fmt.Errorf("update the entry program on interface %s to port %d and EtherType %#x: %w", r.Link.Name, k.opt.Port, k.opt.EtherType, err)
	}
	return nil
}
