package vmd

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"rollcall/view/publish"
)

// retainedDir is the directory of retained disks, next to the directories of the VMs. Its name contains no dot, so no
// release mistakes it for the directory of a VM.
//
// The name of each file in it holds all that is known about the disk: VM.ID.SECONDS.TAG.qcow2. A disk is therefore
// retained or restored by a single rename, which copies no data and is atomic across a power cut.
const retainedDir = "retained"

var retainedFile = regexp.MustCompile(`^([a-z][a-z0-9-]*)\.([0-9]{1,19})\.([0-9]{1,12})\.([0-9a-f]{8})\.qcow2$`)

// discardVMDir removes the directory of a VM, but retains the disk in it. If that fails, nothing is removed.
func discardVMDir(vmDir string) error {
	if err := retainDisk(vmDir); err != nil {
		return err
	}
	return removeVMDir(vmDir)
}

// retainDisk moves the disk in the directory of a VM, if there is one, to the retained disks.
func retainDisk(vmDir string) error {
	if _, own := ownDirMode(vmDir); !own {
		return nil
	}
	disk := filepath.Join(vmDir, diskFile)
	if info, err := os.Lstat(disk); errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0 {
		return nil
	}
	dir := filepath.Join(filepath.Dir(vmDir), retainedDir)
	name := fmt.Sprintf("%s.%d.%08x.qcow2", filepath.Base(vmDir), time.Now().Unix(), rand.Uint32())
	err := os.MkdirAll(dir, 0o700)
	if err == nil {
		err = renameDurably(disk, filepath.Join(dir, name))
	}
	if err != nil {
		return fmt.Errorf("retain the disk %s: %w", disk, err)
	}
	return nil
}

// renameDurably renames a file, and syncs the directory that it is now in as well as the parent, because that
// directory may be new.
func renameDurably(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(syncDir(filepath.Dir(to)), syncDir(filepath.Dir(filepath.Dir(to))))
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}

// retainedDisks is the set of disks that a host retains.
type retainedDisks struct {
	dir    string        // dir contains the directories of the VMs.
	period time.Duration // period is the time after which a disk expires, or 0 for never.
}

// list returns the retained disks. It ignores files that retainDisk did not name.
func (r retainedDisks) list() ([]publish.RetainedDisk, error) {
	dir := filepath.Join(r.dir, retainedDir)
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the retained disks: %w", err)
	}
	disks := []publish.RetainedDisk{}
	for _, f := range files {
		d, named := parseRetained(f.Name())
		info, err := f.Info()
		if !named || err != nil || !info.Mode().IsRegular() {
			continue
		}
		const blockSize = 512 // This is the unit of st_blocks.
		d.Path, d.Bytes = filepath.Join(dir, f.Name()), uint64(info.Sys().(*syscall.Stat_t).Blocks)*blockSize
		if r.period != 0 {
			d.Expires = d.Since.Add(r.period)
		}
		disks = append(disks, d)
	}
	return disks, nil
}

// parseRetained reads the name of a file in retainedDir.
func parseRetained(file string) (publish.RetainedDisk, bool) {
	parts := retainedFile.FindStringSubmatch(file)
	if parts == nil {
		return publish.RetainedDisk{}, false
	}
	id, _ := strconv.ParseUint(parts[2], 10, 64) // The pattern admits no number that overflows.
	seconds, _ := strconv.ParseInt(parts[3], 10, 64)
	return publish.RetainedDisk{Name: parts[1] + "." + parts[4], Machine: parts[1], MachineID: id, Since: time.Unix(seconds, 0).UTC()}, true
}

// find returns the retained disk with the given name.
func (r retainedDisks) find(name string) (*publish.RetainedDisk, error) {
	disks, err := r.list()
	if err != nil {
		return nil, err
	}
	for i := range disks {
		if disks[i].Name == name {
			return &disks[i], nil
		}
	}
	return nil, fmt.Errorf("there is no retained disk %.80q: rollcall vc disks lists them", name)
}

// remove deletes a retained disk.
func (r retainedDisks) remove(d *publish.RetainedDisk) error {
	if err := os.Remove(d.Path); err != nil {
		return fmt.Errorf("delete the retained disk %s: %w", d.Name, err)
	}
	r.removeDirIfEmpty()
	return nil
}

// restore makes a retained disk the disk of its VM, which must not run. A disk that the VM has here is retained.
func (r retainedDisks) restore(d *publish.RetainedDisk) error {
	vmDir := vmDirPath(r.dir, d.Machine, d.MachineID)
	if err := errors.Join(retainDisk(vmDir), makeVMDir(vmDir)); err != nil {
		return err
	}
	if err := renameDurably(d.Path, filepath.Join(vmDir, diskFile)); err != nil {
		return fmt.Errorf("restore the retained disk %s: %w", d.Name, err)
	}
	r.removeDirIfEmpty()
	return nil
}

func (r retainedDisks) removeDirIfEmpty() { _ = syscall.Rmdir(filepath.Join(r.dir, retainedDir)) }
