package kernel

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cilium/ebpf"
	"github.com/google/go-cmp/cmp"

	"rollcall/control/rules"
	"rollcall/dataplane/plane"
	"rollcall/dataplane/planetest"
	"rollcall/tests/must"
	"rollcall/view"
)

// pinInspectMaps creates and pins the maps that Inspect reads.
func pinInspectMaps(t *testing.T, pinDir, cluster string) map[string]*ebpf.Map {
	t.Helper()
	spec, err := readObject()
	must.Do(t, err)
	dir := filepath.Join(pinDir, cluster)
	must.Do(t, os.MkdirAll(dir, 0o750))
	t.Cleanup(func() { os.RemoveAll(pinDir) })
	maps := make(map[string]*ebpf.Map)
	for _, name := range []string{MapGroup, mapMember, mapStats} {
		m, err := ebpf.NewMap(spec.Maps[name])
		must.Do(t, err)
		t.Cleanup(func() { m.Close() })
		must.Do(t, m.Pin(filepath.Join(dir, name)))
		maps[name] = m
	}
	return maps
}

func put[T any](t *testing.T, m *ebpf.Map, key uint32, value *T) {
	t.Helper()
	must.Do(t, m.Put(key, plane.BytesOf(value)))
}

func TestInspectReadsPinnedMaps(t *testing.T) {
	planetest.NeedBPF(t)
	pinDir := "/sys/fs/bpf/rollcall-test-inspect"
	if on, err := OnBPFFS(pinDir); err != nil || !on {
		t.Skip("needs a bpffs at /sys/fs/bpf: make test mounts it")
	}
	maps := pinInspectMaps(t, pinDir, "tofu")
	// Slot 200 is a candidate, and slot 1 is the leader.
	r := rules.Register{
		State: rules.RegisterMember, Instance: 3, Group: 4, Slot: 1, Promised: rules.NewBallot(6, 9, 200), HeartbeatBallot: rules.NewBallot(5, 6, 1),
	}
	r.Committed = rules.Commit{Ballot: r.HeartbeatBallot, Seq: 17, Members: rules.Of(1, 200)}
	put(t, maps[MapGroup], 0, &r)
	for slot, name := range map[uint32]string{1: "cn001", 200: "cn200"} {
		m := rules.Member{Expected: uint64(slot) + 1000, State: uint32(view.Alive)}
		copy(m.Name[:], name)
		put(t, maps[mapMember], slot, &m)
	}
	count := uint64(42)
	put(t, maps[mapStats], uint32(rules.ReasonBadTag), &count)

	if clusters, err := Clusters(pinDir); err != nil || !cmp.Equal(clusters, []string{"tofu"}) {
		t.Errorf("clusters %v, error %v", clusters, err)
	}
	p, err := Inspect(pinDir, "tofu")
	must.Do(t, err)
	if p.Register != r || p.Frames[rules.ReasonBadTag] != 42 || p.Frames[rules.ReasonHeartbeatTaken] != 0 {
		t.Errorf("register %+v, frames %v", p.Register, p.Frames)
	}
	want := &view.View{
		Cluster: "tofu", Instance: 3, Group: 4, Generation: 5, Epoch: 17, Leader: "cn001",
		Members: []view.Identity{
			{Name: "cn001", Group: 4, Slot: 1, Incarnation: 1001},
			{Name: "cn200", Group: 4, Slot: 200, Incarnation: 1200},
		},
	}
	if diff := cmp.Diff(want, p.View()); diff != "" {
		t.Error(diff)
	}

	r.Version = 7 // An odd version simulates a write that never ends.
	put(t, maps[MapGroup], 0, &r)
	if _, err := Inspect(pinDir, "tofu"); err == nil || !strings.Contains(err.Error(), "changes too fast") {
		t.Errorf("half-written register: error %v", err)
	}
}

func TestInspectNamesWhatIsMissing(t *testing.T) {
	dir := t.TempDir()
	if _, err := Inspect(dir, "tofu"); err == nil || !strings.Contains(err.Error(), filepath.Join(dir, "tofu", MapGroup)) {
		t.Errorf("no pins: error %v", err)
	}
	if _, err := Clusters(filepath.Join(dir, "nowhere")); err == nil {
		t.Error("Clusters succeeded for a missing pin_dir")
	}
	if clusters, err := Clusters(dir); err != nil || clusters != nil {
		t.Errorf("an empty pin_dir: %v, error %v", clusters, err)
	}
	if on, err := OnBPFFS(filepath.Join(dir, "not", "yet")); err != nil || on {
		t.Errorf("OnBPFFS for a missing directory on another file system: %v, error %v", on, err)
	}
}

func TestInspectDevice(t *testing.T) {
	d, err := InspectDevice("lo")
	must.Do(t, err)
	if d.Name != "lo" || d.MTU == 0 {
		t.Errorf("loopback: %+v", d)
	}
	if _, err := InspectDevice("nosuch0"); err == nil || !strings.Contains(err.Error(), "nosuch0") {
		t.Errorf("missing interface: error %v", err)
	}
}

func TestFeatures(t *testing.T) {
	planetest.NeedBPF(t)
	for _, f := range Features() {
		if f.Err != nil {
			t.Errorf("the probe for %s failed, although this kernel loads the programs: %v", f.Name, f.Err)
		}
	}
}
