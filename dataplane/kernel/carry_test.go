package kernel

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/btf"
	"golang.org/x/sys/unix"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
)

// TestKernelCarry starts on the pins of a version whose register had another layout, with what the service is let do:
// it is the same incarnation with the same promises, and the kernel answers again.
func TestKernelCarry(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	w.Enter(t, 0)
	leader, member := pair[0], pair[1]
	leader.beat(t, roster)
	leader.waitFor(t, rules.WakeQuorum)
	before, _ := member.look(both)
	must.Do(t, member.Close())
	pinOther(t, member.report.About.PinDir, otherRegister(t), before)

	w.Enter(t, 1)
	again := &station{Plane: openAsService(t, member.opt), slot: 1}
	after, _ := again.look(both)
	want := *before
	want.Stale = rules.Bitmap{} // the other version had no such field
	if *after != want {
		t.Errorf("carried register:\n%+v, want\n%+v", *after, want)
	}
	must.Do(t, again.Name(0, roster))
	w.Enter(t, 0)
	leader.beat(t, roster)
	again.waitFor(t, rules.WakeSilent) // the timer was carried too: the beat came, no other did
	if r, _ := again.look(both); r.BeatRound != 2 {
		t.Errorf("after the carry the member took no beat: %v", planetest.Counted(again))
	}
	again.Close()
	w.Enter(t, 1)
	third := openAsService(t, member.opt)
	if r := &third.pages.registers[0]; r.Incarnation != want.Incarnation || r.BeatRound != 2 {
		t.Errorf("adopted after the carry: %+v", r)
	}
	third.Close()

	// A crash in the middle of it: the register's pin is the new one, and the door tells of the old layout.
	door := openDoor(t, member.report.About.PinDir)
	d, err := readDoor(door, 0)
	if err == nil {
		d.Layout++
		err = writeDoor(door, 0, d)
	}
	must.Do(t, err)
	fourth := openAsService(t, member.opt)
	if r := &fourth.pages.registers[0]; r.Incarnation != want.Incarnation || r.BeatRound != 2 {
		t.Errorf("carried again after a crash: %+v", r)
	}
}

// openAsService opens a plane with the capabilities that the unit gives, and no others.
func openAsService(t *testing.T, opt plane.Options) *Plane {
	t.Helper()
	text, err := os.ReadFile("../../cmd/internal/packaging/rollcalld.service")
	must.Do(t, err)
	_, list, _ := strings.Cut(string(text), "\nCapabilityBoundingSet=")
	list, _, _ = strings.Cut(list, "\n")
	bits := map[string]int{
		"CAP_BPF": unix.CAP_BPF, "CAP_PERFMON": unix.CAP_PERFMON, "CAP_NET_ADMIN": unix.CAP_NET_ADMIN,
		"CAP_NET_RAW": unix.CAP_NET_RAW, "CAP_SYS_NICE": unix.CAP_SYS_NICE, "CAP_IPC_LOCK": unix.CAP_IPC_LOCK,
	}
	all := [2]unix.CapUserData{}
	self := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	if err := unix.Capget(&self, &all[0]); err != nil { // of the test's thread, which it keeps: see planetest.NewWire
		t.Fatal(err)
	}
	few := all
	few[0].Effective, few[1].Effective = 0, 0
	for _, name := range strings.Fields(list) {
		bit, known := bits[name]
		if !known {
			t.Fatalf("the unit gives %s, which this test does not know", name)
		}
		few[bit/32].Effective |= 1 << (bit % 32)
	}
	must.Do(t, unix.Capset(&self, &few[0]))
	defer func() {
		must.Do(t, unix.Capset(&self, &all[0]))
	}()
	return openKernel(t, opt)
}

// TestFirstLayout: where the version that kept no layout has its fields, as long as this one has them there too.
func TestFirstLayout(t *testing.T) {
	k := &Plane{}
	spec, err := k.spec(false)
	must.Do(t, err)
	fields, err := fieldsOf(spec.Maps[MapGroup].Value)
	must.Do(t, err)
	if same := maps.Equal(fields, firstFields); same != (layoutOf(spec) == firstLayout) {
		t.Errorf("layout %#x has its fields at\n%v, the first one, %#x, at\n%v", layoutOf(spec), fields, uint64(firstLayout), firstFields)
	}
}

// TestLayoutUnknown: registers beside which nothing is kept are read only if they are of the first layout.
func TestLayoutUnknown(t *testing.T) {
	k := openTestKernel(t)
	dir := planetest.PinDir(t)
	must.Do(t, os.Mkdir(dir, 0o700))
	m := k.coll.Maps[MapGroup]
	if r, err := pinnedRegisters(dir, m, firstLayout); err != nil || !maps.Equal(r.fields, firstFields) {
		t.Errorf("first layout: %v, %v", r.fields, err)
	}
	if _, err := pinnedRegisters(dir, m, firstLayout+1); err == nil || !strings.Contains(err.Error(), "rollcall detach") {
		t.Errorf("another: %v", err)
	}
	some := plane.Layout{"state": {4, 4}, "cluster": {8, 8}}
	must.Do(t, pinLayout(dir, registers{k.coll.Maps[mapTally], plane.Layout{"version": {0, 4}}}, registers{m, some}))
	if r, err := pinnedRegisters(dir, m, firstLayout+1); err != nil || !maps.Equal(r.fields, some) {
		t.Errorf("one of two that are kept: %v, %v", r.fields, err)
	}
}

// TestKernelCarryRefuses leaves everything as it was when a field has changed its size: the
// old programs go on answering.
func TestKernelCarryRefuses(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	leader, member := pair[0], pair[1]
	before, _ := member.look(both)
	must.Do(t, member.Close())
	other := otherRegister(t)
	for i := range other.Members {
		if other.Members[i].Name == "promised" {
			other.Members[i].Type = &btf.Int{Name: "unsigned int", Size: 4}
		}
	}
	pinOther(t, member.report.About.PinDir, other, before)
	w.Enter(t, 1)
	if _, err := Open(member.opt); err == nil || !strings.Contains(err.Error(), "field promised had 4 bytes and has 8") {
		t.Fatalf("carried a field that grew: %v", err)
	}
	w.Enter(t, 0)
	leader.beat(t, roster)
	leader.waitFor(t, rules.WakeQuorum)
}

// otherRegister is the register's type with a field more at its front and without stale.
func otherRegister(t *testing.T) *btf.Struct {
	t.Helper()
	spec, err := readObject()
	must.Do(t, err)
	now := spec.Maps[MapGroup].Value.(*btf.Struct)
	other := &btf.Struct{Name: now.Name, Size: now.Size + 8}
	other.Members = append(other.Members, btf.Member{Name: "forgotten", Type: &btf.Int{Name: "unsigned long long", Size: 8}})
	for _, m := range now.Members {
		if m.Name != "stale" {
			m.Offset += 64
			other.Members = append(other.Members, m)
		}
	}
	return other
}

// pinOther replaces the pinned register by one of the other type, as a version would have left it.
func pinOther(t *testing.T, dir string, typ *btf.Struct, r *rules.Register) {
	t.Helper()
	m, err := ebpf.NewMap(&ebpf.MapSpec{
		Name: MapGroup, Type: ebpf.Array, KeySize: 4, ValueSize: typ.Size, MaxEntries: 8,
		Key: &btf.Int{Name: "unsigned int", Size: 4}, Value: typ,
	})
	must.Do(t, err)
	defer m.Close()
	value := append(make([]byte, 8), plane.BytesOf(r)...)
	must.Do(t, m.Put(uint32(0), value))
	must.Do(t, replacePin(dir, MapGroup, m))
	fields, err := fieldsOf(typ)
	if err == nil {
		err = pinLayout(dir, registers{m, fields})
	}
	must.Do(t, err)
	record := openDoor(t, dir)
	d, err := readDoor(record, 0)
	must.Do(t, err)
	d.Layout++
	must.Do(t, writeDoor(record, 0, d))
}

func openDoor(t *testing.T, dir string) *ebpf.Map {
	t.Helper()
	m, err := ebpf.LoadPinnedMap(filepath.Join(dir, mapDoor), nil)
	must.Do(t, err)
	t.Cleanup(func() { m.Close() })
	return m
}
