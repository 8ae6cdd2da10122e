package vmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// outgoingMigration is a live migration on the source host. It lasts until the table has decided its outcome.
type outgoingMigration struct {
	transfer
	cancel context.CancelFunc
	done   chan struct{} // done is closed when the transfer has succeeded or failed.
	err    error         // err may be read after done is closed.
	// unattended is set if an earlier rollcall-vmd began the migration.
	unattended bool
}

// These errors end a migration on the source.
var (
	errCanceled   = &migrationError{errors.New("it was canceled, or the destination left the view or lost its capacity"), publish.MigrationCanceled}
	errReturned   = &migrationError{errors.New("the destination could not resume the guest"), publish.MigrationDestinationFailed}
	errMayHaveRun = &migrationError{
		errors.New("the guest may have run on another host, so the source's copy was out of date"), publish.MigrationDestinationFailed,
	}
	errGuestExited = errors.New("the guest exited")
)

// startMigration starts sending a running VM to its destination in the background.
func (rec *reconciler) startMigration(ctx context.Context, m *vm, a *assignment) {
	ctx, cancel := context.WithCancel(ctx)
	d := &outgoingMigration{cancel: cancel, done: make(chan struct{})}
	d.guest, _ = m.guest.(migratable)
	d.vmDir = m.dir
	d.record.Migration = publish.Migration{Ordered: a.spec.Ordered, From: a.spec.Host, To: a.spec.Next, Phase: publish.MigrationPreparing}
	m.outgoing, m.arrival, m.report.Move = d, nil, nil
	rec.log.Info().Str("machine", a.spec.Name).Str("to", a.spec.Next).Msg("starting a live migration")
	go func() {
		defer rec.wake()
		defer close(d.done)
		if d.guest == nil {
			d.err = errors.New("VMs that run under libvirt cannot be live-migrated")
		} else if d.err = rec.sendVM(ctx, &d.transfer, a); d.err != nil {
			// The guest must not stay throttled until the cluster answers. endMigration repeats this if it fails.
			_, _ = d.guest.Abort(ctx)
		}
	}()
}

// interruptedMigration represents a migration that an earlier rollcall-vmd began. The destination may have the guest,
// so the VM must neither resume nor boot until the table decides.
func interruptedMigration(r migrationRecord) *outgoingMigration {
	d := &outgoingMigration{cancel: func() {}, done: make(chan struct{}), unattended: true}
	d.record, d.err = r, errors.New("rollcall-vmd on the source restarted")
	close(d.done)
	return d
}

// followOutgoing makes the outgoing migration of an assigned VM follow the table. It clears m.outgoing once the
// migration has ended.
func (rec *reconciler) followOutgoing(ctx context.Context, p *pass, m *vm, a *assignment) error {
	d := m.outgoing
	last, entry := d.state().Migration, tableEntry(a.spec)
	action := entry.SourceAction(a.spec.Host, last.Ordered)
	// The VM cannot leave this host before the phase MigrationHandover, which the record on disk does not show.
	mayHaveLeft := d.unattended || last.Phase == publish.MigrationHandover
	mayHaveRestarted := mayHaveLeft && a.cluster.Image == "" && entry.MayHaveRestarted(last.Ordered)
	if m.hasStaleToken(p.token) || mayHaveRestarted {
		action = virtual.DiscardCopy
	}
	if action != virtual.KeepCopy {
		return rec.endMigration(ctx, m, a, action)
	}
	m.reportOutgoing()
	p.repeatWithin(reportInterval)
	return nil
}

// reportOutgoing reports the progress of an undecided migration, and any failure of its transfer.
func (m *vm) reportOutgoing() {
	d := m.outgoing
	r := d.state()
	now := r.Migration
	if now.Phase == publish.MigrationCopying && !r.Paused && m.currentReport().State == publish.MachinePaused {
		now.Phase = publish.MigrationSwitching
	}
	m.report.Migration = &now
	if isClosed(d.done) && d.err != nil && m.report.Move == nil {
		m.report.Move = &publish.MachineMove{Ordered: now.Ordered, Over: time.Now(), Why: endedAs(now, publish.MigrationStayed, d.err).Why}
	}
}

// endMigration ends a migration that has left the VM on this host. If the guest has been sent completely, action says
// whether it may resume.
func (rec *reconciler) endMigration(ctx context.Context, m *vm, a *assignment, action virtual.CopyAction) error {
	d := m.outgoing
	var why error = errCanceled
	if isClosed(d.done) && d.err != nil {
		why = d.err
	}
	if a.spec.Ordered == d.state().Migration.Ordered+1 && causeOf(why) != publish.MigrationDestinationFailed {
		why = errReturned
	}
	d.cancel()
	<-d.done
	r, sent, outcome := d.state(), false, publish.MigrationStayed
	guest, ok := m.guest.(migratable)
	var err error
	if ok {
		sent, err = guest.Abort(ctx)
	}
	switch {
	case err != nil:
	case m.guest == nil:
		outcome, why = publish.MigrationRestarted, errGuestExited
	case sent && action == virtual.DiscardCopy:
		outcome, why, err = publish.MigrationRestarted, errMayHaveRun, m.discard()
	case sent:
		if err = rec.driver.(migrationDriver).Plug(a.spec.ID); err == nil {
			err = guest.Continue(ctx, r.Paused)
		}
	}
	if err != nil {
		return fmt.Errorf("keep %s on this host after its migration: %w", a.spec.Name, err)
	}
	_ = r.save(m.dir, stageStayed) // If this fails, the next rollcall-vmd only ends the migration again.
	m.outgoing, m.report.Migration = nil, endedAs(r.Migration, outcome, why)
	m.report.Move = &publish.MachineMove{Ordered: r.Migration.Ordered, Over: time.Now(), Why: m.report.Migration.Why}
	rec.log.Warn().Err(why).Str("machine", a.spec.Name).Str("to", r.Migration.To).Str("outcome", string(outcome)).Msg("live migration failed")
	return nil
}

// keepsHandedOver reports whether this host must keep the paused copy of a VM that it has handed over, because the
// destination has not confirmed yet that the guest runs there.
func (rec *reconciler) keepsHandedOver(p *pass, m *vm) bool {
	a := findVM(p.desired, p.desired.Coming, m.report.ID)
	if a == nil || m.outgoing == nil || m.guest == nil || m.hasStaleToken(p.token) {
		return false
	}
	if tableEntry(a.spec).SourceAction(a.spec.Next, m.outgoing.state().Migration.Ordered) != virtual.KeepCopy {
		return false
	}
	// Heartbeat replies on behalf of this copy would attract the traffic of the guest on the destination.
	if err := rec.driver.(migrationDriver).Unplug(a.spec.ID); err != nil {
		rec.log.Warn().Err(err).Str("machine", a.spec.Name).Msg("failed to disconnect the paused copy of a migrated VM")
	}
	return true
}
