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

// TestKernelMigratesRegisters starts with the systemd service's capabilities on pins whose registers have another
// layout. The node must keep its incarnation and promises, and the kernel must answer again.
func TestKernelMigratesRegisters(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	w.Enter(t, 0)
	leader, member := pair[0], pair[1]
	leader.heartbeat(t, roster)
	leader.waitFor(t, rules.WakeQuorum)
	before, _ := member.state(both)
	must.Do(t, member.Close())
	pinOther(t, member.report.About.PinDir, otherRegister(t), before)

	w.Enter(t, 1)
	restarted := &testNode{Plane: openAsService(t, member.opt), slot: 1}
	after, _ := restarted.state(both)
	want := *before
	want.Stale = rules.Bitmap{} // The other layout lacks this field.
	if *after != want {
		t.Errorf("migrated register:\n%+v, want\n%+v", *after, want)
	}
	must.Do(t, restarted.Name(0, roster))
	w.Enter(t, 0)
	leader.heartbeat(t, roster)
	restarted.waitFor(t, rules.WakeSilent) // The silence timer also works after the migration.
	if r, _ := restarted.state(both); r.HeartbeatRound != 2 {
		t.Errorf("the member accepted no heartbeat after the migration: %v", planetest.Counted(restarted))
	}
	restarted.Close()
	w.Enter(t, 1)
	third := openAsService(t, member.opt)
	if r := &third.pages.registers[0]; r.Incarnation != want.Incarnation || r.HeartbeatRound != 2 {
		t.Errorf("register adopted after the migration: %+v", r)
	}
	third.Close()

	// Simulate a crash during the migration: the new register map is pinned, but the attach record has the old layout
	// hash.
	record := openRecord(t, member.report.About.PinDir)
	d, err := readRecord(record, 0)
	if err == nil {
		d.Layout++
		err = writeRecord(record, 0, d)
	}
	must.Do(t, err)
	fourth := openAsService(t, member.opt)
	if r := &fourth.pages.registers[0]; r.Incarnation != want.Incarnation || r.HeartbeatRound != 2 {
		t.Errorf("register migrated again after a crash: %+v", r)
	}
}

// openAsService opens a data plane with only the capabilities that the systemd unit grants.
func openAsService(t *testing.T, opt plane.Options) *Plane {
	t.Helper()
	text, err := os.ReadFile("../../cmd/internal/packaging/rollcalld.service")
	must.Do(t, err)
	_, list, _ := strings.Cut(string(text), "\nCapabilityBoundingSet=")
	list, _, _ = strings.Cut(list, "\n")
	bits := map[string]int{
		"CAP_BPF": unix.CAP_BPF, "CAP_PERFMON": unix.CAP_PERFMON, "CAP_NET_ADMIN": unix.CAP_NET_ADMIN,
		"CAP_NET_RAW": unix.CAP_NET_RAW, "CAP_SYS_NICE": unix.CAP_SYS_NICE, "CAP_IPC_LOCK": unix.CAP_IPC_LOCK,
		"CAP_NET_BIND_SERVICE": unix.CAP_NET_BIND_SERVICE,
	}
	all := [2]unix.CapUserData{}
	self := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	// Capabilities are per thread, and planetest.NewWire has locked this thread.
	if err := unix.Capget(&self, &all[0]); err != nil {
		t.Fatal(err)
	}
	few := all
	few[0].Effective, few[1].Effective = 0, 0
	for name := range strings.FieldsSeq(list) {
		bit, known := bits[name]
		if !known {
			t.Fatalf("the unit grants %s, which this test does not know", name)
		}
		few[bit/32].Effective |= 1 << (bit % 32)
	}
	must.Do(t, unix.Capset(&self, &few[0]))
	defer func() {
		must.Do(t, unix.Capset(&self, &all[0]))
	}()
	return openKernel(t, opt)
}

// TestUnknownLayoutIsRejected checks that registers without a pinned layout are refused.
func TestUnknownLayoutIsRejected(t *testing.T) {
	k := openTestKernel(t)
	dir := planetest.PinDir(t)
	must.Do(t, os.Mkdir(dir, 0o700))
	m := k.maps.Group
	if _, err := pinnedRegisters(dir, m, 1); err == nil || !strings.Contains(err.Error(), "rollcall detach") {
		t.Errorf("without a pinned layout: %v", err)
	}
	some := plane.Layout{"state": {4, 4}, "cluster": {8, 8}}
	must.Do(t, pinLayout(dir, registers{k.maps.Tally, plane.Layout{"version": {0, 4}}}, registers{m, some}))
	if r, err := pinnedRegisters(dir, m, 1); err != nil || !maps.Equal(r.fields, some) {
		t.Errorf("one of two pinned layouts: %v, %v", r.fields, err)
	}
}

// TestMigrationRejectsResizedField checks that a migration changes nothing if a field's size differs, so that the old
// programs keep answering.
func TestMigrationRejectsResizedField(t *testing.T) {
	w, pair, roster := newPair(t, func(_ int, o *plane.Options) { o.Attach = plane.AttachTC })
	leader, member := pair[0], pair[1]
	before, _ := member.state(both)
	must.Do(t, member.Close())
	other := otherRegister(t)
	for i := range other.Members {
		if other.Members[i].Name == "promised" {
			other.Members[i].Type = &btf.Int{Name: "unsigned int", Size: 4}
		}
	}
	pinOther(t, member.report.About.PinDir, other, before)
	w.Enter(t, 1)
	if _, err := Open(member.opt); err == nil || !strings.Contains(err.Error(), "field promised had 4 bytes and now has 8") {
		t.Fatalf("migrating a field that grew: got error %v", err)
	}
	w.Enter(t, 0)
	leader.heartbeat(t, roster)
	leader.waitFor(t, rules.WakeQuorum)
}

// otherRegister returns the register's type with an extra first field and without the field stale.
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

// pinOther replaces the pinned register map with one of another type, as another release would leave it.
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
	record := openRecord(t, dir)
	d, err := readRecord(record, 0)
	must.Do(t, err)
	d.Layout++
	must.Do(t, writeRecord(record, 0, d))
}

func openRecord(t *testing.T, dir string) *ebpf.Map {
	t.Helper()
	m, err := ebpf.LoadPinnedMap(filepath.Join(dir, mapRecord), nil)
	must.Do(t, err)
	t.Cleanup(func() { m.Close() })
	return m
}
