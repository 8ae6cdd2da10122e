package vmd

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"rollcall/view/publish"
)

// pass holds the state of one call to reconcile.
//
// If desired.Valid is false, the host has no lease and its assignments may be out of date. The pass then starts no VM
// and opens no fence, and stops only those VMs whose shared disks another host has claimed.
type pass struct {
	desired *publish.HostedDocument
	// token is the host's current fencing token.
	token *publish.Right
	// reconnected is set if rollcalld may have been restarted since the previous pass.
	reconnected bool
	// assigned contains the IDs of the VMs that this host should run.
	assigned map[uint64]bool
	// starts tracks the VMs that are being started. They start concurrently, so that the last VM of a failed host does
	// not wait for the others.
	starts sync.WaitGroup
	// next is the time until the next pass.
	next time.Duration
}

// repeatWithin makes the next pass happen after d at the latest.
func (p *pass) repeatWithin(d time.Duration) { p.next = min(p.next, d) }

// reconcile makes the running VMs match the desired state, and reports their status to rollcalld. It returns the time
// until it should be called again. reconnected is set for the first desired state on a new connection to rollcalld.
func (rec *reconciler) reconcile(ctx context.Context, desired *publish.HostedDocument, reconnected bool) time.Duration {
	p := &pass{
		desired: desired, token: cmp.Or(desired.Stay, desired.Right), reconnected: reconnected,
		assigned: map[uint64]bool{}, next: retryMax,
	}
	rec.desired.Store(desired)
	for _, a := range p.assignments() {
		p.assigned[a.spec.ID] = true
		rec.reconcileAssigned(ctx, p, a)
	}
	p.starts.Wait()
	if desired.Valid {
		if err := rec.discardCanceled(desired); err != nil {
			rec.log.Error().Err(err).Msg("failed to discard a canceled incoming migration")
		}
	}
	rec.reconcileSharedDisks(p)
	var reports []publish.MachineReport
	for _, id := range slices.Sorted(maps.Keys(rec.vms)) {
		m := rec.vms[id]
		if rec.retireIfUnassigned(p, m) {
			continue
		}
		rec.poll(ctx, p, m)
		reports = append(reports, p.reportOf(m))
	}
	p.repeatWithin(rec.expireDisks(desired, time.Now()))
	if err := rec.client.Report(ctx, reports); err != nil && ctx.Err() == nil {
		rec.log.Warn().Err(err).Msg("failed to report the status of the VMs to rollcalld")
		p.repeatWithin(reconnectInterval)
	}
	return p.next
}

// assignments returns the VMs that this host should run.
func (p *pass) assignments() []*assignment {
	var all []*assignment
	for i := range p.desired.Clusters {
		c := &p.desired.Clusters[i]
		for j := range c.Machines {
			if spec := &c.Machines[j]; slices.Contains(c.Here, spec.Name) {
				all = append(all, &assignment{c, spec, p.token})
			}
		}
	}
	return all
}

// reconcileAssigned handles one VM that this host should run.
func (rec *reconciler) reconcileAssigned(ctx context.Context, p *pass, a *assignment) {
	m := rec.track(a.spec.Name, a.spec.ID)
	m.setOrdered(a.spec.Ordered)
	m.checkExit(ctx)
	if p.desired.Valid && m.guest == nil {
		if err := rec.activateIncoming(ctx, m, a); err != nil {
			rec.retryAfterError(p, a.spec.Name, err, "failed to complete an incoming live migration")
			return
		}
	}
	if p.desired.Valid && m.guest != nil && m.hasStaleToken(p.token) {
		if err := rec.renewToken(m, a); err != nil {
			rec.retryAfterError(p, a.spec.Name, err, "failed to renew the VM's fencing token; the VM may still be fenced off")
		}
	}
	if m.guest != nil {
		rec.reconcileRunning(ctx, p, m, a)
	} else if rec.mayStart(p, m) {
		p.starts.Go(func() { rec.start(ctx, m, a) })
	}
}

// track returns the state of a VM, which it creates if the VM is new to this host.
func (rec *reconciler) track(name string, id uint64) *vm {
	m := rec.vms[id]
	if m == nil {
		m = &vm{dir: vmDirPath(rec.dir, name, id), report: publish.MachineReport{ID: id}}
		rec.vms[id] = m
	}
	return m
}

// retryAfterError logs the failure of an operation on a VM, and schedules an early pass to repeat the operation.
func (rec *reconciler) retryAfterError(p *pass, name string, err error, message string) {
	rec.log.Error().Err(err).Str("machine", name).Msg(message)
	p.repeatWithin(retryMin)
}

// renewToken handles a VM that kept running behind its closed fence while the host was out of the view. The VM
// continues under the new fencing token. If another host has run the VM since, this copy is out of date, and is
// discarded so that the VM boots again.
func (rec *reconciler) renewToken(m *vm, a *assignment) error {
	if a.spec.Disk != "" {
		return m.discard()
	}
	if err := rec.driver.Fence(a); err != nil {
		return err
	}
	rec.log.Info().Str("machine", a.spec.Name).Msg("VM continues under a new fencing token")
	return errors.Join(m.useToken(a), rec.disks.clearClaim(m.dir))
}

// reconcileRunning handles an assigned VM that is running.
func (rec *reconciler) reconcileRunning(ctx context.Context, p *pass, m *vm, a *assignment) {
	if p.reconnected {
		// An upgraded rollcalld may keep its leases in a different BPF map, so the fence is attached again. It keeps
		// the VM's own token, because a closed fence must stay closed.
		if err := rec.driver.Fence(&assignment{a.cluster, a.spec, m.token}); err != nil {
			rec.log.Error().Err(err).Str("machine", a.spec.Name).Msg("failed to update the VM's fence; keeping the previous one")
		}
	}
	if p.desired.Valid {
		if err := rec.reconcileMigration(ctx, m, a, p.desired.Ways); err != nil {
			rec.retryAfterError(p, a.spec.Name, err, "failed to cancel a live migration")
		}
	}
}

// mayStart reports whether an assigned VM that is not running should be started in this pass.
func (rec *reconciler) mayStart(p *pass, m *vm) bool {
	if rec.daemonLost.Load() && rec.disks.isClaimed(m.dir) {
		return false // The assignment may be out of date, and another host is waiting for the disk.
	}
	return p.desired.Valid && !m.report.GivenUp && time.Until(m.retryAt) <= 0
}

// start starts a VM and logs the outcome. If another host still has the lock on the VM's shared disk, start claims it.
func (rec *reconciler) start(ctx context.Context, m *vm, a *assignment) {
	m.start(ctx, rec.driver, a)
	var err error
	if m.guest != nil {
		err = rec.disks.clearClaim(m.dir)
	} else if m.report.State == publish.MachineWaits && rec.disks != "" {
		err = rec.disks.claim(m.dir)
	}
	if err != nil {
		rec.log.Warn().Err(err).Str("machine", a.spec.Name).Msg("failed to update the claim on the VM's shared disk")
	}
	if m.guest == nil {
		rec.log.Warn().Str("machine", a.spec.Name).Int("starts", m.report.Starts).Str("why", m.report.Why).Msg("failed to start the VM")
		return
	}
	rec.log.Info().Str("machine", a.spec.Name).Msg("started the VM")
	rec.watch(ctx, m)
}

// reconcileSharedDisks deletes the shared disks of deleted VMs if the host is sure of its lease. Otherwise it releases
// the disks that other hosts have claimed.
func (rec *reconciler) reconcileSharedDisks(p *pass) {
	if rec.disks == "" {
		return
	}
	if !p.desired.Valid || rec.daemonLost.Load() {
		rec.stopClaimedVMs(p)
	} else if err := rec.disks.removeDeleted(p.desired.All); err != nil {
		rec.log.Warn().Err(err).Msg("failed to clean up the shared storage")
	}
}

// stopClaimedVMs stops the running VMs whose shared disks are claimed. It polls for claims as long as any VM runs.
func (rec *reconciler) stopClaimedVMs(p *pass) {
	for _, m := range rec.vms {
		if m.guest == nil {
			continue
		}
		p.repeatWithin(retryMin)
		if !rec.disks.isClaimed(m.dir) {
			continue
		}
		name := filepath.Base(m.dir)
		if err := m.stop(); err != nil {
			rec.retryAfterError(p, name, err, "failed to stop a VM whose disk another host has claimed")
			continue
		}
		rec.log.Info().Str("machine", name).Msg("stopped the VM because another host has claimed its disk and this host has no lease")
	}
}

// retireIfUnassigned retires a VM that this host should no longer run, and reports whether it did.
func (rec *reconciler) retireIfUnassigned(p *pass, m *vm) bool {
	id := m.report.ID
	if p.assigned[id] || !p.desired.Valid {
		return false
	}
	if m.guest != nil && m.hasStaleToken(p.token) && slices.Contains(p.desired.Wait, id) {
		return false // The VM is fenced off and has no other host, so it may yet continue here.
	}
	if err := rec.retire(m, p.desired); err != nil {
		rec.retryAfterError(p, filepath.Base(m.dir), err, "failed to remove a VM that is no longer assigned to this host")
		return false
	}
	return true
}

// retire stops a VM that this host should not run. The disk stays in place if the VM may use it again, is deleted if
// the VM is known to have been deleted, and is retained in every other case.
func (rec *reconciler) retire(m *vm, desired *publish.HostedDocument) error {
	name, wasRunning := filepath.Base(m.dir), m.guest != nil
	if slices.Contains(desired.Keep, m.report.ID) {
		if err := m.stop(); err != nil {
			return err
		}
		if wasRunning {
			rec.log.Info().Str("machine", name).Msg("stopped the VM and kept its disk")
		}
		return nil
	}
	remove := m.discard
	if desired.All != nil && desired.All.Deleted(m.report.ID) {
		remove = m.remove
	}
	if err := remove(); err != nil {
		return err
	}
	rec.log.Info().Str("machine", name).Msg("removed the VM from this host")
	delete(rec.vms, m.report.ID)
	return nil
}

// poll refreshes the counters, the console output and the disk-full state of a running VM. For a VM that waits for a
// restart, it schedules the pass that will start it.
func (rec *reconciler) poll(ctx context.Context, p *pass, m *vm) {
	if m.guest != nil {
		m.report.Frames = rec.driver.Frames(m.report.ID)
		p.repeatWithin(m.pollConsole(ctx))
		p.repeatWithin(rec.resumeIfSpace(ctx, m))
	} else if p.assigned[m.report.ID] && p.desired.Valid && !m.report.GivenUp {
		p.repeatWithin(max(0, time.Until(m.retryAt))) // The restart may have become due while other VMs were starting.
	}
}

// reportOf returns the report on a VM. It includes the optional fields only if rollcalld has shown that it knows them.
func (p *pass) reportOf(m *vm) publish.MachineReport {
	r := m.currentReport()
	if p.desired.Stay != nil {
		r.Right = m.token
	}
	if !p.desired.Moves {
		r.Move = nil
	}
	return r
}
