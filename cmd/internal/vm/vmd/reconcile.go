package vmd

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/view/publish"
)

// pass holds the desired state that the steps work towards. Each step has its own copy.
//
// If desired.Valid is false, the host has no lease and its assignments may be out of date. The pass then starts no VM
// and opens no fence, and stops only those VMs whose shared disks another host has claimed.
type pass struct {
	desired *publish.HostedDocument
	// token is the host's current fencing token. It is nil if the host has none.
	token *publish.Right
	// reconnected is set if rollcalld may have been restarted since the VM's previous step.
	reconnected bool
	// assigned holds the VMs that this host should run, by ID.
	assigned map[uint64]*assignment
	// next is the time until the next pass.
	next time.Duration
}

// repeatWithin makes the next pass happen after d at the latest.
func (p *pass) repeatWithin(d time.Duration) { p.next = min(p.next, d) }

// reconcile begins a pass, which makes the running VMs match the desired state. It returns the time until it should be
// called again. reconnected is set for the first desired state on a new connection to rollcalld.
func (rec *reconciler) reconcile(ctx context.Context, desired *publish.HostedDocument, reconnected bool) time.Duration {
	p := &pass{desired: desired, token: desired.Stay, assigned: map[uint64]*assignment{}, next: retryMax}
	rec.desired.Store(desired)
	for _, a := range p.assignments() {
		p.assigned[a.spec.ID] = a
		rec.track(a.spec.Name, a.spec.ID)
	}
	for _, m := range rec.vms {
		m.steps.due, m.steps.reconnected = true, m.steps.reconnected || reconnected
	}
	rec.pass, rec.discardDue = p, desired.Valid
	rec.endStrays(p)
	rec.reconcileStorage(desired)
	return rec.advance(ctx)
}

// advance continues the latest pass with the VMs that are not busy, and reports the status of all VMs to rollcalld. It
// returns the time until the next pass.
func (rec *reconciler) advance(ctx context.Context) time.Duration {
	p := *rec.pass
	rec.reclaimDisks(&p)
	awaitTasks(rec.beginDueTasks(ctx, &p), cmp.Or(rec.stepWait, stepWait))
	reports := rec.reclaimDisks(&p) // The steps may have retained further disks.
	for _, id := range slices.Sorted(maps.Keys(rec.vms)) {
		s := &rec.vms[id].steps
		if !s.isBusy() && p.isGone(s) {
			s.cancel()
			delete(rec.vms, id)
		} else if r := p.latestReport(s); r != nil {
			rec.explainStorageWait(s, r)
			reports = append(reports, *r)
		} else if s.result.disk != nil && p.desired.Records != nil {
			reports = append(reports, publish.MachineReport{ID: id, Disk: s.result.disk})
		}
		if s.result.description != nil && p.desired.Descriptions != nil {
			reports = append(reports, publish.MachineReport{ID: id, Description: s.result.description})
		}
		if s.task == nil && !s.result.next.IsZero() {
			p.repeatWithin(max(0, time.Until(s.result.next)))
		}
	}
	reports = append(reports, rec.readyReports(&p)...)
	p.repeatWithin(rec.expireDisks(p.desired, time.Now()))
	reportCtx, cancel := context.WithTimeout(ctx, daemonTimeout)
	defer cancel()
	if err := rec.client.Report(reportCtx, reports); err != nil && ctx.Err() == nil {
		rec.log.Warn().Err(err).Msg("failed to report the status of the VMs to rollcalld")
		p.repeatWithin(reconnectInterval)
	}
	return p.next
}

// beginDueTasks begins the work of a pass that has not begun yet, except where earlier work is still running.
func (rec *reconciler) beginDueTasks(ctx context.Context, p *pass) (begun []*task) {
	for id, m := range rec.vms {
		switch s := &m.steps; {
		case s.isBusy():
			if p.obsoletes(s) {
				p.repeatWithin(s.interruptIfOverdue())
			}
		case s.due && !p.isGone(s):
			own := *p
			s.mayStart, s.needsStorage = p.assigned[id] != nil, rec.needsSharedStorage(m, p.assigned[id])
			own.reconnected, own.next, s.due, s.reconnected = s.reconnected, retryMax, false, false
			begun = append(begun, rec.beginStep(ctx, m, func(ctx context.Context) stepResult { return rec.step(ctx, &own, m) }))
		}
	}
	if rec.discardDue && !rec.discarding.isRunning() {
		rec.discardDue, rec.discarding = false, rec.beginTask(func() {
			if err := rec.discardCanceled(); err != nil {
				rec.log.Error().Err(err).Msg("failed to discard a canceled incoming migration")
			}
		})
		begun = append(begun, rec.discarding)
	}
	return begun
}

// obsoletes reports whether a VM's running step should end. Without a lease, that is true for a start that waits for
// the shared storage, because another host may run the VM by the time the storage answers.
func (p *pass) obsoletes(s *stepper) bool {
	if p.desired.Valid {
		return p.assigned[s.id] == nil
	}
	return s.needsStorage && (s.result.report == nil || !hasProcess(s.result.report))
}

// hasProcess reports whether a report describes a VM that is running or paused.
func hasProcess(r *publish.MachineReport) bool {
	return r.State == publish.MachineRuns || r.State == publish.MachinePaused
}

// isGone reports whether the reconciler can forget a VM that is not busy.
func (p *pass) isGone(s *stepper) bool { return s.result.removed && p.assigned[s.id] == nil }

// step does one VM's share of a pass.
func (rec *reconciler) step(ctx context.Context, p *pass, m *vm) stepResult {
	m.removed = false
	d := readDescription(m.dir)
	if p.isForgotten(d) && !rec.needsID(p, d.ID) {
		return rec.keepForgotten(ctx, p, m, d)
	}
	isAhead := p.isAhead(m, d)
	awaitsRecovery := isAhead && !p.expects(d.ID)
	if p.desired.Valid {
		m.setAwaitsRecovery(awaitsRecovery)
	}
	if awaitsRecovery {
		d.Ahead = true
		return rec.keepForgotten(ctx, p, m, d)
	}
	if err := rec.evictForeign(p, m); err != nil {
		rec.retryAfterError(p, filepath.Base(m.dir), err, "failed to remove a VM that the cluster does not know")
		m.recordWait(err.Error())
		return stepResult{report: m.fullReport(), next: time.Now().Add(p.next)}
	}
	if a := p.assigned[m.report.ID]; a != nil {
		if isAhead {
			a = a.withoutPreviousHost()
		}
		rec.reconcileAssigned(ctx, p, m, a)
	}
	if !p.desired.Valid || rec.daemonLost.Load() {
		rec.stopIfClaimed(ctx, p, m)
	}
	isRetired := rec.retireIfUnassigned(ctx, p, m)
	if !isRetired {
		rec.poll(ctx, p, m)
	}
	result := stepResult{removed: m.removed, disk: rec.reportDisk(ctx, p, m), description: rec.updateDescription(p, m)}
	if !isRetired {
		result.report = m.fullReport()
	}
	result.next = time.Now().Add(p.next)
	return result
}

// assignments returns the VMs that this host should run.
func (p *pass) assignments() []*assignment {
	var all []*assignment
	for i := range p.desired.Clusters {
		c := &p.desired.Clusters[i]
		for j := range c.Machines {
			if spec := &c.Machines[j]; slices.Contains(c.Here, spec.Name) {
				all = append(all, &assignment{cluster: c, spec: spec, token: p.token})
			}
		}
	}
	return all
}

// reconcileAssigned handles one VM that this host should run.
func (rec *reconciler) reconcileAssigned(ctx context.Context, p *pass, m *vm, a *assignment) {
	rec.finishShutdown(ctx, p, m)
	m.setOrdered(a.spec.Ordered)
	rec.checkExit(ctx, m)
	if p.desired.Valid {
		undecided, err := rec.settleMigration(ctx, p, m, a)
		if err != nil {
			rec.retryAfterError(p, a.spec.Name, err, "failed to end a live migration")
		}
		if err != nil || undecided {
			m.retryAt = time.Now().Add(reportInterval)
			return
		}
	}
	if p.desired.Valid && m.guest != nil && m.hasStaleToken(p.token) {
		if err := rec.renewToken(m, a); err != nil {
			rec.retryAfterError(p, a.spec.Name, err, "failed to renew the VM's fencing token; the VM may still be fenced off")
		}
	}
	if m.guest != nil {
		rec.reconcileRunning(p, m, a)
	} else if rec.mayStart(ctx, p, m) {
		rec.start(ctx, p, m, a)
	}
	if p.desired.Valid {
		rec.reconcileMigration(ctx, p, m, a)
	}
	if m.guest != nil && p.desired.Valid && !rec.daemonLost.Load() {
		rec.recordOwnership(ctx, p, m)
	}
}

// track returns the state of a VM, which it creates if the VM is new to this host.
func (rec *reconciler) track(name string, id uint64) *vm {
	m := rec.vms[id]
	if m == nil {
		m = newVM(vmDirPath(rec.dir, name, id), id)
		rec.vms[id] = m
	}
	m.steps.result.removed = false
	return m
}

// retryAfterError logs the failure of an operation on a VM, and schedules an early pass to repeat the operation.
func (rec *reconciler) retryAfterError(p *pass, name string, err error, message string) {
	rec.log.Error().Err(err).Str("machine", name).Msg(message)
	p.repeatWithin(retryMin)
}

// renewToken handles a VM that kept running while the host was out of the view. The VM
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
	return m.useToken(a)
}

// reconcileRunning handles an assigned VM that is running.
func (rec *reconciler) reconcileRunning(p *pass, m *vm, a *assignment) {
	if p.reconnected || m.isTied != a.spec.Tied {
		// An upgraded rollcalld may keep its leases in a different BPF map, so the fence is attached again. It keeps
		// the VM's own token, because a closed fence must stay closed.
		if err := rec.driver.Fence(&assignment{cluster: a.cluster, spec: a.spec, token: m.token}); err != nil {
			rec.log.Error().Err(err).Str("machine", a.spec.Name).Msg("failed to update the VM's fence; keeping the previous one")
			p.repeatWithin(retryMin)
		} else {
			m.isTied = a.spec.Tied
		}
	}
	rec.reconcileTap(m, a)
}

// mayStart reports whether an assigned VM that is not running should be started in this pass.
func (rec *reconciler) mayStart(ctx context.Context, p *pass, m *vm) bool {
	if !p.desired.Valid || m.report.GivenUp || time.Until(m.retryAt) > 0 {
		return false
	}
	if rec.daemonLost.Load() && rec.isClaimed(ctx, m) {
		m.retryAt = time.Now().Add(retryMin)
		return false // The assignment may be out of date, and another host is waiting for the disk.
	}
	return true
}

// start starts a VM and logs the outcome. If another host may still use the VM's shared disk, start claims it.
func (rec *reconciler) start(ctx context.Context, p *pass, m *vm, a *assignment) {
	before := m.report
	err := rec.checkExclusiveDisk(ctx, m, a)
	if err == nil {
		err = rec.checkNamesakes(ctx, p.desired.Records, m, a)
		m.unusable, _ = errors.AsType[*unusableDiskError](err)
	}
	if err == nil {
		err = m.start(ctx, rec.driver, a)
	} else {
		m.recordWait(err.Error())
	}
	if err == nil {
		rec.log.Info().Str("machine", a.spec.Name).Msg("started the VM")
		rec.watch(ctx, m)
		return
	}
	if m.report.Starts != before.Starts || m.report.Why != before.Why {
		rec.log.Warn().Str("machine", a.spec.Name).Int("starts", m.report.Starts).Str("why", m.report.Why).Msg("failed to start the VM")
	}
	// A host without a lease would stop its guest for the claim, so an unexpected owner first gets time to come back.
	isOwnerOverdue := errors.Is(err, errUnexpectedOwner) && time.Since(m.report.Since) >= p.desired.ReturnTime
	if qemu.Locked(err) || errors.Is(err, errMayStillRun) || isOwnerOverdue {
		if err := rec.claim(ctx, m, a.spec.Identity); err != nil {
			rec.log.Warn().Err(err).Str("machine", a.spec.Name).Msg("failed to claim the VM's shared disk")
		}
	}
}

// stopIfClaimed stops a running VM whose shared disk another host has claimed. It polls for a claim as long as the VM
// runs.
func (rec *reconciler) stopIfClaimed(ctx context.Context, p *pass, m *vm) {
	if m.guest == nil || m.awaitsRecovery || !rec.usesSharedDisk(m) {
		return
	}
	p.repeatWithin(retryMin)
	if !rec.isClaimed(ctx, m) {
		return
	}
	name := filepath.Base(m.dir)
	if err := m.stop(); err != nil {
		rec.retryAfterError(p, name, err, "failed to stop a VM whose disk another host has claimed")
		return
	}
	rec.log.Info().Str("machine", name).Msg("stopped the VM because another host has claimed its disk and this host has no lease")
}

// retireIfUnassigned retires a VM that this host should no longer run, and reports whether it did.
func (rec *reconciler) retireIfUnassigned(ctx context.Context, p *pass, m *vm) bool {
	id := m.report.ID
	if p.assigned[id] != nil || !p.desired.Valid {
		return false
	}
	if m.guest != nil && m.hasStaleToken(p.token) && slices.Contains(p.desired.Wait, id) {
		return false // The VM has no other host, so it may yet continue here.
	}
	if rec.awaitsShutdown(ctx, p, m, rec.shutdownLimit(p, m)) {
		return false
	}
	if rec.keepsHandedOver(p, m) {
		return true // The destination reports on the VM.
	}
	if err := rec.retire(m, p.desired); err != nil {
		rec.retryAfterError(p, filepath.Base(m.dir), err, "failed to remove a VM that is no longer assigned to this host")
		return false
	}
	return true
}

// retire stops a VM that this host should not run. The disk stays in place if the VM may use it again, and is
// retained otherwise.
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
	if err := m.discard(); err != nil {
		return err
	}
	rec.log.Info().Str("machine", name).Msg("removed the VM from this host")
	m.removed = true
	return nil
}

// poll refreshes the counters and the disk-full state of a running VM. For a VM that waits for a
// restart, it schedules the pass that will start it.
func (rec *reconciler) poll(ctx context.Context, p *pass, m *vm) {
	if m.guest != nil {
		m.report.Frames = rec.driver.Frames(m.report.ID)
		p.repeatWithin(rec.resumeIfSpace(ctx, m))
	} else if p.assigned[m.report.ID] != nil && p.desired.Valid && !m.report.GivenUp {
		p.repeatWithin(max(0, time.Until(m.retryAt)))
	}
}

// latestReport returns the report on a VM as of its latest finished step, or nil if the host has retired the VM. A VM
// that may be starting always has a report, because rollcalld would otherwise assume that it does not run.
func (p *pass) latestReport(s *stepper) *publish.MachineReport {
	r := publish.MachineReport{ID: s.id, State: publish.MachineWaits}
	if s.result.report != nil {
		r = *s.result.report
	} else if !s.mayStart || s.task == nil {
		return nil
	}
	// Without a view, rollcalld has neither a token nor records with which to compare these fields.
	if p.desired.Stay == nil {
		r.Right = nil
	}
	if r.Disk = s.result.disk; p.desired.Records == nil {
		r.Disk, r.HostFault, r.Offline = nil, false, ""
	}
	return &r
}

// fullReport returns the VM's report with all optional fields. The result shares nothing that later steps modify.
func (m *vm) fullReport() *publish.MachineReport {
	r := m.currentReport()
	r.Right = m.token
	if r.Move != nil {
		move := *r.Move
		r.Move = &move
	}
	return &r
}
