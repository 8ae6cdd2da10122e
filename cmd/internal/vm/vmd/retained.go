package vmd

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"rollcall/view/publish"
)

// retainedDir is the directory of retained disks, next to the directories of the VMs. Its name contains no dot, so no
// release mistakes it for the directory of a VM.
//
// Each disk in it is named VM.ID.SECONDS.TAG.qcow2, and has its label next to it. A disk is retained or restored by a
// rename, which copies no data and is atomic across a power cut. The shared storage has such a directory too.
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
	return retainedDisks{dir: filepath.Dir(vmDir)}.add(filepath.Join(vmDir, diskFile), filepath.Base(vmDir))
}

// add retains the disk at path, if there is one. vm is NAME.ID of its VM.
func (r retainedDisks) add(path, vm string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && info.Size() == 0 {
		return nil // An empty file holds no data, so the caller may delete it.
	}
	dir := filepath.Join(r.dir, retainedDir)
	err = os.MkdirAll(dir, 0o700)
	if err == nil {
		err = moveDisk(path, filepath.Join(dir, fmt.Sprintf("%s.%d.%08x.qcow2", vm, time.Now().Unix(), rand.Uint32())))
	}
	if err != nil {
		return fmt.Errorf("retain the disk %s: %w", path, err)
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

// retainedDisks is the set of disks that a host retains, or that the shared storage does.
type retainedDisks struct {
	dir    string        // dir contains retainedDir.
	former []string      // former lists the earlier values of dir, whose retained disks stay where they are.
	period time.Duration // period is the time after which an obsolete disk expires, or 0 for never.
}

// retainedNear returns the retained disks of the host that has the VM's directory.
func retainedNear(vmDir string) retainedDisks {
	dir := filepath.Dir(vmDir)
	return retainedDisks{dir: dir, former: slices.DeleteFunc(readDirs(dir), func(d string) bool { return d == dir })}
}

// holdNewestOf reports whether the VM's newest disk is among the retained disks, and the table expects it elsewhere.
func (r retainedDisks) holdNewestOf(a *assignment) bool {
	newest := a.spec.NewestDisk
	if newest == nil || newest.Shared || a.spec.Disk == "" {
		return false
	}
	disks, _ := r.list(nil)
	return slices.ContainsFunc(disks, func(d retainedDisk) bool {
		return d.MachineID == a.spec.ID && d.mayReturn(newest.Serial, newest.Revision) && a.spec.Identity.Matches(d.label.Identity)
	})
}

// mayReturn reports whether a VM whose record has the given numbers may get the disk back without a command.
func (d *retainedDisk) mayReturn(serial, revision uint32) bool {
	return d.label != nil && d.label.Recorded && !d.label.isOlderThan(serial, revision)
}

// retainedDisk is a retained disk with its label, which is nil if there is none or if it is damaged.
type retainedDisk struct {
	publish.RetainedDisk
	label *diskLabel
	// isHeld is set if the disk is obsolete, but its VM has a loss that is not dismissed. Its period has then not begun.
	isHeld bool
}

// list returns the retained disks, as the given records describe them. It ignores files that add did not name.
func (r retainedDisks) list(records publish.VirtualRecords) (disks []retainedDisk, _ error) {
	for _, dir := range append([]string{r.dir}, r.former...) {
		dir = filepath.Join(dir, retainedDir)
		names, err := listCurrent(dir)
		if err != nil {
			return nil, fmt.Errorf("list the retained disks: %w", err)
		}
		for _, name := range names {
			if d, named := parseRetained(name); named {
				d.Path = filepath.Join(dir, name)
				disks = r.appendDisk(disks, d, records)
			}
		}
	}
	return disks, nil
}

// appendDisk completes the description of a disk and appends it, unless the disk has disappeared.
func (r retainedDisks) appendDisk(disks []retainedDisk, d publish.RetainedDisk, records publish.VirtualRecords) []retainedDisk {
	info, err := os.Lstat(d.Path)
	if err != nil {
		return disks
	}
	const blockSize = 512 // This is the unit of st_blocks.
	d.Bytes = uint64(info.Sys().(*syscall.Stat_t).Blocks) * blockSize
	l, _ := readLabel(d.Path)
	d.Reason = retentionReason(&d, l, records)
	d.MachineDeleted = records != nil && (d.Reason == publish.RetainedRemoved || d.Reason == publish.RetainedUnknown)
	if l != nil {
		d.Serial = l.Serial
	}
	// A loss keeps all disks of its VM from expiring, because a cluster that has returned to an older table may not know
	// which one is lost.
	isHeld := false
	switch record := records.Find(d.MachineID); {
	case !isObsolete(d.Reason):
	case record.Lost != 0:
		isHeld = true
		if l.Serial >= record.Lost {
			d.Reason = publish.RetainedLost
		}
	case r.period != 0:
		// The clock may have been far behind when the disk became obsolete.
		times := []time.Time{cmp.Or(l.Obsolete, time.Now().Truncate(time.Second)), d.Since, info.ModTime()}
		d.Expires = slices.MaxFunc(times, time.Time.Compare).UTC().Add(r.period)
	}
	return append(disks, retainedDisk{RetainedDisk: d, label: l, isHeld: isHeld})
}

// retentionReason says what the records show about a disk with the label l, which may be nil.
func retentionReason(d *publish.RetainedDisk, l *diskLabel, records publish.VirtualRecords) publish.RetentionReason {
	switch r := records.Find(d.MachineID); {
	case l == nil && recordNamed(records, d.Machine, d.MachineID) != nil: // The VM exists, and the disk's age is unknown.
		return publish.RetainedUnused
	case !l.belongsTo(r) || l.Machine != d.Machine: // No record is about this disk.
		return publish.RetainedUnknown
	case r.Cluster == "": // The VM has ended.
		return publish.RetainedRemoved
	case l.Serial < r.Serial && !r.Unusable: // The VM has a newer disk that works.
		return publish.RetainedReplaced
	}
	return publish.RetainedUnused
}

// isObsolete reports whether a disk that is retained for the given reason may expire (V5).
func isObsolete(reason publish.RetentionReason) bool {
	return reason == publish.RetainedReplaced || reason == publish.RetainedRemoved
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

// findDisk returns the disk with the given name, or nil.
func findDisk(disks []retainedDisk, name string) *retainedDisk {
	if i := slices.IndexFunc(disks, func(d retainedDisk) bool { return d.Name == name }); i >= 0 {
		return &disks[i]
	}
	return nil
}

// nextSerial returns the serial number for a new disk of a VM. It exceeds recorded and the numbers of the VM's retained
// disks, which the cluster may not know.
func (r retainedDisks) nextSerial(id uint64, identity publish.VirtualIdentity, recorded uint32) (uint32, error) {
	disks, err := r.list(nil)
	for _, d := range disks {
		if d.MachineID == id && d.label != nil && identity.Matches(d.label.Identity) {
			recorded = max(recorded, d.Serial)
		}
	}
	return recorded + 1, err
}

// expire deletes a disk if it has expired, but not before earliest. It returns the time that the disk has left, which
// is 0 if it is deleted. The period begins when the disk becomes obsolete, however long it has been retained by then.
func (d *retainedDisk) expire(now, earliest time.Time) (left time.Duration, _ error) {
	const never = time.Duration(math.MaxInt64)
	if l := d.label; l != nil {
		periodHasBegun, mayExpire := !l.Obsolete.IsZero(), isObsolete(d.Reason) && !d.isHeld
		switch {
		case mayExpire && !periodHasBegun:
			l.Obsolete = now.UTC()
			l.Recorded = false
			return retryMin, l.save(d.Path)
		case d.isHeld && l.Recorded: // The VM has a newer disk, so this one must not return by itself.
			l.Recorded = false
			return retryMin, l.save(d.Path)
		case !mayExpire && periodHasBegun: // The VM may need the disk after all.
			l.Obsolete = time.Time{}
			return retryMin, l.save(d.Path)
		}
	}
	if d.Expires.IsZero() {
		return never, nil
	}
	if left := max(d.Expires.Sub(now), earliest.Sub(now)); left > 0 {
		return left, nil
	}
	return 0, d.remove()
}

// remove deletes a retained disk.
func (d *retainedDisk) remove() error {
	if err := removeDisk(d.Path); err != nil {
		return fmt.Errorf("delete the retained disk %s: %w", d.Name, err)
	}
	d.removeDirIfEmpty()
	return nil
}

// moveTo puts a retained disk at path, where there must be no disk, under a new label.
func (d *retainedDisk) moveTo(path string, label *diskLabel) error {
	err := label.save(path)
	if err == nil {
		err = renameDurably(d.Path, path)
	}
	if err != nil {
		return err
	}
	_ = os.Remove(d.Path + labelSuffix) // A label without a disk means nothing.
	d.removeDirIfEmpty()
	return nil
}

// labelAsNewest is like relabel, with a serial number above recorded and above those of the VM's disks in r. The label
// is never nil.
func (r retainedDisks) labelAsNewest(path string, old *diskLabel, to diskOwner, recorded uint32, shared bool) (*diskLabel, error) {
	serial, listErr := r.nextSerial(to.id, to.identity, recorded)
	l, err := relabel(path, old, to, serial, shared)
	return l, cmp.Or(listErr, err)
}

// labelRestored is like labelAsNewest, for a retained disk that an operator gives to a VM.
func (r retainedDisks) labelRestored(d *retainedDisk, to diskOwner, recorded uint32, shared bool) (*diskLabel, error) {
	l, err := r.labelAsNewest(d.Path, d.label, to, recorded, shared)
	l.FirstVM = cmp.Or(l.FirstVM, d.MachineID)
	return l, err
}

func (d *retainedDisk) removeDirIfEmpty() {
	if dir := filepath.Dir(d.Path); filepath.Base(dir) == retainedDir {
		_ = syscall.Rmdir(dir)
	}
}

// takeDisk makes a local retained disk the disk of the VM with the given name, which must not run. The VM's directory
// moves next to the disk, which may be in a former directory on another file system.
func (m *vm) takeDisk(d *retainedDisk, name string, label *diskLabel) error {
	vmDir := vmDirPath(filepath.Dir(filepath.Dir(d.Path)), name, m.report.ID)
	if vmDir != m.dir {
		if err := discardVMDir(m.dir); err != nil {
			return err
		}
	}
	if err := errors.Join(retainDisk(vmDir), makeVMDir(vmDir)); err != nil {
		return err
	}
	m.dir, m.label, m.retryAt = vmDir, nil, time.Time{}
	return d.moveTo(filepath.Join(vmDir, diskFile), label)
}
