package vmd

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/tests/must"
)

// TestPurgeDeletesOnlyOwnFiles runs the package's script on a directory tree. The script must agree with vm_dirs.go.
func TestPurgeDeletesOnlyOwnFiles(t *testing.T) {
	const script = "../../packaging/removed.sh"
	text, err := os.ReadFile(script)
	must.Do(t, err)
	if pattern := strings.ReplaceAll(vmFiles.String(), "?:", ""); !strings.Contains(string(text), "'"+pattern[2:len(pattern)-2]+"'") {
		t.Errorf("%s does not delete the files %s", script, pattern)
	}
	root := t.TempDir()
	dir := root + "/var/lib/rollcall-vmd"
	writeDir(t, root+"/etc/rollcall", 0o755, "rollcall.toml.old", "hooks.d/10-page")
	writeDir(t, root+"/var/lib/rollcall", 0o700, "record.json.backup", "record-backup.json")
	writeDir(t, root+"/var/lib/rollcall-slurm", 0o755, "lab-backup.json", "notes.json")
	writeDir(t, dir, dirMode, "images/debian.qcow2", "shared/lab/db1.1.qcow2", "retained/notes")
	writeDir(t, dir+"/job.4711", dirMode, "console")
	writeDir(t, dir+"/run1.5", 0o755, diskFile)
	writeDir(t, dir+"/copy1.1", dirMode, diskFile, markerFile)
	writeDir(t, dir+"/db2.2", dirMode, "disk.qcow2.backup")
	writeReleasedDir(t, dir+"/old-db1.1", dirMode)
	want := describeTree(t, root)

	writeDir(t, root+"/etc/rollcall", 0o755, "rollcall.toml", "cluster.key", "slurm.toml")
	writeFile(t, root+"/etc/rollcall/rollcall.toml", "\ufeffcluster    = 'lab' # once \"notes\"\r\n# cluster = \"notes\"\r\n")
	writeDir(t, root+"/var/lib/rollcall", 0o700, "record.json", ".record.json.17", "instance", "events.jsonl", "lock", "returned-vm-3")
	writeDir(t, root+"/var/lib/rollcall-slurm", 0o755, "lab.json", ".lab.json.5")
	writeDir(t, dir, dirMode, storageTokenFile, dirsFile, vmhost.LocalLocksFile, vmhost.DirLockFile, "db2.2/"+diskFile)
	for _, name := range []string{"db4.4", "db3.3"} {
		must.Do(t, makeVMDir(filepath.Join(dir, name)))
		writeDir(t, filepath.Join(dir, name), dirMode, diskFile, seedFile, "console.0")
	}
	must.Do(t, discardVMDir(dir+"/db3.3"))
	writeReleasedDir(t, dir+"/db1.1", 0o751)

	c := exec.CommandContext(t.Context(), "sh", script, "purge")
	c.Env = append(os.Environ(), "DPKG_ROOT="+root)
	if out, err := c.CombinedOutput(); err != nil || !maps.Equal(describeTree(t, root), want) {
		t.Errorf("%v: %s\nleft %v\nwant %v", err, out, describeTree(t, root), want)
	}
}
