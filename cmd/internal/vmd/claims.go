package vmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"rollcall/cmd/internal/disk"
)

// A host that is cut off from the cluster keeps running its VMs, and so keeps the locks on their shared disks. A host
// that is assigned such a VM claims the disk by creating a marker file next to it. A host without a lease polls for
// these markers and stops the claimed VMs. As a result, it stops only those VMs that another host is waiting to run.
//
// Normally the lock shows the new host that it must claim the disk, and when the old copy has stopped. If locks are not
// known to work on both hosts, the new host always claims the disk, and waits for claimWait instead. Once the VM runs,
// its host replaces the claim with its own name in createdDir, which stops an old copy that has missed the claim.

const claimSuffix = ".claimed"

const (
	// claimTimeout limits how long an operation on a claim may delay its VM's step.
	claimTimeout = 2 * time.Second
	// claimWait is several times what a host without a lease needs to find a claim and to stop the VM.
	claimWait = 10 * time.Second
)

// accessClaim calls f with the path of the claim on a VM's shared disk.
func (rec *reconciler) accessClaim(ctx context.Context, m *vm, f func(path string) (bool, error)) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	path := rec.disks.path(m.dir) + claimSuffix
	return callStorage(ctx, m.dir, func() (bool, error) { return f(path) })
}

// claim asks the host that still runs a VM to release the VM's disk. It does nothing if the VM has no shared disk.
func (rec *reconciler) claim(ctx context.Context, m *vm) error {
	if rec.disks == nil || hasLocalDisk(m.dir) {
		return nil
	}
	_, err := rec.accessClaim(ctx, m, func(path string) (bool, error) { return true, os.WriteFile(path, nil, 0o600) })
	if err != nil {
		return fmt.Errorf("claim a shared disk: %w", err)
	}
	return nil
}

// These errors delay the start of a VM with a shared disk.
var (
	errTestingLocks = errors.New("its host is testing whether file locks on the shared storage reach other hosts")
	errAwaitsClaim  = errors.New("its previous host is given time to stop it, because file locks between the two hosts are untested")
)

// awaitExclusiveDisk returns an error while a start could make two hosts write to a VM's shared disk.
func (rec *reconciler) awaitExclusiveDisk(ctx context.Context, m *vm, a *assignment) error {
	if !rec.needsSharedStorage(m, a) {
		return nil
	}
	d, vmDir := rec.disks, m.dir
	guarded, err := callStorage(ctx, vmDir, func() (bool, error) { return d.isGuarded(vmDir, a.spec.Disk) })
	if err != nil || guarded {
		return err
	}
	if m.claimed.IsZero() || !sameToken(m.claimToken, a.token) {
		if err := rec.claim(ctx, m); err != nil {
			return err
		}
		m.claimed, m.claimToken = time.Now(), a.token
	}
	if time.Since(m.claimed) < claimWait {
		return errAwaitsClaim
	}
	return nil
}

// isGuarded reports whether a VM may start without a claim, because no other host can be running it or because the
// start would fail on that host's lock. previous is the host that ran the VM last, or "" if that is no other host.
func (d *sharedDisks) isGuarded(vmDir, previous string) (bool, error) {
	if _, err := d.verify(); err != nil {
		return false, err
	}
	// The owner differs from previous if a host has started the VM, and has failed before it could report that.
	for _, host := range []string{previous, d.ownerOf(vmDir)} {
		if host != "" && host != d.node && !(d.locksWork() && d.locksWorkOn(host)) {
			return false, nil
		}
	}
	if d.isTestingLocks() {
		return false, errTestingLocks
	}
	return true, nil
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
		owner := d.ownerOf(vmDir)
		return owner != "" && owner != d.node, nil
	})
	return claimed
}

// ownerOf returns the host that last ran a VM under a valid lease, or "" if that is unknown.
func (d *sharedDisks) ownerOf(vmDir string) string {
	const nameMax = 1024
	path := d.recordPath(vmDir)
	revalidate(filepath.Dir(path))
	owner, _ := disk.ReadAtMost(path, nameMax)
	return string(owner)
}

// recordOwnership names this host as the owner of the disk of a VM that runs under a valid lease, and removes any
// claim. It retries until it succeeds, because otherwise the VM would be stopped as soon as the lease lapses.
func (rec *reconciler) recordOwnership(ctx context.Context, p *pass, m *vm) {
	if m.ownsDisk || !rec.usesSharedDisk(m) {
		return
	}
	d, vmDir := rec.disks, m.dir
	_, err := rec.accessClaim(ctx, m, func(path string) (_ bool, err error) {
		if d.ownerOf(vmDir) != d.node {
			if err = os.MkdirAll(filepath.Dir(d.recordPath(vmDir)), 0o700); err == nil {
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
		return
	}
	m.ownerIsStale = false
}
