package vmd

import (
	"context"
	"fmt"
	"os"
	"time"
)

// A host that is cut off from the cluster keeps running its VMs, and so keeps the locks on their shared disks. A host
// that is assigned such a VM claims the disk by creating a marker file next to it. A host without a lease polls for
// these markers and stops the claimed VMs. As a result, it stops only those VMs that another host is waiting to run.

const claimSuffix = ".claimed"

// claimTimeout limits how long an operation on a claim may delay its VM's step.
const claimTimeout = 2 * time.Second

// accessClaim calls f with the path of the claim on a VM's disk. It does nothing if the VM has no shared disk.
func (rec *reconciler) accessClaim(ctx context.Context, m *vm, f func(path string) (bool, error)) (bool, error) {
	if !rec.usesSharedDisk(m) {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	path := rec.disks.path(m.dir) + claimSuffix
	return callStorage(ctx, m.dir, func() (bool, error) { return f(path) })
}

// claim asks the host that still runs a VM to release the VM's disk.
func (rec *reconciler) claim(ctx context.Context, m *vm) error {
	_, err := rec.accessClaim(ctx, m, func(path string) (bool, error) { return true, os.WriteFile(path, nil, 0o600) })
	if err != nil {
		return fmt.Errorf("claim a shared disk: %w", err)
	}
	return nil
}

// isClaimed reports whether a host is waiting for the VM's disk. It returns false if the storage does not answer.
func (rec *reconciler) isClaimed(ctx context.Context, m *vm) bool {
	claimed, _ := rec.accessClaim(ctx, m, func(path string) (bool, error) {
		info, err := statCurrent(path)
		return info != nil, err
	})
	return claimed
}

// clearClaim removes any claim on the disk of a VM that runs under a valid lease. It retries until it succeeds, because
// a leftover claim would stop the VM as soon as the lease lapses.
func (rec *reconciler) clearClaim(ctx context.Context, p *pass, m *vm) {
	if m.claimCleared {
		return
	}
	_, err := rec.accessClaim(ctx, m, func(path string) (bool, error) {
		if info, err := statCurrent(path); info == nil {
			return false, err
		}
		return true, removeIfExists(path)
	})
	if m.claimCleared = err == nil; err != nil {
		rec.log.Warn().Err(err).Str("folder", m.dir).Msg("failed to remove the claim on the VM's shared disk")
		p.repeatWithin(storageProbeInterval)
	}
}
