package vmd

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/view/publish"
)

// All hosts tend the shared storage, and some of them may have an outdated table. A host therefore retains a disk only
// on the record that its VM has ended or that another VM has its ID, or in order to start a VM under its name.
// Any other disk that no VM uses, such as an operator's copy, is listed but stays where it is.

func (d *sharedDisks) retained() retainedDisks { return retainedDisks{dir: d.dir, period: d.period} }

// sweep retains the disks of VMs that have ended, and expires retained disks if expire is set. It also
// records and labels the disks that older releases have created.
func (d *sharedDisks) sweep(records publish.VirtualRecords, expire bool) error {
	names, listErr := listCurrent(d.dir)
	createdNames, err := listCurrent(filepath.Join(d.dir, createdDir))
	if err := errors.Join(listErr, err); err != nil {
		return err
	}
	created := namesByID(createdNames)
	for id, files := range namesByID(append(names, createdNames...)) {
		files = slices.Compact(slices.Sorted(slices.Values(files)))
		err = errors.Join(err, d.retainForgotten(files, id, records))
		switch r := records.Find(id); {
		case r == nil: // The table may be outdated, so an unknown ID proves nothing.
		case r.Cluster == "": // The VM has ended.
			for _, name := range files {
				err = errors.Join(err, d.sweepEndedFile(name, r))
			}
		case r.Serial == 0: // The VM exists, but the cluster has recorded no disk for it.
			err = errors.Join(err, d.labelReleased(files, created[id], id, records))
		}
	}
	disks, listErr := d.retained().list(records)
	if expire {
		for i := range disks {
			_, expireErr := disks[i].expire(time.Now(), time.Time{})
			err = errors.Join(err, expireErr)
		}
	}
	if err = errors.Join(err, listErr); err != nil {
		return fmt.Errorf("retain the disks of deleted VMs, and record the others: %w", err)
	}
	return nil
}

// ownLabel returns the label of the disk with the given file name, or nil if that label names another VM.
func (d *sharedDisks) ownLabel(name string) *diskLabel {
	if !strings.HasSuffix(name, diskSuffix) {
		return nil
	}
	if l, _ := readLabel(filepath.Join(d.dir, name)); l != nil && strings.HasPrefix(name, l.Machine+".") {
		return l
	}
	return nil
}

// retainForgotten retains those of the named disks whose ID now belongs to another VM, because releases up to 0.6 would
// delete them together with that VM. A disk under that VM's own name is left to its host, which may be replacing it.
func (d *sharedDisks) retainForgotten(names []string, id uint64, records publish.VirtualRecords) (err error) {
	r := records.Find(id)
	for _, name := range names {
		if r == nil || recordNamed(records, name, id) != nil {
			continue
		}
		if l := d.ownLabel(name); l != nil && !l.belongsTo(r) && checkUnlocked(filepath.Join(d.dir, name)) == nil {
			err = errors.Join(err, d.retain(name))
		}
	}
	return err
}

// sweepEndedFile handles one file that is named after the ID of a VM that has ended. It deletes only files without data.
func (d *sharedDisks) sweepEndedFile(name string, r *publish.VirtualRecord) error {
	if diskName, isLabel := strings.CutSuffix(name, labelSuffix); isLabel {
		if d.holdsData(diskName) {
			return nil // A label stays as long as its disk does.
		}
		return removeIfExists(filepath.Join(d.dir, name))
	}
	switch l := d.ownLabel(name); {
	case !d.holdsData(name): // This is a claim, or an empty or unfinished disk.
		return d.removeRecorded(name)
	case !l.belongsTo(r): // Nothing proves that the disk is this VM's.
		return nil
	}
	return d.retain(name)
}

// labelReleased records and labels the disk of an existing VM if an older release has created it. names lists the files
// that are named after the VM's ID, and created those in createdDir.
func (d *sharedDisks) labelReleased(names, created []string, id uint64, records publish.VirtualRecords) error {
	disks := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		isLabeled := slices.Contains(names, name+labelSuffix)
		if isLabeled || recordNamed(records, name, id) == nil || !d.holdsData(name) {
			return true
		}
		if created != nil {
			return !slices.Contains(created, name) // The records of creation name the VM's own disk.
		}
		return !d.belongsToVM(name, id) // Without such a record, only the file's owner shows that a host has created it.
	})
	// Of several disks with one ID, all but one are an operator's copies, and only a start shows which one is not.
	if len(disks) != 1 {
		return nil
	}
	r, path := records.Find(id), filepath.Join(d.dir, disks[0])
	l, err := relabel(path, nil, diskOwner{r.NameOf(id), id, r.Identity}, 1, true)
	if err == nil {
		err = l.write(path, disk.Create)
	}
	if errors.Is(err, os.ErrExist) { // Another host was faster.
		err = nil
	}
	return errors.Join(err, d.recordCreation(disks[0]))
}

// holdsData reports whether a name that idInName accepts may be that of a disk with data.
func (d *sharedDisks) holdsData(name string) bool {
	if !strings.HasSuffix(name, diskSuffix) {
		return false
	}
	info, err := os.Stat(filepath.Join(d.dir, name))
	if err != nil {
		return !errors.Is(err, os.ErrNotExist) // Keep a disk that cannot be examined.
	}
	return info.Size() > 0
}

// removeRecorded deletes a disk and then its record, so that a later sweep finishes an interrupted removal.
func (d *sharedDisks) removeRecorded(name string) error {
	if err := removeDisk(filepath.Join(d.dir, name)); err != nil {
		return err
	}
	return removeIfExists(filepath.Join(d.dir, createdDir, name))
}

// retain retains the disk with the given file name, and removes the record of its creation.
func (d *sharedDisks) retain(name string) error {
	err := d.retained().add(filepath.Join(d.dir, name), strings.TrimSuffix(name, diskSuffix))
	if err != nil && d.holdsData(name) { // Otherwise another host was faster.
		return err
	}
	return removeIfExists(filepath.Join(d.dir, createdDir, name))
}

// errDiskInUse means that a shared disk must stay where it is for now.
var errDiskInUse = errors.New("is still locked by a VM or by another program")

// checkUnlocked returns an error unless no process has locked the disk at path.
func checkUnlocked(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if locked, _ := vmhost.IsLocked(f); locked {
		return fmt.Errorf("the disk %s %w", path, errDiskInUse)
	}
	return nil
}

// retainUnlocked is like retain for the disk at path, but fails if the disk is in use.
func (d *sharedDisks) retainUnlocked(path string) error {
	if err := checkUnlocked(path); err != nil {
		return err
	}
	return d.retain(filepath.Base(path))
}

// listRetained returns the disks on the storage that no VM uses. d may be nil.
func (d *sharedDisks) listRetained(records publish.VirtualRecords) ([]retainedDisk, error) {
	if d == nil || records == nil {
		return nil, nil
	}
	disks, err := d.retained().list(records)
	names, listErr := d.listDisks()
	for _, name := range names {
		disks = d.appendIfUnused(disks, name, records)
	}
	for i := range disks {
		disks[i].Shared = true
	}
	return disks, errors.Join(err, listErr)
}

// appendIfUnused appends the disk with the given file name if a host has created it, and no VM uses it.
func (d *sharedDisks) appendIfUnused(disks []retainedDisk, name string, records publish.VirtualRecords) []retainedDisk {
	id, found := idInName(name)
	if !found {
		return disks // The file is not named like a VM's.
	}
	if r := recordNamed(records, name, id); r != nil && r.Shared {
		return disks // An existing VM uses the disk.
	}
	path := filepath.Join(d.dir, name)
	info, err := os.Stat(path)
	if err != nil || info.Size() == 0 {
		return disks
	}
	if !diskExists(path+labelSuffix) && !d.belongsToVM(name, id) {
		return disks // The file is an operator's, so no command may delete it.
	}
	machine, _, _ := strings.Cut(name, ".")
	tag := sha256.Sum256(fmt.Appendln(nil, name, info.ModTime().UnixNano())) // The name expires if the disk is used again.
	listed := retainedDisks{}.appendDisk(nil, publish.RetainedDisk{
		Name: fmt.Sprintf("%s.%x", machine, tag[:4]), Machine: machine, MachineID: id, Path: path, Since: info.ModTime().UTC().Truncate(time.Second),
	}, records)
	return append(disks, slices.DeleteFunc(listed, func(d retainedDisk) bool { return d.Reason == publish.RetainedUnused })...)
}

// deleteRetained deletes a disk that listRetained has returned.
func (d *sharedDisks) deleteRetained(old *retainedDisk) error {
	if err := checkUnlocked(old.Path); err != nil {
		return err
	}
	if filepath.Dir(old.Path) == d.dir {
		return d.removeRecorded(filepath.Base(old.Path))
	}
	return old.remove()
}

// restore makes a disk that listRetained has returned the disk of a stopped VM, and retains that VM's present disk.
func (d *sharedDisks) restore(old *retainedDisk, name string, id uint64, to *publish.VirtualRecord) error {
	path, from := d.path(vmDirPath("", name, id)), old.Path
	err := checkUnlocked(from)
	if err == nil && from != path {
		err = d.retainUnlocked(path)
	}
	if err != nil {
		return err
	}
	label, err := d.retained().labelRestored(old, diskOwner{name, id, to.Identity}, to.Serial, true)
	if err == nil {
		err = os.Chown(from, int(userOf(id)), int(userOf(id)))
	}
	switch {
	case err != nil:
	case from == path:
		err = label.save(path)
	default:
		if err = old.moveTo(path, label); err == nil && filepath.Dir(from) == d.dir {
			err = removeIfExists(filepath.Join(d.dir, createdDir, filepath.Base(from)))
		}
	}
	if err != nil {
		return err
	}
	return d.recordCreation(filepath.Base(path))
}
