package vmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/image"
	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/view/publish"
)

// A VM gets a new disk only if it has never had one, if the table has placed it away from its local disk, or if an
// operator allows that. The VM's record shows whether it has had a disk. For the time until the cluster has recorded a
// disk, two files show that too: the seed in the VM's directory, which is written after the disk has been created, and
// the file in createdDir on shared storage.

// unusableDiskError means that a VM has had a disk, and cannot start with it until an operator acts.
type unusableDiskError struct {
	problem string
	remedy  string // remedy is empty if a file must be put back.
	missing bool   // missing is set if there is no disk in the VM's place.
	isImage bool   // isImage is set if this host lacks the disk's image, which another host may have.
}

func (e *unusableDiskError) Error() string {
	return e.problem + ": " + cmp.Or(e.remedy, "put it back, or run rollcall vc disks abandon to start without the data")
}

func missingDisk(path string) error {
	return &unusableDiskError{problem: "its disk " + path + " is missing", missing: true}
}

// errDiskRetained delays a start until the table has followed the VM's disk to this host.
var errDiskRetained = errors.New("its newest disk is retained on this host: if the VM does not get it back, run rollcall vc disks restore")

// errDisksUnset means that a VM's disk may be on shared storage that the configuration no longer names.
var errDisksUnset = errors.New("this host has used shared storage, but disks in [virtual] is not set")

// diskExists reports whether there is a disk at path. An empty file, which a power cut can leave behind, does not
// count.
func diskExists(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() > 0
}

// hadDisk reports whether the VM in vmDir has had a disk since the directory was created.
func hadDisk(vmDir string) bool {
	_, err := os.Stat(filepath.Join(vmDir, seedFile))
	return !errors.Is(err, fs.ErrNotExist)
}

// hasLocalDisk reports whether there is a disk in a VM's directory. Such a disk stays in use after shared storage has
// been configured.
func hasLocalDisk(vmDir string) bool { return diskExists(filepath.Join(vmDir, diskFile)) }

// usesSharedDisk reports whether this host has given the VM a disk on shared storage. It does not access that storage.
func (rec *reconciler) usesSharedDisk(m *vm) bool {
	return rec.disks != nil && hadDisk(m.dir) && !hasLocalDisk(m.dir)
}

// provideDisk returns the path of a VM's disk, which is relative to vmDir for a local disk. It creates the disk if the
// VM may have a new one. shared is nil if the hosts share no storage.
func provideDisk(ctx context.Context, vmDir string, a *assignment, shared *sharedDisks) (string, error) {
	path := filepath.Join(vmDir, diskFile)
	info, err := statCurrent(path)
	if err != nil {
		return "", err
	}
	if info != nil && info.Size() > 0 {
		if usable, err := checkDisk(ctx, path, a, retainedNear(vmDir), false); usable || err != nil {
			return diskFile, err
		}
		if err := retainDisk(vmDir); err != nil {
			return "", err
		}
	}
	if !a.spec.ReplaceDisk && retainedNear(vmDir).holdNewestOf(a) {
		return "", errDiskRetained
	}
	if shared != nil {
		return shared.path(vmDir), shared.provide(ctx, vmDir, a)
	}
	if !mayCreateDisk(a, info == nil && hadDisk(vmDir)) && !hasSharedDisk(a) {
		return "", cmp.Or(retainedNear(vmDir).adviseRestore(a), missingDisk(path))
	}
	if hasSharedDisk(a) && !a.spec.ReplaceDisk {
		return "", &unusableDiskError{problem: "its disk is on shared storage, but disks in [virtual] is not set"}
	}
	token := filepath.Join(filepath.Dir(vmDir), storageTokenFile)
	if _, err := os.Stat(token); err == nil {
		return "", fmt.Errorf("%w: set it again, or delete %s to give VMs new local disks", errDisksUnset, token)
	}
	return diskFile, createDisk(ctx, path, a, retainedNear(vmDir), false)
}

// checkDisk reports whether the existing disk at path is the one with which the VM must start. If it is not, the caller
// must retain it. It returns an error if the VM must wait.
func checkDisk(ctx context.Context, path string, a *assignment, retained retainedDisks, shared bool) (usable bool, _ error) {
	stored, err := readLabel(path)
	if err != nil || stored == nil && a.spec.NewestDisk == nil {
		return err == nil, err
	}
	l, err := labelForStart(path, stored, a, retained, shared)
	if l == nil || err != nil {
		return false, err
	}
	if _, err := l.provideImage(ctx, path, a.images); err != nil {
		if _, noImage := image.Inspect(a.cluster.Image); a.spec.ReplaceDisk && noImage == nil && errors.As(err, new(*unusableDiskError)) {
			return false, nil
		}
		return false, err
	}
	if newest := a.spec.NewestDisk; newest != nil && l.Serial == newest.Serial {
		l.Revision = max(l.Revision, newest.Revision+1)
	}
	if stored == nil || *l != *stored {
		// A new stamp alone need not be stored, because the next process can read the image again.
		if err := l.save(path); err != nil && (stored == nil || l.VirtualDisk != stored.VirtualDisk) {
			return false, err
		}
	}
	return true, nil
}

// labelForStart compares the disk at path, whose label is stored, with the VM's record. It returns a copy of the label
// under which the VM may use the disk, or nil if the disk must make way.
func labelForStart(path string, stored *diskLabel, a *assignment, retained retainedDisks, shared bool) (l *diskLabel, err error) {
	newest := cmp.Or(a.spec.NewestDisk, &publish.VirtualDisk{})
	isExpected := shared && hasSharedDisk(a) || !shared && hasDataHere(a)
	const remedy = "put back the newest disk with its label, or run rollcall vc disks accept to start with this one"
	switch {
	case stored != nil && !a.spec.Identity.Matches(stored.Identity):
		return nil, nil
	case stored != nil && !stored.isOlderThan(newest.Serial, newest.Revision):
		l = new(*stored)
	case a.spec.ReplaceDisk, stored != nil && !isExpected:
		return nil, nil
	case a.spec.AcceptDisk || !isExpected:
		l, err = retained.labelAsNewest(path, stored, ownerIn(a), newest.Serial, shared)
		l.Blank = true
	case stored == nil:
		return nil, &unusableDiskError{problem: "its disk " + path + " has no label of its own, so it may be outdated", remedy: remedy}
	default:
		return nil, &unusableDiskError{problem: "its disk " + path + " is older than the one with which it ran last", remedy: remedy}
	}
	if l.Checksum == "" && l.Image == newest.Image {
		l.Checksum = newest.Checksum
	}
	return l, err
}

func ownerIn(a *assignment) diskOwner { return diskOwner{a.spec.Name, a.spec.ID, a.spec.Identity} }

// recordedSerial returns the serial number of the VM's newest disk, or 0 if the cluster knows of none.
func recordedSerial(a *assignment) uint32 {
	if a.spec.NewestDisk == nil {
		return 0
	}
	return a.spec.NewestDisk.Serial
}

func hasSharedDisk(a *assignment) bool { return a.spec.NewestDisk != nil && a.spec.NewestDisk.Shared }

// hasDataHere reports whether the table says that the VM's newest disk is a local disk of this host.
func hasDataHere(a *assignment) bool {
	return a.cluster.Image != "" && a.spec.NewestDisk != nil && !a.spec.NewestDisk.Shared && a.spec.Disk == ""
}

// mayCreateDisk reports whether a VM whose disk this host cannot find may get a new one. hadOne is set if files show
// that the VM has had a disk in this place.
func mayCreateDisk(a *assignment, hadOne bool) bool {
	return a.spec.ReplaceDisk || !hadOne && !hasSharedDisk(a) && !hasDataHere(a)
}

// supportsDirectIO reports whether a file can be opened with O_DIRECT.
func supportsDirectIO(path string) bool {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECT, 0)
	return err == nil && f.Close() == nil
}

// createDisk labels and creates a new disk. retained holds the earlier disks in the same place.
func createDisk(ctx context.Context, path string, a *assignment, retained retainedDisks, shared bool) error {
	l := &diskLabel{Identity: a.spec.Identity, Machine: a.spec.Name, Blank: a.spec.NewestDisk != nil || a.spec.ReplaceDisk}
	l.Image, l.Shared = a.cluster.Image, shared
	err := removeIfExists(path + labelSuffix)
	if err == nil {
		err = l.completeForNewDisk(ctx, path, a, retained)
	}
	if err == nil {
		err = qemu.CreateDisk(ctx, path, l.Image, l.DiskID, a.cluster.Disk, userOf(a.spec.ID))
	}
	if err != nil && diskExists(l.keptImage(path)) {
		releaseImage(path, l.DiskID) // The next attempt has another ID.
	}
	if err != nil {
		return err
	}
	return errors.Join(syncDir(filepath.Dir(path)), syncDir(retained.dir))
}

// completeForNewDisk keeps the image for a new disk, and completes and stores the disk's label.
func (l *diskLabel) completeForNewDisk(ctx context.Context, path string, a *assignment, retained retainedDisks) (err error) {
	if _, err := image.Inspect(l.Image); err != nil {
		return fmt.Errorf("create disk: %w", err)
	}
	l.DiskID = image.NewDiskID()
	if l.Serial, err = retained.nextSerial(a.spec.ID, l.Identity, recordedSerial(a)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, imageWait)
	defer cancel()
	if err := l.keepImage(ctx, path, a.images); err != nil {
		return err
	}
	l.followImage(l.keptImage(path))
	base, err := image.Inspect(l.Image)
	if err != nil {
		return fmt.Errorf("create disk: %w", err)
	}
	l.Bytes = max(a.cluster.Disk, base.Size)
	return l.save(path)
}

// provide makes sure that a VM's shared disk exists and is recorded.
func (d *sharedDisks) provide(ctx context.Context, vmDir string, a *assignment) error {
	confirmed, err := d.verify()
	if err != nil {
		return err
	}
	path := d.path(vmDir)
	info, err := statCurrent(path)
	if err != nil {
		return &storageError{err}
	}
	usable := info != nil && info.Size() > 0
	if usable {
		if usable, err = checkDisk(ctx, path, a, d.retained(), true); err == nil && !usable {
			err = d.retainUnlocked(path)
		}
		if err != nil {
			return err
		}
	}
	if !usable {
		if err := d.checkIsNew(vmDir, a, confirmed); err != nil {
			return err
		}
		if err := createDisk(ctx, path, a, d.retained(), true); err != nil {
			return err
		}
	}
	return d.recordCreation(filepath.Base(path))
}

// checkIsNew returns an error unless a VM without a disk on the storage may get a new one. confirmed is the result of
// verify.
func (d *sharedDisks) checkIsNew(vmDir string, a *assignment, confirmed bool) error {
	if !confirmed {
		return fmt.Errorf("cannot create its disk: %w", d.unconfirmedError())
	}
	record, err := statCurrent(d.recordPath(vmDir))
	if err != nil {
		return &storageError{err}
	}
	switch {
	case mayCreateDisk(a, record != nil || hadDisk(vmDir)):
	case hasDataHere(a):
		return missingDisk(filepath.Join(vmDir, diskFile))
	default:
		return d.explainMissing(d.path(vmDir), a)
	}
	// Two sets of hosts may each share a different storage. The records of the VM are then on the other one. A
	// previous host that is unavailable is exempt, because it may have given the VM up without ever seeing the storage.
	if previous := a.spec.Disk; previous != "" && a.spec.NewestDisk == nil && !slices.Contains(a.cluster.Unavailable, previous) {
		if proof, err := statCurrent(filepath.Join(d.dir, hostsDir, previous)); err != nil {
			return &storageError{err}
		} else if proof == nil {
			return fmt.Errorf("its disk is not in %s, and its previous host %s has never used that storage: mount the same storage on both hosts",
				d.dir, previous)
		}
	}
	return nil
}

// adviseRestore returns the error for a VM whose newest disk is among the retained disks, or nil if it is not.
func (r retainedDisks) adviseRestore(a *assignment) error {
	retained, _ := r.list(nil)
	recorded := cmp.Or(a.spec.NewestDisk, &publish.VirtualDisk{})
	for _, d := range retained {
		isOwn := d.label != nil && d.MachineID == a.spec.ID && a.spec.Identity.Matches(d.label.Identity)
		if isOwn && !d.label.isOlderThan(recorded.Serial, recorded.Revision) {
			return &unusableDiskError{problem: "its newest disk is retained", remedy: "run rollcall vc disks restore " + d.Name, missing: true}
		}
	}
	return nil
}

// explainMissing returns the error for a shared disk that is not at path. It searches the retained disks, because
// the cluster may have forgotten the VM for a while, and the directories of other clusters, because it may have been renamed.
func (d *sharedDisks) explainMissing(path string, a *assignment) error {
	if err := d.retained().adviseRestore(a); err != nil {
		return err
	}
	clusters, _ := os.ReadDir(filepath.Dir(d.dir))
	for _, c := range clusters {
		other := filepath.Join(filepath.Dir(d.dir), c.Name(), filepath.Base(path))
		if l, _ := readLabel(other); l != nil && a.spec.Identity.Matches(l.Identity) {
			return &unusableDiskError{
				problem: "its disk is " + other + ", in the directory of another cluster name", remedy: "move it with its label to " + d.dir,
			}
		}
	}
	return missingDisk(path)
}

// recordCreation durably records that the disk with the given file name has been created.
func (d *sharedDisks) recordCreation(name string) error {
	path := filepath.Join(d.dir, createdDir, name)
	info, err := statCurrent(path)
	if info == nil && err == nil {
		if err = os.MkdirAll(filepath.Dir(path), 0o700); err == nil {
			// The disk must be durable first. Otherwise a power cut could leave a record without a disk.
			err = errors.Join(syncDir(d.dir), disk.ReplaceDurably(path, nil, 0o600))
		}
	}
	if err != nil {
		return fmt.Errorf("record the creation of a shared disk: %w", err)
	}
	return nil
}

// requireDisk returns an error unless this host can take over an existing shared disk in a live migration. The locks of
// the source do not matter, because the source has paused its copy by then. d may be nil.
func (d *sharedDisks) requireDisk(vmDir string) error {
	if d == nil {
		return errors.New("disks in [virtual] is not set there")
	}
	if err := d.checkReady(); err != nil {
		return err
	}
	if d.hasUntestedLocks() {
		return errUntestedLocks
	}
	info, err := statCurrent(d.path(vmDir))
	if err == nil && (info == nil || info.Size() == 0) {
		return fmt.Errorf("%s does not exist there: check that disks in [virtual] is the same storage on all hosts", d.path(vmDir))
	}
	return err
}
