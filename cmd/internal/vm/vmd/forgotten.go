package vmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"rollcall/cmd/internal/host/disk"
	"rollcall/view/hostlist"
	"rollcall/view/publish"
)

// The lack of a record is no order to stop, because the cluster may have lost its table. Each VM's directory therefore
// holds a description, from which an operator can recover the VM. Until then the host leaves such a forgotten VM alone.
// Its guest is disconnected, because the cluster may give its address to another VM.
//
// If the cluster returns to an earlier table, a guest that has started or arrived here since is ahead of its record. It
// is left alone in the same way, unless that table expects it here too.

// descriptionFile, in a VM's directory, holds a publish.VirtualDescription.
const descriptionFile = "description"

// descriptionMax limits the size of that file, in bytes.
const descriptionMax = 64 << 10

// readDescription returns the description in a VM's directory, or nil if there is none or it is damaged.
func readDescription(vmDir string) *publish.VirtualDescription {
	text, _ := disk.ReadAtMost(filepath.Join(vmDir, descriptionFile), descriptionMax)
	d := new(publish.VirtualDescription)
	if json.Unmarshal(text, d) != nil || d.ID != idOfDir(vmDir) {
		return nil
	}
	return d
}

// updateDescription stores the VM's present description, if there is one for this host. It returns the report on the
// stored description, or nil.
func (rec *reconciler) updateDescription(p *pass, m *vm) *publish.VirtualDescription {
	stored := readDescription(m.dir)
	i := slices.IndexFunc(p.desired.Descriptions, func(d publish.VirtualDescription) bool { return d.ID == m.report.ID })
	if i < 0 || !p.desired.Valid || !isVMDir(m.dir) {
		return m.reportDescription(stored)
	}
	if d := p.desired.Descriptions[i]; stored == nil || !bytes.Equal(stored.Table, d.Table) {
		text, _ := json.Marshal(d) // Its fields can always be encoded.
		if err := disk.ReplaceDurably(filepath.Join(m.dir, descriptionFile), text, 0o600); err != nil {
			rec.log.Warn().Err(err).Str("folder", m.dir).Msg("failed to store the VM's description, which the cluster needs if it loses its table")
		} else {
			stored = &d
		}
	}
	return m.reportDescription(stored)
}

// reportDescription completes a stored description, which may be nil. The source of a live migration does not count as
// running, because the destination may have the newer guest.
func (m *vm) reportDescription(d *publish.VirtualDescription) *publish.VirtualDescription {
	if d != nil {
		d.Runs = m.guest != nil && m.outgoing == nil
	}
	return d
}

// isForgotten reports whether the cluster does not know the described VM, and could get it back. d may be nil.
func (p *pass) isForgotten(d *publish.VirtualDescription) bool {
	canRecover := d != nil && p.desired.Descriptions != nil && p.desired.Records != nil
	return canRecover && !p.desired.Records.Knows(d)
}

// isAhead reports whether the VM has a guest from an earlier membership, with a newer disk than the cluster records. d is the VM's
// description, and may be nil.
func (p *pass) isAhead(m *vm, d *publish.VirtualDescription) bool {
	isFenced := m.guest != nil && m.hasStaleToken(p.token)
	return isFenced && d != nil && p.desired.Descriptions != nil && p.desired.Records.Predates(d)
}

// aheadFile, in a VM's directory, exists while vm.awaitsRecovery is set, because the next rollcall-vmd may have no lease.
const aheadFile = "ahead"

// setAwaitsRecovery sets m.awaitsRecovery. If the file cannot be changed, the next process corrects it in a valid view.
func (m *vm) setAwaitsRecovery(awaits bool) {
	if m.awaitsRecovery == awaits {
		return
	}
	m.awaitsRecovery = awaits
	if path := filepath.Join(m.dir, aheadFile); awaits {
		_ = os.WriteFile(path, nil, 0o600)
	} else {
		_ = os.Remove(path)
	}
}

// expects reports whether the VM is assigned to this host, or waits for it.
func (p *pass) expects(id uint64) bool {
	return p.assigned[id] != nil || slices.Contains(p.desired.Wait, id)
}

// withoutPreviousHost returns a copy of the assignment in which no other host has run the VM since this one did.
func (a *assignment) withoutPreviousHost() *assignment {
	spec := *a.spec
	spec.Disk = ""
	return &assignment{cluster: a.cluster, spec: &spec, token: a.token}
}

// needsID reports whether a forgotten VM must make way for the VM that has its ID now. A VM that has never run waits
// instead, unless an operator has abandoned its disk.
func (rec *reconciler) needsID(p *pass, id uint64) bool {
	a := p.assigned[id]
	if a == nil {
		return findVM(p.desired, p.desired.Coming, id) != nil
	}
	hasRun := a.spec.NewestDisk != nil || a.spec.Disk != "" || rec.findIncoming(id) != nil
	return hasRun || a.spec.ReplaceDisk
}

// keepForgotten is the step of a forgotten VM.
func (rec *reconciler) keepForgotten(ctx context.Context, p *pass, m *vm, d *publish.VirtualDescription) stepResult {
	rec.checkExit(ctx, m)
	if !p.desired.Valid || rec.daemonLost.Load() {
		rec.stopIfClaimed(ctx, p, m)
	}
	if p.desired.Valid {
		rec.disconnect(m)
	}
	result := stepResult{description: m.reportDescription(d), next: time.Now().Add(p.next)}
	if a := p.assigned[d.ID]; a != nil {
		why := fmt.Sprintf("its ID belongs to %s, which the cluster has forgotten: delete %s and run rollcall vc recover, "+
			"or run rollcall vc disks abandon to end the forgotten VM and retain its disk", m.dir, a.spec.Name)
		result.report = &publish.MachineReport{ID: d.ID, State: publish.MachineWaits, Ordered: a.spec.Ordered, Why: why}
		result.disk = &publish.MachineDisk{Identity: a.spec.Identity, Unusable: true}
	}
	return result
}

// checkNamesakes returns an error if a VM would get its first disk although a host has an unknown disk with the
// VM's name. The operator has then probably recreated a VM that the cluster has forgotten.
func (rec *reconciler) checkNamesakes(ctx context.Context, records publish.VirtualRecords, m *vm, a *assignment) error {
	isFirst := a.cluster.Image != "" && a.spec.NewestDisk == nil && !hadDisk(m.dir) && !hasLocalDisk(m.dir)
	if !isFirst || a.spec.ReplaceDisk || records == nil {
		return nil
	}
	disks, err := rec.retention.list(records)
	if d, vmDir := rec.disks, m.dir; d != nil && err == nil {
		local := disks
		disks, err = callStorage(ctx, vmDir, func() ([]retainedDisk, error) { return d.appendNamesakes(local, vmDir, a, records) })
	}
	for _, d := range disks {
		if d.Machine == a.spec.Name && d.Reason == publish.RetainedUnknown {
			return namesakeError(d.Name)
		}
	}
	// The command that created the VM has asked all hosts, and has marked the VM if one of them had such a disk.
	if r := records.Find(a.spec.ID); err == nil && r != nil && r.Unusable {
		return rec.checkNamesakesElsewhere(ctx, a.spec.Name)
	}
	return err
}

func namesakeError(disk string) error {
	return &unusableDiskError{
		problem: "the unknown disk " + disk + " has its name",
		remedy:  "restore that disk with --to, delete it, or run rollcall vc disks abandon to start from the image",
	}
}

// checkNamesakesElsewhere returns an error unless all hosts report that they have no unknown disk with a VM's name.
func (rec *reconciler) checkNamesakesElsewhere(ctx context.Context, name string) error {
	const remedy = "see rollcall vc disks, or run rollcall vc disks abandon to start from the image"
	all, err := rec.clusterDisks.get(ctx, rec.client)
	if err != nil {
		return &unusableDiskError{problem: "failed to ask the other hosts for an unknown disk with its name: " + oneLine(err), remedy: remedy}
	}
	for _, d := range all.Disks {
		if d.Machine == name && d.Reason == publish.RetainedUnknown {
			return namesakeError(d.Name + " on " + d.Host)
		}
	}
	if len(all.Silent) > 0 {
		return &unusableDiskError{problem: fmt.Sprintf("%.200s may have an unknown disk with its name", hostlist.Fold(all.Silent)), remedy: remedy}
	}
	return nil
}

// clusterDisksPeriod limits both how often and for how long a host asks all hosts for their retained disks.
const clusterDisksPeriod = 10 * time.Second

// clusterDisks caches the retained disks of all hosts for the steps of all VMs.
type clusterDisks struct {
	mu       sync.Mutex
	at       time.Time
	document *publish.DisksDocument
	err      error
}

func (c *clusterDisks) get(ctx context.Context, daemon *publish.Client) (*publish.DisksDocument, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) >= clusterDisksPeriod {
		ctx, cancel := context.WithTimeout(ctx, clusterDisksPeriod)
		defer cancel()
		c.document, c.err = daemon.RetainedDisks(ctx)
		c.at = time.Now()
	}
	return c.document, c.err
}

// appendNamesakes appends the unused shared disks that may have a VM's name. It returns nothing if the VM has a disk.
func (d *sharedDisks) appendNamesakes(disks []retainedDisk, vmDir string, a *assignment, records publish.VirtualRecords) ([]retainedDisk, error) {
	retained, retainedErr := d.retained().list(records)
	names, err := listCurrent(d.dir)
	if err := errors.Join(retainedErr, err); err != nil {
		return nil, &storageError{err}
	}
	if l, _ := readLabel(d.path(vmDir)); l.belongsTo(records.Find(a.spec.ID)) {
		return nil, nil
	}
	for _, name := range names {
		if strings.HasPrefix(name, a.spec.Name+".") && strings.HasSuffix(name, diskSuffix) {
			disks = d.appendIfUnused(disks, name, records)
		}
	}
	return append(disks, retained...), nil
}
