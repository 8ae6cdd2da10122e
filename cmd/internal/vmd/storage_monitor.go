package vmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"rollcall/view/publish"
)

const (
	// storageProbeInterval is the time between probes of working storage. Storage with a problem is probed every
	// retryMin.
	storageProbeInterval = 5 * time.Second
	// storageProbeTimeout is how long a probe may take before the storage counts as hung.
	storageProbeTimeout = 10 * time.Second
	// sweepInterval is the time between sweeps of the storage if no VM has been deleted.
	sweepInterval = 10 * time.Minute
)

// storageState is what the reconciler's loop shares with the goroutines that probe and sweep the shared storage.
type storageState struct {
	// problem is the result of the latest probe. It is nil if the storage works or has not been probed yet.
	problem atomic.Pointer[publish.StorageReport]
	// all lists the existing VMs. It is nil while the host has no lease.
	all     atomic.Pointer[publish.VirtualIDs]
	changed chan struct{} // changed requests a sweep.
}

// monitorStorage probes the shared storage and reports the results to rollcalld, until ctx is canceled.
func (rec *reconciler) monitorStorage(ctx context.Context) {
	go rec.sweepStorage(ctx)
	for {
		report := rec.probeStorage(ctx, storageProbeTimeout)
		if d := rec.desired.Load(); d != nil && d.Storage {
			reportCtx, cancel := context.WithTimeout(ctx, storageProbeTimeout)
			_ = rec.client.ReportStorage(reportCtx, report) // The loop logs it if rollcalld is unreachable.
			cancel()
		}
		interval := storageProbeInterval
		if report.Problem != "" {
			interval = retryMin
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
	}
}

// probeStorage checks the shared storage once. If the result has changed, it logs that and requests a pass.
func (rec *reconciler) probeStorage(ctx context.Context, timeout time.Duration) publish.StorageReport {
	now, before := publish.StorageReport{Since: time.Now()}, rec.storage.problem.Load()
	err := rec.disks.probe(ctx, timeout)
	switch {
	case ctx.Err() != nil, err == nil && before == nil:
		return now
	case err == nil:
		rec.storage.problem.Store(nil)
		rec.log.Info().Msg("the shared storage is usable")
		notify(rec.storage.changed)
		rec.wake()
		return now
	case before != nil:
		now.Since = before.Since
	}
	now.Problem = err.Error()
	rec.storage.problem.Store(&now)
	if before == nil || before.Problem != now.Problem {
		rec.log.Warn().Err(err).Msg("the shared storage is not usable; this host starts no VM that needs it")
		rec.wake()
	}
	return now
}

// probe returns an error if the storage hangs or is not the right one. Unlike other methods, it may be called directly.
func (d *sharedDisks) probe(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := callStorage(ctx, "probe "+d.local, func() (bool, error) {
		// These calls reach the server even if everything else is cached. Only their duration matters.
		_, _ = freeSpace(d.dir)
		_, _ = freeSpace(d.images)
		return d.verify()
	})
	// Storage can answer these queries while its data servers hang.
	if errors.Is(err, errStorageHangs) || hasOverdueStorageCall() {
		return fmt.Errorf("%s or the image directory does not answer: check the storage server and the network to it", filepath.Dir(d.dir))
	}
	return err
}

// reconcileStorage passes the list of VMs on to sweepStorage, and requests a sweep if the list has changed.
func (rec *reconciler) reconcileStorage(desired *publish.HostedDocument) {
	all := desired.All
	if !desired.Valid || rec.daemonLost.Load() {
		all = nil
	}
	if before := rec.storage.all.Swap(all); all != nil && (before == nil || before.Last != all.Last || !slices.Equal(before.Are, all.Are)) {
		notify(rec.storage.changed)
	}
}

// sweepStorage deletes the shared disks of deleted VMs, until ctx is canceled.
func (rec *reconciler) sweepStorage(ctx context.Context) {
	for {
		select {
		case <-rec.storage.changed:
		case <-time.After(sweepInterval):
		case <-ctx.Done():
			return
		}
		all := rec.storage.all.Load()
		if all == nil || rec.storage.problem.Load() != nil {
			continue
		}
		_, err := callStorage(ctx, "sweep "+rec.dir, func() (bool, error) {
			if _, err := rec.disks.verify(); err != nil {
				return false, nil // The probe reports this.
			}
			return true, rec.disks.sweep(all)
		})
		if err != nil && ctx.Err() == nil {
			rec.log.Warn().Err(err).Msg("failed to clean up the shared storage")
		}
	}
}

// needsSharedStorage reports whether an assigned VM can start only if the shared storage works.
func (rec *reconciler) needsSharedStorage(m *vm, a *assignment) bool {
	return rec.disks != nil && a != nil && a.cluster.Image != "" && !hasLocalDisk(m.dir)
}

// explainStorageWait puts the storage's problem, if there is one, into the report on a VM that needs the storage and
// does not run. rollcalld then hands the VM over to another host.
func (rec *reconciler) explainStorageWait(p *pass, r *publish.MachineReport) {
	if problem := rec.storage.problem.Load(); problem != nil && !hasProcess(r) {
		r.State, r.Since, r.Why, r.NeedsStorage = publish.MachineWaits, problem.Since, problem.Problem, p.desired.Storage
	}
}
