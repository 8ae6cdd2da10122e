package vmd

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/tests/must"
)

// expectPurge runs the package's script on a directory tree, and checks what is left of it.
func expectPurge(t *testing.T, root string, want map[string]fs.FileMode) {
	t.Helper()
	script, err := os.ReadFile("../../packaging/removed.sh") // A change to a file that the test reads invalidates its cache.
	must.Do(t, err)
	c := exec.CommandContext(t.Context(), "sh", "-c", string(script), "removed.sh", "purge")
	c.Env = append(os.Environ(), "DPKG_ROOT="+root)
	out, err := c.CombinedOutput()
	if diff := cmp.Diff(want, describeTree(t, root)); err != nil || diff != "" {
		t.Errorf("%v: %s\nthe purge has left (-want +got):\n%s", err, out, diff)
	}
}

func TestPurgeKeepsDisksAndTheirImages(t *testing.T) {
	root := t.TempDir()
	dir := root + "/var/lib/rollcall-vmd"
	writeDir(t, dir, dirMode, storageTokenFile, dirsFile, vmhost.LocalLocksFile, vmhost.DirLockFile)
	var d *recordedDisk
	for _, name := range []string{"db2.8", "db1.7"} {
		must.Do(t, makeVMDir(filepath.Join(dir, name)))
		writeDir(t, filepath.Join(dir, name), dirMode, seedFile, descriptionFile, identityFile)
		d = newRecordedDisk(t, filepath.Join(dir, name, diskFile))
		d.expectStart(t, "before the purge")
	}
	must.Do(t, discardVMDir(dir+"/db2.8"))
	expectPurge(t, root, describeTree(t, root))
	d.replaceImage(t)
	d.expectStart(t, "after the purge")
}

func TestPurgeDeletesOnlyOwnFiles(t *testing.T) {
	root := t.TempDir()
	writeDir(t, root+"/etc/rollcall", 0o755, "rollcall.toml.old", "hooks.d/10-page")
	writeDir(t, root+"/var/lib/rollcall", 0o700, "record.json.backup", "record-backup.json")
	writeDir(t, root+"/var/lib/rollcall-slurm", 0o755, "lab-backup.json", "notes.json")
	want := describeTree(t, root)

	writeDir(t, root+"/etc/rollcall", 0o755, "rollcall.toml", "cluster.key", "slurm.toml")
	writeFile(t, root+"/etc/rollcall/rollcall.toml", "\ufeffcluster    = 'lab' # once \"notes\"\r\n# cluster = \"notes\"\r\n")
	writeDir(t, root+"/var/lib/rollcall", 0o700, "record.json", ".record.json.17", "instance", "events.jsonl", "lock", "returned-vm-3")
	writeDir(t, root+"/var/lib/rollcall-slurm", 0o755, "lab.json", ".lab.json.5")
	writeDir(t, root+"/var/lib/rollcall-vmd", dirMode, storageTokenFile, dirsFile, vmhost.LocalLocksFile, vmhost.DirLockFile)
	expectPurge(t, root, want)
}
