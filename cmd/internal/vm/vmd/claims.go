package vmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"rollcall/cmd/internal/host/disk"
	"rollcall/view/publish"
)

// A host that is cut off from the cluster keeps running its VMs, and so keeps the locks on their shared disks. A host
// that is assigned such a VM claims the disk by creating a marker file next to it. A host without a lease polls for
// these markers and stops the claimed VMs. As a result, it stops only those VMs that another host is waiting to run.
//
// Once the VM runs, its host replaces the claim with its own name in createdDir, which stops an old copy that has
// missed the claim. Only the lock keeps two copies from writing (see storage_locks.go).

const claimSuffix = ".claimed"

// claimTimeout limits how long an operation on a claim may delay its VM's step.
const claimTimeout = 2 * time.Second

// accessClaim calls f with the path of the claim on a VM's shared disk.
func (rec *reconciler) accessClaim(ctx context.Context, m *vm, f func(path string) (bool, error)) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	path := rec.disks.path(m.dir) + claimSuffix
	return callStorage(ctx, m.dir, func() (bool, error) { return f(path) })
}

// claim asks the host that still runs a VM to release the VM's disk. It does nothing if the VM has no shared disk,
// or if the disk belongs to a forgotten VM with the same name and ID.
func (rec *reconciler) claim(ctx context.Context, m *vm, identity publish.VirtualIdentity) error {
	if rec.disks == nil || hasLocalDisk(m.dir) {
		return nil
	}
	diskPath := rec.disks.path(m.dir)
	_, err := rec.accessClaim(ctx, m, func(path string) (bool, error) {
		if l, _ := readLabel(diskPath); l != nil && !identity.Matches(l.Identity) {
			return false, nil
		}
		return true, os.WriteFile(path, nil, 0o600)
	})
	if err != nil {
		return fmt.Errorf("claim a shared disk: %w", err)
	}
	return nil
}

// These errors delay the start of a VM with a shared disk.
var (
	errTestingLocks  = errors.New("its host is testing whether file locks on the shared storage reach other hosts")
	errUntestedLocks = errors.New(
		"its host could not test whether file locks on the shared storage reach other hosts: run rollcall-vmd on a second host")
	errMayStillRun = errors.New("it may still write to its disk on another host")
	// errUnexpectedOwner means that the table has missed a start. Either the cluster has returned to an earlier table, or
	// the host was cut off before it could report.
	errUnexpectedOwner = errors.New("its disk is still locked, and the cluster has no record of its last start")
)

// checkExclusiveDisk returns an error if a start could make two hosts write to a VM's shared disk.
func (rec *reconciler) checkExclusiveDisk(ctx context.Context, m *vm, a *assignment) error {
	if !rec.needsSharedStorage(m, a) {
		return nil
	}
	d, vmDir := rec.disks, m.dir
	_, err := callStorage(ctx, vmDir, func() (bool, error) { return true, d.checkExclusive(vmDir, a.spec.Disk) })
	return err
}

// checkExclusive returns an error unless no other host can be running a VM, or a start would fail on that host's lock.
// previous is the host that ran the VM last, or "" if that is no other host. No wait can replace the lock, because the
// writes of a host that is cut off reach the storage whenever its network returns.
func (d *sharedDisks) checkExclusive(vmDir, previous string) error {
	if err := d.checkReady(); err != nil {
		return err
	}
	// The owner differs from previous if a host has started the VM, and has failed before it could report that.
	owner := d.ownerOf(vmDir)
	writers := slices.DeleteFunc([]string{previous, owner}, func(host string) bool { return host == "" || host == d.node })
	if len(writers) == 0 {
		return nil // The cluster names this host as previous to any host that takes the VM over.
	}
	if d.hasUntestedLocks() {
		return errUntestedLocks
	}
	if info, err := statCurrent(d.path(vmDir)); err != nil {
		return &storageError{err}
	} else if info == nil {
		return nil // The previous host has never started the VM, for example because it refuses the storage.
	}
	for _, host := range writers {
		if !d.reliesOnLocksOf(host) {
			return fmt.Errorf(
				"%w, because file locks are not known to work between this host and %s: correct the mounts and run rollcall-vmd on both, or power %[2]s off and delete %s",
				errMayStillRun, host, d.lockFile(host))
		}
	}
	// A failed start would raise the disk's revision, which decides between the claims to a forgotten VM.
	if owner != previous && d.isOwnedElsewhere(vmDir) && errors.Is(checkUnlocked(d.path(vmDir)), errDiskInUse) {
		return fmt.Errorf("%w, on %s: if that host is in the view, run rollcall vc recover", errUnexpectedOwner, owner)
	}
	return nil
}

// isClaimed reports whether another host is waiting for the VM's disk or has taken it over. It returns false if the
// storage does not answer.
func (rec *reconciler) isClaimed(ctx context.Context, m *vm) bool {
	if !rec.usesSharedDisk(m) {
		return false
	}
	d, vmDir, ownerIsStale := rec.disks, m.dir, m.ownerIsStale
	claimed, _ := rec.accessClaim(ctx, m, func(path string) (bool, error) {
		if info, err := statCurrent(path); info != nil || err != nil || ownerIsStale {
			return info != nil, err
		}
		return d.isOwnedElsewhere(vmDir), nil
	})
	return claimed
}

// pollClaims stops the claimed VMs of a process that has never reached rollcalld, and so cannot begin a pass. It
// returns the time until it should be called again.
func (rec *reconciler) pollClaims(ctx context.Context) time.Duration {
	for _, m := range rec.vms {
		if !m.steps.isBusy() {
			rec.beginStep(ctx, m, func(ctx context.Context) stepResult {
				rec.stopIfClaimed(ctx, &pass{}, m)
				return stepResult{report: m.fullReport()}
			})
		}
	}
	return retryMin
}

// ownerOf returns the host that last ran a VM under a valid lease, or "" if that is unknown.
func (d *sharedDisks) ownerOf(vmDir string) string {
	const nameMax = 1024
	path := d.recordPath(vmDir)
	revalidate(filepath.Dir(path))
	owner, _ := disk.ReadAtMost(path, nameMax)
	return string(owner)
}

// isOwnedElsewhere reports whether another host is known to have run a VM last.
func (d *sharedDisks) isOwnedElsewhere(vmDir string) bool {
	owner := d.ownerOf(vmDir)
	return owner != "" && owner != d.node
}

// raiseRevision makes a VM's disk newer than the record r, which may be nil. A start has already done that, but a live
// migration has not.
func (d *sharedDisks) raiseRevision(vmDir string, r *publish.VirtualRecord) error {
	revalidate(d.dir)
	l, err := readLabel(d.path(vmDir))
	if !l.belongsTo(r) || l.Serial != r.Serial || l.Revision != r.Revision {
		return err
	}
	l.Revision++
	return l.save(d.path(vmDir))
}

// recordOwnership names this host as the owner of the disk of a VM that runs under a valid lease, and removes any
// claim. It retries until it succeeds, because otherwise the VM would be stopped as soon as the lease lapses.
func (rec *reconciler) recordOwnership(ctx context.Context, p *pass, m *vm) {
	if m.ownsDisk || !rec.usesSharedDisk(m) {
		return
	}
	d, vmDir, r := rec.disks, m.dir, p.desired.Records.Find(m.report.ID)
	m.label = nil
	_, err := rec.accessClaim(ctx, m, func(path string) (_ bool, err error) {
		if d.isOwnedElsewhere(vmDir) {
			if err := d.raiseRevision(vmDir, r); err != nil {
				rec.log.Warn().Err(err).Str("folder", vmDir).Msg("failed to raise the revision of the VM's shared disk")
			}
		}
		if d.ownerOf(vmDir) != d.node {
			if err = errors.Join(makeDir(d.dir), os.MkdirAll(filepath.Dir(d.recordPath(vmDir)), 0o700)); err == nil {
				err = disk.ReplaceDurably(d.recordPath(vmDir), []byte(d.node), 0o600)
			}
		}
		if info, statErr := statCurrent(path); info == nil {
			return false, errors.Join(err, statErr)
		}
		return true, errors.Join(err, removeIfExists(path))
	})
	if m.ownsDisk = err == nil; err != nil {
		rec.log.Warn().Err(err).Str("folder", m.dir).Msg("failed to record this host as the owner of the VM's shared disk")
		p.repeatWithin(storageProbeInterval)
		m.ownerIsStale = true
		_ = os.Remove(filepath.Join(m.dir, markerFile))
		return
	}
	if m.ownerIsStale {
		m.ownerIsStale = false
		markVMDir(m.dir)
	}
}
