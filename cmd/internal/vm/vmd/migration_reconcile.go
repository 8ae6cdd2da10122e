package vmd

import (
	"context"

	"rollcall/view/publish"
)

// settleMigration applies the table to any migration that an assigned VM is part of. It reports whether the VM must be
// left alone for now, because another host may have the guest or may get it back.
func (rec *reconciler) settleMigration(ctx context.Context, p *pass, m *vm, a *assignment) (undecided bool, err error) {
	switch {
	case m.outgoing != nil:
		err = rec.followOutgoing(ctx, p, m, a)
		undecided = m.outgoing != nil && m.guest == nil
	case m.guest == nil:
		undecided, err = rec.followIncoming(ctx, p, m, a)
	case m.arrival != nil && m.arrival.Stage == stageStarting:
		err = rec.finishArrival(ctx, p, m, a)
	}
	return undecided, err
}

// reconcileMigration starts the migration of a running VM if the table asks for one.
func (rec *reconciler) reconcileMigration(ctx context.Context, p *pass, m *vm, a *assignment) {
	if m.arrival != nil && m.confirmArrival(p, a) {
		return
	}
	if a.spec.Moving && m.outgoing == nil && m.guest != nil {
		rec.startMigration(ctx, m, a)
		m.reportOutgoing()
		p.repeatWithin(reportInterval)
	}
}

// adoptIncoming takes over a guest that an earlier process had received and had not started.
func (rec *reconciler) adoptIncoming(ctx context.Context, m *vm) error {
	guest, err := rec.driver.Adopt(ctx, m.dir)
	if err != nil {
		return err
	}
	in := &incomingMigration{vmDir: m.dir, cancel: func(error) {}, record: loadMigrationRecord(m.dir), ownsDir: true}
	in.ID, in.Ordered = m.report.ID, in.record.Migration.Ordered
	in.guest, _ = guest.(migratable)
	in.markReady()
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	rec.incoming[in.ID] = in
	return nil
}

// adoptVM takes over a VM, together with its part in a migration.
func (rec *reconciler) adoptVM(ctx context.Context, m *vm) error {
	if err := m.adopt(ctx, rec.driver); err != nil {
		return err
	}
	switch r := loadMigrationRecord(m.dir); {
	case r.Stage == stageSending:
		m.outgoing = interruptedMigration(r)
	case r.Stage == stageStayed:
	case r.Stage != "" && m.guest != nil:
		m.arrival, m.report.Migration = &r, inPhase(r.Migration, publish.MigrationResuming)
	case r.Stage != "":
		m.arrival = &r
	}
	return nil
}
