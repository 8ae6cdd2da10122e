package vmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"rollcall/view/publish"
)

// outgoingMigration is a live migration on the source host.
type outgoingMigration struct {
	ordered uint64
	to      string
	cancel  context.CancelFunc
	done    chan struct{} // done is closed when the transfer has succeeded or failed.
	err     error         // err may be read after done is closed.
}

func (d *outgoingMigration) isDone() bool {
	select {
	case <-d.done:
		return true
	default:
		return false
	}
}

// reconcileMigration starts, cancels or reports the migration of a running VM, as its assignment requires. addresses
// maps host names to the addresses at which they accept migrations.
func (rec *reconciler) reconcileMigration(ctx context.Context, m *vm, a *assignment, _ map[string]string) error {
	spec := a.spec
	if d := m.outgoing; d != nil {
		d.ordered = cmp.Or(d.ordered, spec.Ordered)
		if !spec.Moving || d.ordered != spec.Ordered {
			if err := m.cancelMigration(ctx); err != nil {
				return err
			}
		}
	}
	if !spec.Moving {
		return nil
	}
	if m.outgoing == nil {
		m.report.Move = nil // Clear the result of the previous migration.
		m.outgoing = rec.startMigration(ctx, m.guest, a)
	}
	if d := m.outgoing; d.isDone() && m.report.Move == nil {
		m.report.Move = &publish.MachineMove{Ordered: d.ordered, Over: time.Now()}
		if d.err != nil {
			m.report.Move.Why = fmt.Sprintf("live migration to %s failed: %v", spec.Next, d.err)
			rec.log.Warn().Err(d.err).Str("machine", spec.Name).Str("to", spec.Next).Msg("live migration failed")
		}
	}
	return nil
}

// cancelMigration aborts the outgoing migration, and resumes the VM on this host if it is paused.
func (m *vm) cancelMigration(ctx context.Context) error {
	d := m.outgoing
	d.cancel()
	<-d.done
	if err := resumeAfterTransfer(ctx, m.guest); err != nil {
		return err
	}
	m.outgoing = nil
	if m.report.Move == nil || m.report.Move.Why == "" { // Keep an earlier, more specific reason.
		m.report.Move = &publish.MachineMove{
			Ordered: d.ordered, Over: time.Now(), Why: cmp.Or(d.to, "the destination") + " left the view or no longer has capacity",
		}
	}
	return nil
}

// interruptedMigration represents a transfer that an earlier rollcall-vmd completed. That process may already have
// reported the transfer, so the VM must stay paused until the cluster decides which host runs it.
func interruptedMigration() *outgoingMigration {
	d := &outgoingMigration{cancel: func() {}, done: make(chan struct{}), err: errors.New("rollcall-vmd restarted during the migration")}
	close(d.done)
	return d
}

// startMigration starts sending a VM to the given address in the background.
func (rec *reconciler) startMigration(ctx context.Context, running runningVM, a *assignment) *outgoingMigration {
	ctx, cancel := context.WithCancel(ctx)
	d := &outgoingMigration{ordered: a.spec.Ordered, to: a.spec.Next, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer rec.wake()
		defer close(d.done)
		guest, ok := running.(migratable)
		if !ok {
			d.err = errors.New("VMs that run under libvirt cannot be live-migrated")
			return
		}
		rec.log.Info().Str("machine", a.spec.Name).Str("to", a.spec.Next).Msg("moves")
		// Resuming is safe, because the transfer was never reported to the cluster.
		if d.err = rec.sendVM(ctx, guest, a); d.err != nil {
			d.err = errors.Join(d.err, resumeAfterTransfer(context.WithoutCancel(ctx), running))
		}
	}()
	return d
}

// sendVM transfers a VM, and returns when the destination has confirmed that it has the complete state.
func (rec *reconciler) sendVM(ctx context.Context, guest migratable, a *assignment) error {
	accel, err := rec.driver.(migrationDriver).Accelerator(ctx, a)
	if err != nil {
		return err
	}
	p := migrationOffer{ID: a.spec.ID, Ordered: a.spec.Ordered, Accelerator: accel}
	if p.Type, err = guest.MachineType(ctx); err != nil {
		return err
	}
	if err := p.describeCPU(ctx, guest); err != nil {
		return err
	}
	conn, err := rec.dialDestination(ctx, a.spec.Next)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	answers := bufio.NewReaderSize(conn, messageBytesMax)
	_ = conn.SetReadDeadline(time.Now().Add(readyTimeout))
	if err := errors.Join(writeMessage(conn, p), readReply(answers)); err != nil {
		return err
	}
	if err := guest.Send(ctx, conn); err != nil {
		return err
	}
	_ = conn.SetReadDeadline(time.Now().Add(replyTimeout))
	return errors.Join(conn.CloseWrite(), readReply(answers))
}

// resumeAfterTransfer resumes a VM on the source host if a completed transfer left it paused.
func resumeAfterTransfer(ctx context.Context, running runningVM) error {
	guest, ok := running.(migratable)
	if !ok || !guest.Migrated(ctx) {
		return nil
	}
	if err := guest.Resume(ctx); err != nil {
		return fmt.Errorf("resume the VM after an aborted migration: %w", err)
	}
	return nil
}
