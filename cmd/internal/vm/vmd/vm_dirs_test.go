package vmd

import (
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/tests/must"
	"rollcall/view/publish"
)

// describeTree returns the mode of everything below dir, by its relative path.
func describeTree(t *testing.T, dir string) map[string]fs.FileMode {
	t.Helper()
	tree := map[string]fs.FileMode{}
	must.Do(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			tree[strings.TrimPrefix(path, dir)] = info.Mode()
		}
		return err
	}))
	return tree
}

// writeDir creates a directory with the given mode and files.
func writeDir(t *testing.T, path string, mode fs.FileMode, files ...string) {
	t.Helper()
	must.Do(t, os.MkdirAll(path, mode))
	must.Do(t, os.Chmod(path, mode))
	for _, name := range files {
		writeFile(t, filepath.Join(path, name), "data")
	}
}

// allDeleted is a desired state in which every VM has been deleted.
var allDeleted = &publish.HostedDocument{Valid: true, Records: publish.VirtualRecords{{First: 1, Last: 10000, Identity: testIdentity, Deleted: true}}}

func TestForeignDirectoriesAreLeftAlone(t *testing.T) {
	dir, elsewhere := t.TempDir(), t.TempDir()
	writeDir(t, dir, 0o755, "notes1.3")
	writeDir(t, dir+"/job.4711", dirMode, "results.dat", "console")
	writeDir(t, dir+"/run1.5", 0o755, "process", diskFile)
	writeDir(t, dir+"/run2.6", dirMode, "results.dat")
	writeDir(t, dir+"/run3.7", dirMode)
	writeDir(t, dir+"/db1.08", dirMode, diskFile)
	writeDir(t, dir+"/db1.8.backup", dirMode, diskFile)
	writeDir(t, dir+"/copy1.8", dirMode, diskFile)
	writeFile(t, dir+"/copy1.8/"+markerFile, "db1.8")
	writeDir(t, elsewhere, dirMode, diskFile)
	must.Do(t, os.Symlink(elsewhere, dir+"/link1.9"))
	if os.Getuid() == 0 {
		writeDir(t, dir+"/user1.10", dirMode, diskFile, tokenFile)
		must.Do(t, os.Chown(dir+"/user1.10", 65534, 65534))
	}
	before := describeTree(t, dir)
	before["/"+vmhost.DirLockFile] = 0o600

	unlock, err := lockDir(dir, "")
	must.Do(t, err)
	defer unlock()
	rec := newTestReconciler(t, dir, &fakeDriver{})
	rec.reconcile(t.Context(), allDeleted, false)
	must.Do(t, rec.stopAll(t.Context()))
	if after := describeTree(t, dir); !maps.Equal(before, after) || !diskExists(filepath.Join(elsewhere, diskFile)) {
		t.Errorf("the directory was\n%v\nand is now\n%v", before, after)
	}
}

func TestDirectoryThatOthersCanWriteIsRefused(t *testing.T) {
	dir := t.TempDir()
	writeDir(t, dir, 0o777|fs.ModeSticky, "results.dat")
	before := describeTree(t, dir)
	if _, err := lockDir(dir, ""); err == nil || !strings.Contains(err.Error(), "set dir in [virtual]") || !maps.Equal(before, describeTree(t, dir)) {
		t.Errorf("the error is %v, and the directory is now %v", err, describeTree(t, dir))
	}
}

func TestDirectoryThatAUserCanReplaceIsRefused(t *testing.T) {
	must.NeedRoot(t, "needs root to give a directory to another user")
	root := t.TempDir()
	writeDir(t, root+"/user/vms", dirMode)
	writeDir(t, root+"/open/vms", dirMode)
	must.Do(t, os.Chown(root+"/user", 65534, 65534))
	must.Do(t, os.Chmod(root+"/open", 0o777))
	must.Do(t, os.Symlink(root+"/user", root+"/link"))
	for _, dir := range []string{"user", "user/vms", "user/new", "link", "open/vms"} {
		if _, err := lockDir(filepath.Join(root, dir), ""); err == nil || !strings.Contains(err.Error(), "only root can change") {
			t.Errorf("%s: the error is %v", dir, err)
		}
	}
	if _, err := os.Stat(root + "/user/new"); err == nil {
		t.Error("a directory was created in the user's directory")
	}
}

func TestVMDoesNotUseForeignDirectoryOfItsName(t *testing.T) {
	dir, elsewhere, d := t.TempDir(), t.TempDir(), &fakeDriver{runs: map[string]*fakeVM{}}
	writeDir(t, elsewhere, dirMode, diskFile, tokenFile)
	must.Do(t, os.Symlink(elsewhere, dir+"/mpi2.8"))
	before, rec := describeTree(t, elsewhere), newTestReconciler(t, dir, d)
	rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true, Clusters: []publish.HostedCluster{*twoVMCluster()}}, false)
	if why := rec.vms[8].report.Why; d.started != 0 || !strings.Contains(why, "is in the way") {
		t.Errorf("after %d starts, the reason is %q", d.started, why)
	}
	if rec.reconcile(t.Context(), allDeleted, false); !maps.Equal(before, describeTree(t, elsewhere)) {
		t.Errorf("the directory is now %v", describeTree(t, elsewhere))
	}
}

// withoutRetained is like describeTree, but expects the given number of retained disks and omits them.
func withoutRetained(t *testing.T, dir string, want int) map[string]fs.FileMode {
	t.Helper()
	if disks, err := (retainedDisks{dir: dir}).list(nil); len(disks) != want {
		t.Errorf("%d disks are retained, want %d: %v", len(disks), want, err)
	}
	tree := describeTree(t, dir)
	maps.DeleteFunc(tree, func(path string, _ fs.FileMode) bool { return strings.HasPrefix(path, "/"+retainedDir) })
	return tree
}

// TestDirectoriesOfReleasesAreAdopted uses the files that each release leaves for a VM that runs and for one that is
// stopped. It also checks that deleting a VM spares an operator's files in its directory.
func TestDirectoriesOfReleasesAreAdopted(t *testing.T) {
	dir, d := t.TempDir(), &fakeDriver{runs: map[string]*fakeVM{}}
	for i, files := range []string{
		"initrd monitor qmp said process console disk.qcow2.new",              // release 0.2
		"disk.qcow2 seed.iso anew used device console.0 disk.qcow2.new123456", // release 0.3
		"seed.iso migration .migration.42 .process.7",                         // release 0.4
		"disk.qcow2 disk.qcow2.backup snapshots/console",
	} {
		writeDir(t, vmDirPath(dir, "old1", uint64(i+1)), dirMode, strings.Fields(files)...)
	}
	running := vmDirPath(dir, "old1", 1)
	writeFile(t, filepath.Join(running, tokenFile), "null")
	d.runs[running] = &fakeVM{d, running, make(chan struct{})}
	rec := newTestReconciler(t, dir, d)
	if len(rec.vms) != 4 || rec.vms[1].guest == nil {
		t.Fatalf("adopted %v, want 4 VMs of which the first runs", rec.vms)
	}
	records := publish.VirtualRecords{existingVM("old1", 1), existingVM("old1", 2), existingVM("old1", 3), existingVM("old1", 4)}
	rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true, Keep: []uint64{1, 2, 3, 4}, Records: records}, false)
	rec.reconcile(t.Context(), allDeleted, false)
	left := withoutRetained(t, dir, 2)
	for _, path := range []string{"", "/old1.4", "/old1.4/disk.qcow2.backup", "/old1.4/snapshots", "/old1.4/snapshots/console"} {
		if _, found := left[path]; !found {
			t.Errorf("%s was deleted", path)
		}
		delete(left, path)
	}
	if again, err := listVMDirs(dir); len(left) != 0 || len(again) != 0 || err != nil {
		t.Errorf("left behind: %v; still taken for VMs: %v, %v", left, again, err)
	}
}

func TestCopiesOnSharedStorageAreKept(t *testing.T) {
	d := &sharedDisks{dir: t.TempDir()}
	writeDir(t, d.dir, 0o755, "db1.1.qcow2")
	must.Do(t, d.recordCreation("db1.1.qcow2"))
	copies := []string{"db1.1.qcow2.backup", "db1.1.backup.qcow2", "db1.1.raw", "db1.1", "backup.1.qcow2", "old-db1.1.qcow2", "db1.01.qcow2"}
	writeDir(t, d.dir, 0o755, copies...)
	want := describeTree(t, d.dir)
	delete(want, "/db1.1.qcow2")
	delete(want, "/created/db1.1.qcow2")
	writeDir(t, d.dir, 0o755, "db1.1.qcow2.claimed", "db1.1.qcow2.new123")

	must.Do(t, d.sweep(publish.VirtualRecords{existingVM("db1", 1)}, false))
	for range 2 {
		must.Do(t, d.sweep(publish.VirtualRecords{deletedVM(1)}, false))
	}
	if got := withoutRetained(t, d.dir, 1); !maps.Equal(got, want) {
		t.Errorf("the storage contains\n%v\nwant\n%v", got, want)
	}
	writeDir(t, d.dir, 0o755, "db1.1.qcow2")
	if must.Do(t, d.sweep(publish.VirtualRecords{deletedVM(1)}, false)); !diskExists(d.path("db1.1")) {
		t.Error("a disk that was restored from a backup after the VM's deletion is gone")
	}
}

func TestExistingSharedDirectoryKeepsItsMode(t *testing.T) {
	d := sharedAt(t, "n1", t.TempDir())
	writeDir(t, d.dir, 0o775)
	_, _ = d.verify()
	if mode := fmt.Sprint(describeTree(t, d.dir)[""]); mode != "drwxrwxr-x" {
		t.Errorf("the mode is now %s", mode)
	}
}

// writeReleasedDir creates the directory that a release up to 0.4 leaves for the VM db1 with ID 1.
func writeReleasedDir(t *testing.T, path string, mode fs.FileMode) {
	t.Helper()
	writeDir(t, path, mode, diskFile)
	must.Do(t, writeSeed(filepath.Join(path, seedFile), &seed{id: 1, name: "db1", addr: netip.MustParsePrefix("192.0.2.1/24")}))
}

// TestBackupBeforeUpgradeIsNotAdopted uses copies that are as exact as those of cp -a.
func TestBackupBeforeUpgradeIsNotAdopted(t *testing.T) {
	dir := t.TempDir()
	writeReleasedDir(t, dir+"/old-db1.1", dirMode)
	writeReleasedDir(t, dir+"/db1.2026", dirMode)
	want := describeTree(t, dir)
	writeReleasedDir(t, dir+"/db1.1", dirMode)
	rec := newTestReconciler(t, dir, &fakeDriver{})
	rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true, Keep: []uint64{1}, Records: publish.VirtualRecords{existingVM("db1", 1)}}, false)
	rec.reconcile(t.Context(), &publish.HostedDocument{Valid: true, Records: publish.VirtualRecords{deletedVM(1)}}, false)
	if got := withoutRetained(t, dir, 1); !maps.Equal(got, want) {
		t.Errorf("after the VM's deletion, the directory contains\n%v\nwant\n%v", got, want)
	}
}

func TestReleasedDirectoryIsAdoptedAfterChmod(t *testing.T) {
	dir := t.TempDir()
	writeReleasedDir(t, dir+"/db1.1", 0o751)
	if dirs, err := listVMDirs(dir); dirs[1] == "" || err != nil {
		t.Errorf("the VM directories are %v, %v", dirs, err)
	}
}

// TestImageOnSharedStorageIsKept uses an image whose version looks like the ID of a VM.
func TestImageOnSharedStorageIsKept(t *testing.T) {
	d := &sharedDisks{dir: t.TempDir()}
	writeDir(t, d.dir, 0o755, "rocky9.4.qcow2")
	for _, records := range []publish.VirtualRecords{{}, {existingVM("rocky9", 4)}, {deletedVM(4)}} {
		must.Do(t, d.sweep(records, true))
	}
	if !diskExists(d.path("rocky9.4")) {
		t.Error("the image was deleted together with the VM that had the ID 4")
	}
}
