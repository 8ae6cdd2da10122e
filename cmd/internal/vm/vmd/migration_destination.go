package vmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// incomingMigration is a live migration on the destination host, until the guest continues there or is discarded.
type incomingMigration struct {
	migrationOffer
	vmDir  string
	stream *os.File                // stream is the socket from which QEMU reads the VM's state.
	cancel context.CancelCauseFunc // cancel ends the connection. The source is sent the cause.
	// ready is set while this host asks the cluster for the VM. It holds the guest's Ended channel.
	ready atomic.Pointer[<-chan struct{}]

	// mu guards the fields below. It is held during the whole transfer, so call cancel before waiting for it.
	mu      sync.Mutex
	guest   migratable // guest is nil if there is no QEMU process.
	record  migrationRecord
	ownsDir bool // ownsDir is set while vmDir belongs to this migration.
}

// These errors end a migration on the destination.
var (
	errArrived    = errors.New("the guest has arrived") // This one is not a failure.
	errDiscarded  = errors.New("the cluster did not assign the VM to the destination")
	errCopyExited = &migrationError{errors.New("QEMU on the destination exited"), publish.MigrationDestinationFailed}
	errTakenOver  = errors.New("the source failed or gave the VM up before the handover")
)

// markReady makes this host ask the cluster for the VM, if the guest is complete.
func (in *incomingMigration) markReady() {
	if in.record.Committed && in.guest != nil {
		ended := in.guest.Ended()
		in.ready.Store(&ended)
	}
}

// isClosed reports whether a channel that carries no values is closed.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// listIncoming returns the incoming migrations.
func (rec *reconciler) listIncoming() []*incomingMigration {
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	return slices.Collect(maps.Values(rec.incoming))
}

// findIncoming returns the incoming migration of a VM, or nil.
func (rec *reconciler) findIncoming(id uint64) *incomingMigration {
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	return rec.incoming[id]
}

// registerIncoming records an incoming migration, after it has discarded the VM's previous one. If it succeeds, the
// caller holds in.mu.
func (rec *reconciler) registerIncoming(in *incomingMigration) error {
	if before := rec.findIncoming(in.ID); before != nil && before.Ordered != in.Ordered {
		if err := rec.discardIncoming(before); err != nil {
			return err
		}
	}
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	if rec.incoming[in.ID] != nil {
		return errors.New("the destination is already receiving this VM")
	}
	in.mu.Lock()
	rec.incoming[in.ID] = in
	return nil
}

// discardIncoming interrupts an incoming migration and removes it.
func (rec *reconciler) discardIncoming(in *incomingMigration) error {
	in.cancel(errDiscarded)
	in.mu.Lock()
	defer in.mu.Unlock()
	return rec.removeIncoming(in)
}

// removeIncoming forgets an incoming migration, together with any process and directory that it still owns. The caller
// must hold in.mu.
func (rec *reconciler) removeIncoming(in *incomingMigration) error {
	if err := in.killGuest(); err != nil {
		return err
	}
	if in.ownsDir {
		if err := discardVMDir(in.vmDir); err != nil {
			return err
		}
		in.ownsDir = false
	}
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	if rec.incoming[in.ID] == in {
		delete(rec.incoming, in.ID)
	}
	return nil
}

// killGuest ends the QEMU process, if there is one. The caller must hold in.mu.
func (in *incomingMigration) killGuest() error {
	in.ready.Store(nil)
	if in.guest != nil {
		if err := in.guest.Kill(); err != nil && !errors.Is(err, qemu.ErrExiting) {
			return err
		}
		in.guest = nil
	}
	return nil
}

// discardCanceled discards the incoming migrations that the daemon no longer announces. It leaves those of assigned VMs
// to followIncoming.
func (rec *reconciler) discardCanceled() (err error) {
	for _, in := range rec.listIncoming() {
		d := rec.desired.Load() // This is at least as new as the state that announced the migration.
		if !d.Valid || findVM(d, d.Clusters, in.ID) != nil {
			continue
		}
		if a := findVM(d, d.Coming, in.ID); a == nil || a.spec.Ordered != in.Ordered {
			err = errors.Join(err, rec.discardIncoming(in))
		}
	}
	return err
}

// readyReports returns the reports with which this host asks for the VMs whose guests it has received.
func (rec *reconciler) readyReports(p *pass) (reports []publish.MachineReport) {
	for _, in := range rec.listIncoming() {
		if ended := in.ready.Load(); ended != nil && !isClosed(*ended) && p.assigned[in.ID] == nil {
			handover := &publish.Handover{Ordered: in.Ordered, Step: publish.HandoverReady}
			reports = append(reports, publish.MachineReport{ID: in.ID, State: publish.MachineWaits, Handover: handover})
			p.repeatWithin(reportInterval)
		}
	}
	return reports
}

// followIncoming handles the incoming migration, if there is one, of a VM that is now assigned to this host. It either
// continues the guest, gives the VM back to the source, or discards the guest so that the VM boots. It reports whether
// the VM is being given back.
func (rec *reconciler) followIncoming(ctx context.Context, p *pass, m *vm, a *assignment) (returning bool, err error) {
	in := rec.findIncoming(a.spec.ID)
	if in == nil {
		return false, nil
	}
	entry := tableEntry(a.spec)
	current := entry.DestinationAction(a.spec.Host, in.Ordered) == virtual.ResumeCopy
	if !current {
		in.cancel(errDiscarded)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	why := errTakenOver
	if current && in.record.Stage == stageReceived && sameToken(in.record.Token, p.token) {
		if why = rec.activate(ctx, in, m, a); why == nil {
			in.cancel(errArrived)
			return false, rec.removeIncoming(in)
		}
		why = &migrationError{fmt.Errorf("the destination could not resume the guest: %w", why), publish.MigrationDestinationFailed}
		in.cancel(why)
		if in.guest == nil && in.record.Stage == stageReceived && entry.IsHandedOver(in.Ordered) {
			m.report.State, m.report.Migration = publish.MachineWaits, inPhase(in.record.Migration, publish.MigrationResuming)
			m.report.Handover = &publish.Handover{Ordered: a.spec.Ordered, Step: publish.HandoverReturned}
			p.repeatWithin(reportInterval)
			return true, nil
		}
	}
	m.arrival = &migrationRecord{Migration: in.record.Migration}
	m.report.Handover, m.report.Migration = nil, endedAs(in.record.Migration, publish.MigrationRestarted, why)
	rec.log.Warn().Err(why).Str("machine", a.spec.Name).Msg("incoming live migration failed; the VM will boot")
	return false, rec.removeIncoming(in)
}

// activate makes a received guest the VM's running guest. If it fails, the guest has been told to exit, and the record
// is in stageReceived only if the guest has never run. The caller must hold in.mu.
func (rec *reconciler) activate(ctx context.Context, in *incomingMigration, m *vm, a *assignment) error {
	if in.guest == nil || isClosed(in.guest.Ended()) {
		return cmp.Or(in.killGuest(), error(errCopyExited))
	}
	in.ready.Store(nil)
	m.guest = in.guest
	rec.watch(ctx, m)
	err := errors.Join(m.useToken(a), rec.driver.Fence(a), rec.driver.(migrationDriver).Plug(in.ID))
	if err == nil {
		err = in.startGuest(ctx)
	}
	if err != nil {
		m.guest = nil
		return errors.Join(err, in.killGuest())
	}
	_ = in.record.save(in.vmDir, stageArrived) // After a restart in stageStarting, the guest is only resumed again.
	arrival := in.record
	arrival.Stage = stageArrived
	m.arrival, m.report.Migration, in.guest, in.ownsDir = &arrival, inPhase(arrival.Migration, publish.MigrationResuming), nil, false
	m.report.State, m.report.Since, m.report.Starts, m.report.Why = publish.MachineRuns, time.Now(), 1, ""
	rec.log.Info().Str("machine", a.spec.Name).Msg("VM continues after live migration from another host")
	return nil
}

// startGuest continues the received guest. It leaves the record in stageReceived only if the guest has not run.
func (in *incomingMigration) startGuest(ctx context.Context) error {
	// Opening the disk first means that hung storage cannot raise a doubt about whether the guest has run. If QEMU only
	// rejects this step for a guest that should run, the next one decides.
	if err := in.guest.Continue(ctx, true); err != nil && (in.record.Paused || !qemu.NeverRan(err)) {
		return err
	}
	if err := in.record.save(in.vmDir, stageStarting); err != nil || in.record.Paused {
		return err
	}
	err := in.guest.Continue(ctx, false)
	if qemu.NeverRan(err) {
		return errors.Join(err, in.record.save(in.vmDir, stageReceived))
	}
	return err
}

// finishArrival continues a guest that an earlier rollcall-vmd was about to continue, or had just continued.
func (rec *reconciler) finishArrival(ctx context.Context, p *pass, m *vm, a *assignment) error {
	r := m.arrival
	if m.hasStaleToken(p.token) { // Another host may have run the VM, because this copy may not have locked the disk.
		return m.discard()
	}
	if err := m.guest.(migratable).Continue(ctx, r.Paused); err != nil {
		return fmt.Errorf("resume %s after its migration: %w", a.spec.Name, err)
	}
	return r.save(m.dir, stageArrived)
}

// confirmArrival tells the cluster that the source may discard its copy, for as long as the table waits for that. It
// reports whether the table does.
func (m *vm) confirmArrival(p *pass, a *assignment) (waiting bool) {
	m.report.Handover = nil
	if !tableEntry(a.spec).IsHandedOver(m.arrival.Migration.Ordered) {
		if last := m.report.Migration; last != nil && last.Phase != "" && m.guest != nil {
			m.report.Migration = endedAs(*last, publish.MigrationMoved, nil)
		}
		return false
	}
	m.report.Handover = &publish.Handover{Ordered: a.spec.Ordered, Step: publish.HandoverTaken}
	p.repeatWithin(reportInterval)
	return true
}
