package vmd

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"rollcall/cmd/internal/vmd/qemu"
	"rollcall/view/publish"
)

// incomingMigration is a live migration on the destination host.
type incomingMigration struct {
	migrationOffer
	name     string
	stream   *os.File  // stream is the socket from which QEMU reads the VM's state.
	guest    runningVM // guest is nil while QEMU is being started.
	complete bool      // complete is set once the entire state has arrived.
}

// serveMigration receives the VM that an authenticated source offers. The caller closes the connection.
func (rec *reconciler) serveMigration(ctx context.Context, conn *tls.Conn) {
	defer context.AfterFunc(ctx, func() { conn.NetConn().Close() })()
	in, from := new(incomingMigration), bufio.NewReaderSize(conn, messageBytesMax)
	_ = conn.SetReadDeadline(time.Now().Add(replyTimeout))
	if err := readMessage(from, &in.migrationOffer); err != nil {
		return
	}
	_ = conn.SetReadDeadline(time.Time{})
	if err := rec.receiveVM(ctx, in, conn, from); err != nil {
		rec.log.Warn().Err(err).Uint64("id", in.ID).Msg("incoming live migration failed")
		_ = writeMessage(conn, migrationReply{err.Error()})
		return
	}
	_ = writeMessage(conn, migrationReply{})
}

// receiveVM starts QEMU and returns when it has the VM's complete state. The VM stays paused in rec.incoming until
// reconcile activates or discards it.
func (rec *reconciler) receiveVM(ctx context.Context, in *incomingMigration, conn net.Conn, from io.Reader) error {
	a, err := rec.awaitAssignment(ctx, &in.migrationOffer)
	if err != nil {
		return err
	}
	ours, theirs, err := qemu.SocketPair()
	if err != nil {
		return err
	}
	defer ours.Close()
	defer theirs.Close()
	in.name, in.stream = a.spec.Name, theirs
	if err := rec.startIncoming(ctx, in, a); err != nil {
		return err
	}
	theirs.Close()
	if err = writeMessage(conn, migrationReply{}); err == nil {
		go func() {
			_, _ = io.Copy(ours, from)
			ours.Close()
		}()
		err = in.guest.(migratable).Receive(ctx)
	}
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	if rec.incoming[in.ID] != in {
		return errors.New("the migration was canceled")
	}
	if err != nil {
		return errors.Join(err, rec.discardIncoming(in))
	}
	in.complete = true
	return nil
}

// awaitAssignment waits until this host's daemon announces the offered migration. The source may learn of a migration
// slightly earlier than the destination.
func (rec *reconciler) awaitAssignment(ctx context.Context, p *migrationOffer) (*assignment, error) {
	for deadline := time.Now().Add(replyTimeout); time.Now().Before(deadline) && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		if d := rec.desired.Load(); d != nil {
			if a := findIncoming(d, p.ID, p.Ordered); a != nil {
				return a, nil
			}
		}
	}
	return nil, errors.New("the destination does not expect this VM")
}

// findIncoming returns the assignment of the expected migration with the given VM ID and command number, or nil.
func findIncoming(d *publish.HostedDocument, id, ordered uint64) *assignment {
	for i := range d.Coming {
		c := &d.Coming[i]
		for j := range c.Machines {
			if m := &c.Machines[j]; m.ID == id && m.Ordered == ordered && m.Moving && d.Valid {
				return &assignment{c, m, d.Stay}
			}
		}
	}
	return nil
}

// startIncoming starts the QEMU process for an incoming migration.
func (rec *reconciler) startIncoming(ctx context.Context, in *incomingMigration, a *assignment) error {
	driver, ok := rec.driver.(migrationDriver)
	if !ok {
		return errors.New("the destination does not support live migration")
	}
	if err := rec.registerIncoming(in); err != nil {
		return err
	}
	vmDir := vmDirPath(rec.dir, a.spec.Name, a.spec.ID)
	err := makeDir(vmDir)
	guest := runningVM(nil)
	if err == nil {
		guest, err = driver.Receive(ctx, vmDir, a, in)
	}
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	in.guest = guest
	if err != nil {
		delete(rec.incoming, in.ID)
	}
	return err
}

// registerIncoming records an incoming migration, and discards any earlier attempt for the same VM.
func (rec *reconciler) registerIncoming(in *incomingMigration) error {
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	if before := rec.incoming[in.ID]; before != nil {
		if err := rec.discardIncoming(before); err != nil {
			return err
		}
	}
	rec.incoming[in.ID] = in
	return nil
}

// discardIncoming kills the QEMU process of an incoming migration and discards its directory. The caller must hold
// incomingMu.
func (rec *reconciler) discardIncoming(in *incomingMigration) error {
	if in.guest == nil {
		return fmt.Errorf("the destination is still starting %s for an earlier migration", in.name)
	}
	if err := in.guest.Kill(); err != nil {
		return err
	}
	delete(rec.incoming, in.ID)
	return discardVMDir(vmDirPath(rec.dir, in.name, in.ID))
}

// activateIncoming resumes a migrated VM that has been handed over to this host. It does nothing if there is no
// incoming migration for the VM. If the source failed before it reported the transfer, the VM may have resumed there
// and written to its disk. In that case the received state is discarded, so that the VM boots instead.
func (rec *reconciler) activateIncoming(ctx context.Context, m *vm, a *assignment) error {
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	in := rec.incoming[a.spec.ID]
	if in == nil {
		return nil
	}
	if !in.complete || in.Ordered != a.spec.Ordered || a.spec.Disk != "" {
		return rec.discardIncoming(in)
	}
	delete(rec.incoming, in.ID)
	m.guest = in.guest
	m.report.State, m.report.Since, m.report.Starts, m.report.Why = publish.MachineRuns, time.Now(), 1, ""
	rec.watch(ctx, m)
	err := errors.Join(m.useToken(a), rec.driver.Fence(a), rec.driver.(migrationDriver).Plug(in.ID))
	if err == nil {
		err = in.guest.(migratable).Resume(ctx)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("resume %s after its migration: %w", a.spec.Name, err), m.stop())
	}
	rec.log.Info().Str("machine", a.spec.Name).Msg("VM resumed after live migration from another host")
	return nil
}

// discardCanceled discards the incoming migrations that the daemon no longer announces. It leaves those that have been
// handed over to activateIncoming, which runs concurrently.
func (rec *reconciler) discardCanceled() error {
	rec.incomingMu.Lock()
	defer rec.incomingMu.Unlock()
	var err error
	desired := rec.desired.Load()
	for id, in := range rec.incoming {
		if desired.Valid && in.guest != nil && findIncoming(desired, id, in.Ordered) == nil && !isAssigned(desired, id) {
			err = errors.Join(err, rec.discardIncoming(in))
		}
	}
	return err
}
