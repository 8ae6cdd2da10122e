package vmd

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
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
	if r == nil {
		return true // A VM with another name has the ID.
	}
	stored, _ := os.ReadFile(filepath.Join(m.dir, identityFile))
	if len(stored) == 0 {
		return false // Without a stored identity, nothing shows that the directory is another VM's.
	}
	return !r.Identity.Matches(publish.VirtualIdentity(stored))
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

// reportDisk returns the report on the disk of a VM that runs here, waits here, or whose disk this host keeps. It
// returns nil if there is nothing to report.
func (rec *reconciler) reportDisk(ctx context.Context, p *pass, m *vm) *publish.MachineDisk {
	id := m.report.ID
	r, a := recordNamed(p.desired.Records, filepath.Base(m.dir), id), p.assigned[id]
	runs := a != nil && m.guest != nil && !m.hasStaleToken(p.token)
	switch {
	case r == nil || !p.desired.Valid:
		return nil
	case a != nil && m.unusable != nil:
		return &publish.MachineDisk{Identity: r.Identity, Unusable: true, Missing: m.unusable.missing}
	case !runs && !slices.Contains(p.desired.Keep, id):
		return nil
	}
	path := filepath.Join(m.dir, identityFile)
	if stored, _ := os.ReadFile(path); len(stored) == 0 && isVMDir(m.dir) {
		_ = os.WriteFile(path, []byte(r.Identity), 0o600) // The next pass tries again.
	}
	isHere := a == nil || a.spec.Disk == ""
	if l := m.label; l == nil || l.Checksum == "" || isHere && (l.isOlderThan(r.Serial, r.Revision) || l.confirmed(r) != *l) {
		rec.loadLabel(ctx, p, m, r, isHere, runs)
	}
	if !m.label.belongsTo(r) {
		return nil
	}
	report := m.label.report(r)
	report.Ran = runs
	return report
}

// confirmed returns the label as the host that the table names must store it, given the VM's record.
func (l diskLabel) confirmed(r *publish.VirtualRecord) diskLabel {
	if !l.Shared && l.Serial == r.Serial && l.Revision >= r.Revision {
		if l.Recorded = true; r.Copied {
			l.Revision = max(l.Revision, r.Revision+1)
		}
	}
	return l
}

// labelWait is how long a step waits for the checksum for a disk that an older release has created.
const labelWait = 50 * time.Millisecond

// loadLabel sets m.label to the label of the VM's disk, and completes that label. isHere is set if the table names this
// host as the location of the VM's newest disk, and runs if the guest runs.
func (rec *reconciler) loadLabel(ctx context.Context, p *pass, m *vm, r *publish.VirtualRecord, isHere, runs bool) {
	path, shared, retained := filepath.Join(m.dir, diskFile), rec.usesSharedDisk(m), rec.retention.retainedDisks
	if shared {
		path, retained = rec.disks.path(m.dir), rec.disks.retained()
	} else if !hasLocalDisk(m.dir) {
		m.label = nil
		return
	}
	owner := diskOwner{r.NameOf(m.report.ID), m.report.ID, r.Identity}
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	l, err := callStorage(ctx, m.dir, func() (*diskLabel, error) {
		if shared && !runs && rec.disks.isOwnedElsewhere(m.dir) {
			return nil, nil // The report would make the record as new as the owner's guest, whose host would then stop it.
		}
		revalidate(filepath.Dir(path))
		l, err := readLabel(path)
		if err != nil || !isHere || l != nil && !l.belongsTo(r) || !diskExists(path) {
			return l, err
		}
		before := *cmp.Or(l, &diskLabel{})
		switch isUnproven := l == nil || l.isOlderThan(r.Serial, r.Revision); {
		case l == nil && r.Serial == 0:
			l, err = relabel(path, nil, owner, 1, shared)
		case isUnproven && runs: // A release that keeps no labels has started the guest.
			l, err = retained.labelAsNewest(path, l, owner, r.Serial, shared)
			l.Blank = true
		case isUnproven:
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		var pending error
		if *l = l.confirmed(r); l.Checksum == "" && (runs || l.Serial == max(r.Serial, 1)) {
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
// that let the table follow them, together with the reports on the disks that this host should keep and cannot use.
func (rec *reconciler) reclaimDisks(p *pass) (reports []publish.MachineReport) {
	if !p.desired.Valid {
		return nil
	}
	disks, _ := rec.retention.list(p.desired.Records) // expireDisks logs any error.
	for i := range disks {
		d := &disks[i]
		r, a := p.desired.Records.Find(d.MachineID), p.assigned[d.MachineID]
		if d.Reason != publish.RetainedUnused || !d.mayReturn(r.Serial, r.Revision) {
			continue
		}
		if isExpected := a != nil && a.spec.Disk == "" || slices.Contains(p.desired.Keep, d.MachineID); !isExpected {
			report := d.label.report(r)
			report.Retained = true
			reports = append(reports, publish.MachineReport{ID: d.MachineID, Disk: report})
		} else if m := rec.track(d.Machine, d.MachineID); !r.Shared && !m.steps.isBusy() && m.guest == nil && !hasLocalDisk(m.dir) {
			rec.reclaim(p, m, d)
		}
	}
	for _, id := range p.desired.Keep {
		if r := p.desired.Records.Find(id); r != nil && r.Serial > 0 && !r.Shared {
			if fault := rec.checkKeptDisk(id, r); fault != nil {
				reports = append(reports, publish.MachineReport{ID: id, Disk: fault})
			}
		}
	}
	return reports
}

// checkKeptDisk returns the report that the disk of a VM that does not run here is missing or unusable, or nil if
// neither is known.
//
// Only an absent disk is missing, because the table then follows a retained disk to another host. A label that is older
// than the record does not prove that its disk is: release 0.6 restores and runs a disk without changing the label.
func (rec *reconciler) checkKeptDisk(id uint64, r *publish.VirtualRecord) *publish.MachineDisk {
	fault, m := &publish.MachineDisk{Identity: r.Identity}, rec.vms[id]
	if m == nil {
		fault.Missing = true
		return fault
	}
	if m.steps.isBusy() || m.guest != nil {
		return nil
	}
	path := filepath.Join(m.dir, diskFile)
	_, err := os.Stat(path)
	switch l, _ := readLabel(path); {
	case errors.Is(err, fs.ErrNotExist):
		fault.Missing = true
	case l != nil && l.isOlderThan(r.Serial, r.Revision):
		fault.Unusable = true
	default:
		return nil
	}
	m.label, m.steps.result.disk = nil, nil // An earlier report on the disk would contradict this one.
	return fault
}

// reclaim gives a VM its newest disk back, unless its start would set that disk aside again.
func (rec *reconciler) reclaim(p *pass, m *vm, d *retainedDisk) {
	if a := p.assigned[d.MachineID]; a != nil && (a.spec.ReplaceDisk || a.cluster.Image == "") {
		return
	}
	if err := m.takeDisk(d, d.Machine, d.label); err != nil {
		rec.retryAfterError(p, d.Machine, err, "failed to give the VM its retained disk")
		return
	}
	m.steps.due, rec.retention.reclaimed[d.MachineID] = true, d.Name
	p.repeatWithin(retryMin)
	rec.log.Info().Str("machine", d.Machine).Str("disk", d.Name).Msg("gave the VM its newest disk, which was retained")
}
