package vmd

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/tests/must"
	"rollcall/tests/stored"
	"rollcall/view/publish"
)

// TestVMsOfReleasesOpenWhole lets a host adopt the directory of a stopped VM, as each release has left it. The disk
// must stay unchanged, and must end up with the label that it had, or with a first one.
func TestVMsOfReleasesOpenWhole(t *testing.T) {
	for _, release := range stored.Releases(t)[1:] { // Release 0.1 has no VMs.
		t.Run(release, func(t *testing.T) {
			root := t.TempDir()
			stored.UnpackVMs(t, release, root)
			dir := filepath.Join(root, "rollcall-vmd")
			disk := filepath.Join(dir, "db1.1", diskFile)
			data, err := os.ReadFile(disk)
			must.Do(t, err)
			record := publish.VirtualRecord{First: 1, Last: 1, Identity: testIdentity, Cluster: "db", Number: 1}
			want := map[string]any{
				"identity": string(testIdentity), "machine": "db1", "serial": 1.0, "image": "/var/lib/rollcall-images/halt.raw", "bytes": 1048576.0,
			}
			if release >= "0.7" {
				want = readJSON(t, disk+labelSuffix)
				record.Identity, record.Serial = publish.VirtualIdentity(want["identity"].(string)), 1
			}

			rec := newTestReconciler(t, dir, &fakeDriver{runs: map[string]*fakeVM{}})
			rec.reconcile(t.Context(), &publish.HostedDocument{
				Valid: true, Keep: []uint64{1}, All: &publish.VirtualIDs{Last: 1, Are: [][2]uint64{{1, 1}}}, Records: publish.VirtualRecords{record},
			}, false)
			if rec.vms[1] == nil {
				t.Fatal("the host has not adopted the VM")
			}
			if diff := cmp.Diff(want, asJSON(t, rec.vms[1].label)); diff != "" {
				t.Errorf("label (-want +loaded):\n%s", diff)
			}
			if now, err := os.ReadFile(disk); err != nil || string(now) != string(data) {
				t.Errorf("the disk has changed: %v", err)
			}
		})
	}
}

func TestDescriptionOfPreviousReleaseOpensWhole(t *testing.T) {
	root := t.TempDir()
	stored.UnpackVMs(t, "0.8", root)
	vmDir := filepath.Join(root, "rollcall-vmd", "db1.1")
	if diff := cmp.Diff(readJSON(t, filepath.Join(vmDir, descriptionFile)), asJSON(t, readDescription(vmDir))); diff != "" {
		t.Errorf("description (-recorded +loaded):\n%s", diff)
	}
}

func TestFormerDirsOfReleasesOpen(t *testing.T) {
	for _, recorded := range stored.Dirs(t, dirsFile) {
		dir := t.TempDir()
		stored.Copy(t, recorded, dir)
		if diff := cmp.Diff([]string{"/var/lib/rollcall-vmd"}, readDirs(dir)); diff != "" {
			t.Errorf("%s (-want +loaded):\n%s", recorded, diff)
		}
	}
}

func readJSON(t *testing.T, path string) map[string]any {
	t.Helper()
	text, err := os.ReadFile(path)
	must.Do(t, err)
	return asJSON(t, json.RawMessage(text))
}

// asJSON returns the fields of v under their names in JSON.
func asJSON(t *testing.T, v any) (fields map[string]any) {
	t.Helper()
	text, err := json.Marshal(v)
	must.Do(t, err)
	must.Do(t, json.Unmarshal(text, &fields))
	return fields
}
