package vmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"rollcall/view/publish"
)

// This file has the parts of a pass that compare this host's VMs and disks with the cluster's records.

// identityFile, in a VM's directory, holds the VM's identity.
const identityFile = "identity"

// isForeign reports whether a VM's directory belongs to another VM than the one that has its ID now. That happens if
// the cluster has lost its VM table.
func (p *pass) isForeign(m *vm) bool {
	id, name := m.report.ID, filepath.Base(m.dir)
	if r := p.desired.Records.Find(id); r == nil || r.Cluster == "" {
		return false
	}
	r := recordNamed(p.desired.Records, name, id)
	stored, _ := os.ReadFile(filepath.Join(m.dir, identityFile))
	return r == nil || len(stored) > 0 && !r.Identity.Matches(publish.VirtualIdentity(stored))
}

// evictForeign stops a VM that the cluster has forgotten and retains its disk, to make way for the VM that has its ID.
func (rec *reconciler) evictForeign(p *pass, m *vm) error {
	if !p.desired.Valid || !p.isForeign(m) {
		return nil
	}
	if err := m.discard(); err != nil {
		return err
	}
	if a := p.assigned[m.report.ID]; a != nil {
		m.dir = vmDirPath(rec.dir, a.spec.Name, a.spec.ID)
	}
	return nil
}

// isDeleted reports whether an operator has deleted the VM to which the local disk in m's directory belongs.
func isDeleted(records publish.VirtualRecords, m *vm) bool {
	r := records.Find(m.report.ID)
	l, _ := readLabel(filepath.Join(m.dir, diskFile))
	return l.belongsTo(r) && r.Deleted
}

// reportDisk returns the report on the disk of a VM that runs here, waits here, or whose disk this host keeps. It
// returns nil if there is nothing to report.
func (rec *reconciler) reportDisk(ctx context.Context, p *pass, m *vm) *publish.MachineDisk {
	id := m.report.ID
	r, a := recordNamed(p.desired.Records, filepath.Base(m.dir), id), p.assigned[id]
	runs := a != nil && m.guest != nil && !m.hasStaleToken(p.token)
	switch {
	case r == nil || !p.desired.Valid:
		return nil
	case a != nil && m.diskIsUnusable:
		return &publish.MachineDisk{Identity: r.Identity, Unusable: true}
	case !runs && !slices.Contains(p.desired.Keep, id):
		return nil
	}
	path := filepath.Join(m.dir, identityFile)
	if stored, _ := os.ReadFile(path); len(stored) == 0 && isVMDir(m.dir) {
		_ = os.WriteFile(path, []byte(r.Identity), 0o600) // The next pass tries again.
	}
	if m.label == nil || m.label.Checksum == "" {
		rec.loadLabel(ctx, p, m, r, a == nil || a.spec.Disk == "")
	}
	if !m.label.belongsTo(r) {
		return nil
	}
	return m.label.report(r)
}

// labelWait is how long a step waits for the checksum for a disk that an older release has created.
const labelWait = 50 * time.Millisecond

// loadLabel sets m.label to the label of the VM's disk, and completes that label. isHere is set if the table names this
// host as the location of the VM's newest disk.
func (rec *reconciler) loadLabel(ctx context.Context, p *pass, m *vm, r *publish.VirtualRecord, isHere bool) {
	path, shared, node := filepath.Join(m.dir, diskFile), rec.usesSharedDisk(m), rec.node
	if shared {
		path = rec.disks.path(m.dir)
	} else if !hasLocalDisk(m.dir) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	l, err := callStorage(ctx, m.dir, func() (*diskLabel, error) {
		revalidate(filepath.Dir(path))
		l, err := readLabel(path)
		if err != nil || !isHere || l != nil && !l.belongsTo(r) || !diskExists(path) {
			return l, err
		}
		var before diskLabel
		if l != nil {
			before = *l
		} else if l, err = describeUnlabeled(path, r.Identity, max(r.Serial, 1), shared); err != nil {
			return nil, err
		}
		if !shared {
			l.Host = node
		}
		var pending error
		if l.Checksum == "" {
			pending = l.checkImage(ctx, labelWait)
		}
		if *l != before {
			if err := l.save(path); err != nil {
				return nil, err
			}
		}
		return l, pending
	})
	switch m.label = l; {
	case err == nil, errors.As(err, new(*unusableDiskError)):
	case l == nil:
		rec.log.Warn().Err(err).Str("folder", m.dir).Msg("failed to label the VM's disk; the cluster does not know it yet")
		fallthrough
	default:
		p.repeatWithin(storageProbeInterval)
	}
}

// reclaimDisks handles the retained disks that are the newest of their VMs, for example because this host was renamed.
// If the table expects such a disk on this host, the VM gets it back. For the others, reclaimDisks returns the reports
// that let the table follow them.
func (rec *reconciler) reclaimDisks(p *pass) (reports []publish.MachineReport) {
	disks, _ := rec.retention.list(p.desired.Records) // expireDisks logs any error.
	for i := range disks {
		d := &disks[i]
		r, a := p.desired.Records.Find(d.MachineID), p.assigned[d.MachineID]
		wasInUse := d.Reason == publish.RetainedUnused && d.label != nil && d.label.Host != ""
		if !p.desired.Valid || !wasInUse || r.Shared || d.Serial != r.Serial {
			continue
		}
		if isExpected := a != nil && a.spec.Disk == "" || slices.Contains(p.desired.Keep, d.MachineID); !isExpected {
			report := d.label.report(r)
			report.UsedOn = d.label.Host
			reports = append(reports, publish.MachineReport{ID: d.MachineID, Disk: report})
		} else if m := rec.track(d.Machine, d.MachineID); !m.steps.isBusy() && m.guest == nil && !hasLocalDisk(m.dir) {
			rec.reclaim(p, m, d)
		}
	}
	return reports
}

// reclaim gives a VM its newest disk back, unless its start would set that disk aside again.
func (rec *reconciler) reclaim(p *pass, m *vm, d *retainedDisk) {
	if a := p.assigned[d.MachineID]; a != nil && (a.spec.ReplaceDisk || a.cluster.Image == "") {
		return
	}
	label := *d.label
	label.Host = rec.node
	if err := m.takeDisk(d, d.Machine, &label); err != nil {
		rec.retryAfterError(p, d.Machine, err, "failed to give the VM its retained disk")
		return
	}
	m.steps.due, rec.retention.reclaimed[d.MachineID] = true, d.Name
	p.repeatWithin(retryMin)
	rec.log.Info().Str("machine", d.Machine).Str("disk", d.Name).Msg("gave the VM its newest disk, which was retained")
}
