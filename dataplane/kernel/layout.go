package kernel

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/fnv"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"unsafe"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/btf"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
)

// layoutOf hashes everything that must match for programs to reuse pinned maps: the maps' types and sizes, and the name
// and offset of every field in their values.
func layoutOf(spec *ebpf.CollectionSpec) uint64 {
	h := fnv.New64a()
	for _, name := range slices.Sorted(slices.Values(pinned)) {
		m := spec.Maps[name]
		fmt.Fprintln(h, name, m.Type, m.KeySize, m.ValueSize, m.MaxEntries, m.Flags)
		hashType(h, m.Value)
	}
	return h.Sum64()
}

func hashType(h hash.Hash, t btf.Type) {
	switch t := btf.UnderlyingType(t).(type) {
	case *btf.Struct:
		fmt.Fprintln(h, "struct", t.Name, t.Size)
		for _, m := range t.Members {
			fmt.Fprintln(h, m.Name, m.Offset, m.BitfieldSize)
			hashType(h, m.Type)
		}
	case *btf.Array:
		fmt.Fprintln(h, "array", t.Nelems)
		hashType(h, t.Type)
	case *btf.Int:
		fmt.Fprintln(h, "int", t.Size)
	case *btf.Enum:
		fmt.Fprintln(h, "enum", t.Size)
		for _, v := range layoutValues(t) {
			binary.Write(h, binary.BigEndian, v.Value)
		}
	case nil:
	default:
		fmt.Fprintf(h, "%T %s\n", t, t.TypeName())
	}
}

// mapLayout is pinned next to the registers and lists their fields, so that a release with another layout can migrate
// them. The kernel has the same information as BTF, but reading it requires CAP_SYS_ADMIN.
const mapLayout = "rc_layout"

// layoutRow is one value of mapLayout, and describes one field.
type layoutRow struct {
	Map          uint32 // the ID of the register map that has the field
	Offset, Size uint32
	Name         [52]byte
}

// hashedNodeStates is the number of values of enum rc_node_state that are part of the layout hash.
const hashedNodeStates = 12

// layoutValues returns the values of an enum that are part of the layout. No program reads a node's state, so a new
// state must not cause a migration. The first states still count, so that the hash equals that of release 0.8.
func layoutValues(t *btf.Enum) []btf.EnumValue {
	if t.Name == "rc_node_state" {
		return t.Values[:hashedNodeStates+1] // In that release, the last value is the number of states.
	}
	return t.Values
}

// fieldsOf returns the layout of a register's BTF type, without padding fields.
func fieldsOf(t btf.Type) (plane.Layout, error) {
	s, ok := btf.UnderlyingType(t).(*btf.Struct)
	if !ok {
		size, err := btf.Sizeof(t)
		return plane.Layout{"": {0, uint32(size)}}, err
	}
	all := plane.Layout{}
	for _, m := range s.Members {
		if strings.HasPrefix(m.Name, "zero") {
			continue
		}
		inner, err := fieldsOf(m.Type)
		if err != nil {
			return nil, fmt.Errorf("size of field %s: %w", m.Name, err)
		}
		for name, at := range inner {
			all[strings.TrimSuffix(m.Name+"."+name, ".")] = [2]uint32{m.Offset.Bytes() + at[0], at[1]}
		}
	}
	return all, nil
}

// registers is a map of registers together with its layout.
type registers struct {
	*ebpf.Map
	fields plane.Layout
}

// id returns the map's ID, which is unique until the next reboot, when the pins disappear too.
func (r registers) id() (uint32, error) {
	info, err := r.Info()
	if err != nil {
		return 0, fmt.Errorf("identify %s: %w", MapGroup, err)
	}
	id, _ := info.ID()
	return uint32(id), nil
}

// layoutRows returns the rows of mapLayout that describe the given maps.
func layoutRows(registerMaps []registers) ([]layoutRow, error) {
	var all []layoutRow
	for _, r := range registerMaps {
		id, err := r.id()
		if err != nil {
			return nil, err
		}
		for _, name := range slices.Sorted(maps.Keys(r.fields)) {
			row := layoutRow{Map: id, Offset: r.fields[name][0], Size: r.fields[name][1]}
			if copy(row.Name[:], name) < len(name) {
				return nil, fmt.Errorf("field %s: the name is longer than %d bytes", name, len(row.Name))
			}
			all = append(all, row)
		}
	}
	return all, nil
}

// pinLayout pins the layout of one register map, or of both maps during a migration. Whichever map a crash leaves
// pinned can then be read.
func pinLayout(dir string, registerMaps ...registers) error {
	want, err := layoutRows(registerMaps)
	if err != nil {
		return err
	}
	if have, err := readLayout(dir); err != nil || slices.Equal(have, want) {
		return err
	}
	m, err := newLayout(uint32(len(want)))
	if err != nil {
		return err
	}
	defer m.Close()
	for i := range want {
		if err := m.Put(uint32(i), plane.BytesOf(&want[i])); err != nil {
			return fmt.Errorf("write %s: %w", mapLayout, err)
		}
	}
	return replacePin(dir, mapLayout, m)
}

func newLayout(entries uint32) (*ebpf.Map, error) {
	var row layoutRow
	u32, char := &btf.Int{Name: "unsigned int", Size: 4}, &btf.Int{Name: "char", Size: 1, Encoding: btf.Char}
	value := &btf.Struct{Name: mapLayout, Size: uint32(unsafe.Sizeof(row)), Members: []btf.Member{
		{Name: "map", Type: u32, Offset: btf.Bits(8 * unsafe.Offsetof(row.Map))},
		{Name: "offset", Type: u32, Offset: btf.Bits(8 * unsafe.Offsetof(row.Offset))},
		{Name: "size", Type: u32, Offset: btf.Bits(8 * unsafe.Offsetof(row.Size))},
		{Name: "name", Type: &btf.Array{Index: u32, Type: char, Nelems: uint32(len(row.Name))}, Offset: btf.Bits(8 * unsafe.Offsetof(row.Name))},
	}}
	m, err := ebpf.NewMap(&ebpf.MapSpec{
		Name: mapLayout, Type: ebpf.Array, KeySize: 4, ValueSize: value.Size, MaxEntries: entries, Key: u32, Value: value,
	})
	if err != nil {
		return nil, fmt.Errorf("create map %s: %w", mapLayout, err)
	}
	return m, nil
}

// readLayout returns the rows that pinLayout stored, or nil if there is no such pin.
func readLayout(dir string) ([]layoutRow, error) {
	m, err := ebpf.LoadPinnedMap(filepath.Join(dir, mapLayout), nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("open pinned map %s: %w", mapLayout, err)
	}
	defer m.Close()
	all := make([]layoutRow, m.MaxEntries())
	for i := range all {
		if err := m.Lookup(uint32(i), plane.BytesOf(&all[i])); err != nil {
			return nil, fmt.Errorf("read %s: %w", mapLayout, err)
		}
	}
	return all, nil
}

// pinnedRegisters returns the register map m, which is pinned in dir, together with its layout. layout is the hash from
// the attach record.
func pinnedRegisters(dir string, m *ebpf.Map, layout uint64) (registers, error) {
	r := registers{m, plane.Layout{}}
	id, err := r.id()
	if err != nil {
		return r, err
	}
	all, err := readLayout(dir)
	if err != nil {
		return r, err
	}
	for i := range all {
		if row := &all[i]; row.Map == id {
			name, _, _ := bytes.Cut(row.Name[:], []byte{0})
			r.fields[string(name)] = [2]uint32{row.Offset, row.Size}
		}
	}
	if len(r.fields) == 0 {
		return r, fmt.Errorf(
			"the pinned map %s is from a release with an unknown layout (%016x): run `rollcall detach --all` and rejoin as a new incarnation",
			MapGroup, layout)
	}
	return r, nil
}

// migrate copies the registers from pinned maps of another layout into new maps, and pins those instead. It matches
// fields by name, because a name always keeps its meaning.
//
// The node answers no frames from the removal of the old programs until the new ones are installed. That takes about as
// long as one RCU grace period, about 20 ms, which intervals of 10 ms and more tolerate. A crash during the migration
// leaves maps of both layouts, and the next migration repairs that.
func (k *Plane) migrate(old map[string]*ebpf.Map, d attachRecord, spec *ebpf.CollectionSpec) error {
	dir := k.report.About.PinDir
	entryTargets := map[string]*ebpf.Map{mapXDPProgs: old[mapXDPProgs], mapTCProgs: old[mapTCProgs]}
	if err := k.load(spec, entryTargets); err != nil {
		return err
	}
	barrier, err := newRCUBarrier()
	if err != nil {
		return err
	}
	defer barrier.close()
	from, err := pinnedRegisters(dir, old[MapGroup], d.Layout)
	if err != nil {
		return err
	}
	all, err := convertRegisters(from, k.registers)
	if err != nil { // Fail before anything has been changed.
		return err
	}
	for _, r := range all {
		if err := k.opt.Keys.MayReplace((*rules.Register)(unsafe.Pointer(&r[0]))); err != nil {
			return err
		}
	}
	if err := removeClock(dir); err != nil { // The clock would send heartbeats from the old register.
		return err
	}
	for name, m := range entryTargets {
		if err := m.Delete(uint32(0)); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
			return fmt.Errorf("remove the old programs from %s: %w", name, err)
		}
	}
	if err := barrier.wait(); err != nil {
		return err
	}
	if all, err = convertRegisters(from, k.registers); err != nil {
		return err
	}
	for p, r := range all {
		if err := k.registers.Put(uint32(p), r); err != nil {
			return fmt.Errorf("write register %d in the new layout: %w", p, err)
		}
	}
	if err := k.registers.Freeze(); err != nil {
		return fmt.Errorf("freeze the register map: %w", err)
	}
	if err := pinLayout(dir, from, k.registers); err != nil {
		return err
	}
	for _, name := range pinned {
		if entryTargets[name] != nil {
			continue
		}
		if err := replacePin(dir, name, k.coll.Maps[name]); err != nil {
			return err
		}
	}
	d.Layout = layoutOf(spec)
	return writeRecord(k.record, 0, d)
}

// convertRegisters reads the registers in from, and returns them in the layout of to.
func convertRegisters(from, to registers) ([][]byte, error) {
	var all [][]byte
	for p := range min(from.MaxEntries(), to.MaxEntries()) {
		read, written := make([]byte, from.ValueSize()), make([]byte, to.ValueSize())
		if err := from.Lookup(p, read); err != nil {
			return nil, fmt.Errorf("read register %d in the old layout: %w", p, err)
		}
		if err := to.fields.Carry(written, from.fields, read); err != nil {
			return nil, fmt.Errorf("migrate register %d to the new layout: %w: run `rollcall detach --all` and rejoin as a new incarnation", p, err)
		}
		all = append(all, written)
	}
	return all, nil
}

// rcuBarrier waits until all BPF programs that are currently running have finished. It relies on the RCU grace period
// that the kernel waits for when an entry in an array of maps is replaced.
type rcuBarrier struct {
	outer, inner *ebpf.Map
}

func newRCUBarrier() (*rcuBarrier, error) {
	in := &ebpf.MapSpec{Type: ebpf.Array, KeySize: 4, ValueSize: 4, MaxEntries: 1}
	inner, err := ebpf.NewMap(in)
	if err != nil {
		return nil, fmt.Errorf("create a map for the RCU barrier: %w", err)
	}
	outer, err := ebpf.NewMap(&ebpf.MapSpec{Type: ebpf.ArrayOfMaps, KeySize: 4, ValueSize: 4, MaxEntries: 1, InnerMap: in})
	if err != nil {
		inner.Close()
		return nil, fmt.Errorf("create a map for the RCU barrier: %w", err)
	}
	return &rcuBarrier{outer: outer, inner: inner}, nil
}

func (g *rcuBarrier) wait() error {
	if err := g.outer.Put(uint32(0), g.inner); err != nil {
		return fmt.Errorf("wait for running programs: %w", err)
	}
	return nil
}

func (g *rcuBarrier) close() {
	g.outer.Close()
	g.inner.Close()
}
