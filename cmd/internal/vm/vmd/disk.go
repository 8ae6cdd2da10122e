package vmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"rollcall/cmd/internal/host/disk"
	"rollcall/cmd/internal/vm/vmd/qemu"
)

// A VM gets a new disk only if it has never had one in that place. Two records show that it has: the seed in the VM's
// directory, which is written after the disk has been created, and the file in createdDir on shared storage.

// missingDiskError means that a VM has had a disk, which is gone.
type missingDiskError struct{ path string }

func (e *missingDiskError) Error() string {
	return "its disk " + e.path + " is missing: put the file back, or delete the VM and create it again to start from the image"
}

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
// VM has never had one. shared is nil if the hosts share no storage.
func provideDisk(ctx context.Context, vmDir string, a *assignment, shared *sharedDisks) (string, error) {
	path := filepath.Join(vmDir, diskFile)
	info, err := statCurrent(path)
	switch {
	case err != nil:
		return "", err
	case info != nil && info.Size() > 0:
		return diskFile, nil
	case shared != nil:
		return shared.path(vmDir), shared.provide(ctx, vmDir, a)
	case info == nil && hadDisk(vmDir):
		return "", &missingDiskError{path}
	}
	token := filepath.Join(filepath.Dir(vmDir), storageTokenFile)
	if _, err := os.Stat(token); err == nil {
		return "", fmt.Errorf("%w: set it again, or delete %s to give VMs new local disks", errDisksUnset, token)
	}
	return diskFile, createDisk(ctx, path, a)
}

// supportsDirectIO reports whether a file can be opened with O_DIRECT.
func supportsDirectIO(path string) bool {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECT, 0)
	return err == nil && f.Close() == nil
}

func createDisk(ctx context.Context, path string, a *assignment) error {
	return qemu.CreateDisk(ctx, path, a.cluster.Image, a.cluster.Disk, userOf(a.spec.ID))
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
	if info == nil || info.Size() == 0 {
		if err := d.checkIsNew(vmDir, a, confirmed); err != nil {
			return err
		}
		if err := createDisk(ctx, path, a); err != nil {
			return err
		}
	}
	return d.recordCreation(filepath.Base(path))
}

// checkIsNew returns an error unless a VM without a disk on the storage is known never to have had one. confirmed is
// the result of verify.
func (d *sharedDisks) checkIsNew(vmDir string, a *assignment, confirmed bool) error {
	if !confirmed {
		return fmt.Errorf("cannot create its disk: %w", d.unconfirmedError())
	}
	record, err := statCurrent(d.recordPath(vmDir))
	if err != nil {
		return &storageError{err}
	}
	if record != nil || hadDisk(vmDir) {
		return &missingDiskError{d.path(vmDir)}
	}
	// Two sets of hosts may each share a different storage. The records of the VM are then on the other one. A
	// previous host that is unavailable is exempt, because it may have given the VM up without ever seeing the storage.
	if previous := a.spec.Disk; previous != "" && !slices.Contains(a.cluster.Unavailable, previous) {
		if proof, err := statCurrent(filepath.Join(d.dir, hostsDir, previous)); err != nil {
			return &storageError{err}
		} else if proof == nil {
			return fmt.Errorf("its disk is not in %s, and its previous host %s has never used that storage: mount the same storage on both hosts",
				d.dir, previous)
		}
	}
	return nil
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
