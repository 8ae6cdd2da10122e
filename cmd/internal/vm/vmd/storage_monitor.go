package vmd

import (
	"cmp"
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
	// storageProbeInterval is the time between probes of working storage. Storage with a problem, or whose locks
	// are being tested, is probed every retryMin.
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
	// desired is the latest desired state. It is nil while the host has no lease or no records.
	desired atomic.Pointer[publish.HostedDocument]
	changed chan struct{} // changed requests a sweep.
}

// monitorStorage probes the image directory and any shared storage, and reports the results to rollcalld, until ctx is
// canceled.
func (rec *reconciler) monitorStorage(ctx context.Context) {
	if rec.disks != nil {
		go rec.sweepStorage(ctx)
	}
	for {
		report := rec.probeStorage(ctx, storageProbeTimeout)
		if rec.desired.Load() != nil {
			report := report
			if rec.disks == nil {
				report.Problem, report.ImageProblem = "", report.Problem
			}
			reportCtx, cancel := context.WithTimeout(ctx, storageProbeTimeout)
			_ = rec.client.ReportStorage(reportCtx, report) // The loop logs it if rollcalld is unreachable.
			cancel()
		}
		interval := storageProbeInterval
		if report.Problem != "" || rec.disks != nil && rec.disks.isTestingLocks() {
			interval = retryMin
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
	}
}

// probeStorage checks the storage once. If the result has changed, it logs that and requests a pass.
func (rec *reconciler) probeStorage(ctx context.Context, timeout time.Duration) publish.StorageReport {
	now, before := publish.StorageReport{Since: time.Now()}, rec.storage.problem.Load()
	err := rec.probe(ctx, timeout)
	switch {
	case ctx.Err() != nil, err == nil && before == nil:
		return now
	case err == nil:
		rec.storage.problem.Store(nil)
		rec.log.Info().Msg("the storage is usable")
		notify(rec.storage.changed)
		rec.wake()
		return now
	case before != nil:
		now.Since = before.Since
	}
	now.Problem = err.Error()
	rec.storage.problem.Store(&now)
	if before == nil || before.Problem != now.Problem {
		rec.log.Warn().Err(err).Msg("the storage is not usable; this host starts no VM that needs it")
		rec.wake()
	}
	return now
}

// probe returns an error if the image directory or the shared storage hangs, or if the latter is not fit for use.
func (rec *reconciler) probe(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	d, images := rec.disks, rec.images
	_, err := callStorage(ctx, "probe "+rec.dir, func() (bool, error) {
		// These calls reach the server even if everything else is cached. Only their duration matters.
		_, _ = freeSpace(images)
		if d == nil {
			return true, nil
		}
		_, _ = freeSpace(d.dir)
		return d.verify()
	})
	// Storage can answer these queries while its data servers hang.
	if !errors.Is(err, errStorageHangs) && !hasOverdueStorageCall() {
		return err
	}
	hung := "the image directory " + images
	if d != nil {
		hung = filepath.Dir(d.dir) + " or " + hung
	}
	return fmt.Errorf("%s does not answer: check the storage server and the network to it", hung)
}

// reconcileStorage passes the desired state on to sweepStorage, and requests a sweep if the set of VMs has changed.
func (rec *reconciler) reconcileStorage(desired *publish.HostedDocument) {
	if !desired.Valid || desired.Records == nil || desired.All == nil || rec.daemonLost.Load() {
		rec.storage.desired.Store(nil)
		return
	}
	before := rec.storage.desired.Swap(desired)
	if before == nil || before.All.Last != desired.All.Last || !slices.Equal(before.All.Are, desired.All.Are) {
		notify(rec.storage.changed)
	}
}

// sweepStorage tends the shared disks that no VM uses, until ctx is canceled.
func (rec *reconciler) sweepStorage(ctx context.Context) {
	interval := min(sweepInterval, cmp.Or(rec.disks.period, sweepInterval))
	for {
		select {
		case <-rec.storage.changed:
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
		desired := rec.storage.desired.Load()
		if desired == nil || rec.storage.problem.Load() != nil {
			continue
		}
		_, err := callStorage(ctx, "sweep "+rec.dir, func() (bool, error) {
			if _, err := rec.disks.verify(); err != nil {
				return false, nil // The probe reports this.
			}
			return true, rec.disks.sweep(desired.Records, desired.ExpireDisks)
		})
		if err != nil && ctx.Err() == nil {
			rec.log.Warn().Err(err).Msg("failed to clean up the shared storage")
		}
	}
}

// needsSharedStorage reports whether an assigned VM can start only if the shared storage works.
func (rec *reconciler) needsSharedStorage(m *vm, a *assignment) bool {
	return rec.disks != nil && a != nil && a.cluster.Image != "" && !hasLocalDisk(m.dir) && (!hasDataHere(a) || a.spec.ReplaceDisk)
}

// explainStorageWait puts the storage's problem, if there is one, into the report on a VM that cannot start because of
// it. If the VM needs the shared storage, rollcalld then hands the VM over to another host.
func (rec *reconciler) explainStorageWait(s *stepper, r *publish.MachineReport) {
	problem := rec.storage.problem.Load()
	switch {
	case problem == nil || hasProcess(r):
	case s.needsStorage:
		r.State, r.Since, r.Why, r.NeedsStorage = publish.MachineWaits, problem.Since, problem.Problem, true
	case s.mayStart && s.task != nil && r.Why == "": // The start has not finished, and may be reading an image.
		r.Why = problem.Problem
	}
}
