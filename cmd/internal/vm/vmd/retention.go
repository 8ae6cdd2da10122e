package vmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"rollcall/view/publish"
)

// expiryDelay is how long the daemon must have allowed expiry without a break before a disk is deleted. A host that has
// just rejoined may not know yet about network maintenance that was announced while it was away.
const expiryDelay = time.Minute

// retention is the reconciler's state for retained disks.
type retention struct {
	retainedDisks
	requests chan diskRequest
	// allowed is the time since which the daemon has allowed expiry, or zero if it does not allow it.
	allowed time.Time
	logged  map[string]bool // logged holds the names of the disks that have been logged.
}

// expireDisks logs newly retained disks and deletes expired ones. It returns the time until the next call is due.
func (rec *reconciler) expireDisks(desired *publish.HostedDocument, now time.Time) time.Duration {
	r, next := &rec.retention, retryMax
	if !desired.ExpireDisks || rec.daemonLost.Load() {
		r.allowed = time.Time{}
	} else if r.allowed.IsZero() {
		r.allowed = now
	}
	disks, err := r.list()
	if err != nil {
		rec.log.Error().Err(err).Msg("failed to check the retained disks for expiry")
	}
	logged := r.logged
	r.logged = map[string]bool{}
	for i := range disks {
		d := &disks[i]
		if r.logged[d.Name] = true; !logged[d.Name] {
			rec.log.Info().Str("machine", d.Machine).Str("disk", d.Name).Msg("retaining a disk that the VM no longer uses")
		}
		if d.Expires.IsZero() || r.allowed.IsZero() {
			continue
		}
		if left := max(d.Expires.Sub(now), r.allowed.Add(min(expiryDelay, r.period)).Sub(now)); left > 0 {
			next = min(next, left)
		} else if err := r.remove(d); err != nil {
			rec.log.Error().Err(err).Msg("failed to delete an expired disk")
		} else {
			rec.log.Info().Str("machine", d.Machine).Str("disk", d.Name).Msg("deleted a retained disk because it has expired")
		}
	}
	return next
}

// diskRequest is a request on its way to the reconciler's loop, which knows whether a VM's directory is in use.
type diskRequest struct {
	publish.DiskRequest
	result chan error
}

// A restore waits up to restoreWait for the daemon to report that the VM is stopped, and checks every restoreRetry.
const (
	restoreWait  = time.Second
	restoreRetry = 50 * time.Millisecond
)

// notStoppedError means that a disk cannot be restored yet. Its value is the name of the VM.
type notStoppedError string

func (e notStoppedError) Error() string {
	return fmt.Sprintf("%s is not stopped with its disk on this host", string(e))
}

// RetainedDisks implements publish.DiskManager.
func (rec *reconciler) RetainedDisks(context.Context) (publish.DisksDocument, error) {
	disks, err := rec.retention.list()
	return publish.DisksDocument{Schema: publish.Schema, Disks: disks}, err
}

// ChangeDisk implements publish.DiskManager.
func (rec *reconciler) ChangeDisk(ctx context.Context, r publish.DiskRequest) error {
	for deadline := time.Now().Add(restoreWait); ; time.Sleep(restoreRetry) {
		request := diskRequest{r, make(chan error, 1)}
		select {
		case rec.retention.requests <- request:
		case <-ctx.Done():
			return fmt.Errorf("%s the retained disk %.80s: rollcall-vmd is busy: %w", r.Kind, r.Disk, ctx.Err())
		}
		err := <-request.result
		if early := notStoppedError(""); !errors.As(err, &early) || time.Now().After(deadline) {
			return err
		}
	}
}

// applyDiskRequest deletes or restores a retained disk. desired is nil if the daemon has not answered yet.
func (rec *reconciler) applyDiskRequest(r publish.DiskRequest, desired *publish.HostedDocument) error {
	d, err := rec.retention.find(r.Disk)
	if err != nil {
		return err
	}
	if r.Kind == publish.DiskDelete {
		err = rec.retention.remove(d)
	} else {
		err = rec.restoreDisk(d, desired)
	}
	if err == nil {
		rec.log.Info().Str("machine", d.Machine).Str("disk", d.Name).Str("request", r.Kind).Msg("changed a retained disk at the operator's request")
	}
	return err
}

// restoreDisk gives a retained disk back to its VM. The cluster must have agreed that the VM's disk is on this host,
// because otherwise the reconciler would retain the disk again.
func (rec *reconciler) restoreDisk(d *publish.RetainedDisk, desired *publish.HostedDocument) error {
	m := rec.vms[d.MachineID]
	if desired == nil || !desired.Valid || !slices.Contains(desired.Keep, d.MachineID) || m != nil && (m.steps.isBusy() || m.guest != nil) {
		return notStoppedError(d.Machine)
	}
	rec.track(d.Machine, d.MachineID)
	return rec.retention.restore(d)
}
