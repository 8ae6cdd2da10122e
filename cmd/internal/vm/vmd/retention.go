package vmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"rollcall/view/publish"
)

// expiryDelay is how long the daemon must have allowed expiry without a break before a disk is deleted. A host that has
// just rejoined may not know yet about network maintenance that was announced while it was away.
const expiryDelay = time.Minute

// retention is the reconciler's state for local retained disks.
type retention struct {
	retainedDisks
	requests chan diskRequest
	// allowed is the time since which the daemon has allowed expiry, or zero if it does not allow it.
	allowed time.Time
	logged  map[string]bool // logged holds the names of the disks that have been logged.
	// reclaimed holds, by VM ID, the name of the latest disk that reclaimDisks has given back.
	reclaimed map[uint64]string
}

// expireDisks logs newly retained disks and deletes expired ones. It returns the time until the next call is due.
func (rec *reconciler) expireDisks(desired *publish.HostedDocument, now time.Time) time.Duration {
	r, next := &rec.retention, retryMax
	hasCurrentRecords := desired.Records != nil && !rec.daemonLost.Load()
	if !desired.ExpireDisks || !hasCurrentRecords {
		r.allowed = time.Time{}
	} else if r.allowed.IsZero() {
		r.allowed = now
	}
	disks, err := r.list(desired.Records)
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
		if r.allowed.IsZero() {
			continue
		}
		if left, err := d.expire(now, r.allowed.Add(min(expiryDelay, r.period))); err != nil {
			rec.log.Error().Err(err).Msg("failed to update or delete a retained disk")
		} else if left > 0 {
			next = min(next, left)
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

// records returns the latest records, or nil if the daemon has sent none.
func (rec *reconciler) records() publish.VirtualRecords {
	if d := rec.desired.Load(); d != nil {
		return d.Records
	}
	return nil
}

// listSharedRetained lists the retained disks on the shared storage. It lists none if this host cannot use that
// storage, which the host reports as a problem of its own.
func (rec *reconciler) listSharedRetained(ctx context.Context) ([]retainedDisk, error) {
	d, records := rec.disks, rec.records()
	if d == nil || rec.storage.problem.Load() != nil {
		return nil, nil
	}
	return callStorage(ctx, "retained "+rec.dir, func() ([]retainedDisk, error) { return d.listRetained(records) })
}

// RetainedDisks implements vmapi.DiskManager.
func (rec *reconciler) RetainedDisks(ctx context.Context) (publish.DisksDocument, error) {
	d := publish.DisksDocument{Schema: publish.Schema, Disks: []publish.RetainedDisk{}}
	local, err := rec.retention.list(rec.records())
	shared, sharedErr := rec.listSharedRetained(ctx)
	for _, disk := range append(local, shared...) {
		disk.MissingImage = missingImageOf(ctx, &disk)
		d.Disks = append(d.Disks, disk.RetainedDisk)
	}
	return d, errors.Join(err, sharedErr)
}

// missingImageOf returns the path of a disk's image if that is known not to exist, and "" otherwise.
func missingImageOf(ctx context.Context, d *retainedDisk) string {
	if d.label == nil || d.label.Image == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, labelWait)
	defer cancel()
	label, path := *d.label, d.Path
	missing, _ := callStorage(ctx, "image "+label.sourceImage(), func() (string, error) { return label.missingImage(path), nil })
	return missing
}

// ChangeDisk implements vmapi.DiskManager.
func (rec *reconciler) ChangeDisk(ctx context.Context, r publish.DiskRequest) error {
	for deadline := time.Now().Add(restoreWait); ; time.Sleep(restoreRetry) {
		err := rec.changeDisk(ctx, r)
		if err == nil {
			rec.log.Info().Str("disk", r.Disk).Str("request", r.Kind).Msg("changed a retained disk at the operator's request")
		}
		if _, ok := errors.AsType[notStoppedError](err); !ok || time.Now().After(deadline) {
			return err
		}
	}
}

// changeDisk carries out a request for a shared disk, and passes any other request to the loop.
func (rec *reconciler) changeDisk(ctx context.Context, r publish.DiskRequest) error {
	local, _ := rec.retention.list(nil) // The loop reports any error.
	if findDisk(local, r.Disk) == nil {
		shared, err := rec.listSharedRetained(ctx)
		if err != nil {
			return err
		}
		if d := findDisk(shared, r.Disk); d != nil {
			return rec.changeSharedDisk(ctx, r, d)
		}
	}
	request := diskRequest{r, make(chan error, 1)}
	select {
	case rec.retention.requests <- request:
		return <-request.result
	case <-ctx.Done():
		return fmt.Errorf("%s the retained disk %.80s: rollcall-vmd is busy: %w", r.Kind, r.Disk, ctx.Err())
	}
}

func (rec *reconciler) changeSharedDisk(ctx context.Context, r publish.DiskRequest, d *retainedDisk) error {
	shared, desired := rec.disks, rec.desired.Load()
	_, err := callStorage(ctx, "retained "+rec.dir, func() (bool, error) {
		if r.Kind == publish.DiskDelete {
			return true, shared.deleteRetained(d)
		}
		name, id, to, err := restoreTarget(r, d, desired)
		if err != nil {
			return false, err
		}
		// A local disk of the VM would take precedence. The VM is stopped, so no step uses that disk.
		if err := retainDisk(vmDirPath(shared.local, name, id)); err != nil {
			return false, err
		}
		return true, shared.restore(d, name, id, to)
	})
	return err
}

// restoreTarget returns the VM that should get a retained disk. The cluster must have agreed that the VM is stopped and
// that its disk is on this host, because otherwise the disk would be retained again. desired may be nil.
func restoreTarget(
	r publish.DiskRequest, d *retainedDisk, desired *publish.HostedDocument,
) (name string, id uint64, _ *publish.VirtualRecord, _ error) {
	name, id = cmp.Or(r.To, d.Machine), cmp.Or(r.ToID, d.MachineID)
	switch {
	case !vmDirName.MatchString(vmDirPath("", name, id)):
		return "", 0, nil, fmt.Errorf("invalid name of a VM: %.80q", name)
	case desired == nil || !desired.Valid || !slices.Contains(desired.Keep, id):
		return "", 0, nil, notStoppedError(name)
	}
	to := recordNamed(desired.Records, name, id)
	if to == nil {
		return "", 0, nil, errors.New("rollcalld on this host has no record of the VM: upgrade it")
	}
	return name, id, to, nil
}

// applyDiskRequest deletes or restores a local retained disk. desired is nil if the daemon has not answered yet.
func (rec *reconciler) applyDiskRequest(r publish.DiskRequest, desired *publish.HostedDocument) error {
	disks, err := rec.retention.list(nil)
	d := findDisk(disks, r.Disk)
	switch {
	case err != nil:
		return err
	case d == nil && r.Kind == publish.DiskRestore && r.To == "" && slices.Contains(slices.Collect(maps.Values(rec.retention.reclaimed)), r.Disk):
		return nil // The VM got the disk as soon as the table expected it here.
	case d == nil:
		return fmt.Errorf("there is no retained disk %.80q: rollcall vc disks lists them", r.Disk)
	case r.Kind == publish.DiskDelete:
		return d.remove()
	}
	name, id, to, err := restoreTarget(r, d, desired)
	if err != nil {
		return err
	}
	m := rec.track(name, id)
	if m.steps.isBusy() || m.guest != nil {
		return notStoppedError(name)
	}
	if err := discardVMDir(m.dir); err != nil {
		return err
	}
	label, err := rec.retention.labelRestored(d, diskOwner{name, id, to.Identity}, to.Serial, false)
	if err != nil {
		return err
	}
	return m.takeDisk(d, name, label)
}
