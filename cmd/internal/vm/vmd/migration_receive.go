package vmd

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"time"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/control/virtual"
	"rollcall/view/publish"
)

// serveMigration receives the VM that an authenticated source offers. The caller closes the connection.
func (rec *reconciler) serveMigration(ctx context.Context, conn *tls.Conn) {
	defer context.AfterFunc(ctx, func() { conn.NetConn().Close() })()
	var offer migrationOffer
	from := bufio.NewReaderSize(conn, messageBytesMax)
	_ = conn.SetReadDeadline(time.Now().Add(replyTimeout))
	if readMessage(from, &offer) != nil {
		return
	}
	var reply migrationReply
	if err := rec.receiveVM(ctx, &offer, conn, from); err != nil {
		rec.log.Warn().Err(err).Uint64("id", offer.ID).Msg("incoming live migration failed")
		reply.Why, reply.Canceled = err.Error(), errors.Is(err, errDiscarded)
	}
	_ = writeMessage(conn, reply)
}

// receiveVM performs the destination's steps of a migration, except for the last reply. A guest that has arrived
// completely stays in rec.incoming until the table decides about it.
func (rec *reconciler) receiveVM(ctx context.Context, offer *migrationOffer, conn net.Conn, from *bufio.Reader) error {
	if !offer.Commits {
		return errNoCommit
	}
	a, err := rec.awaitAssignment(ctx, offer)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Now()) })()
	in := &incomingMigration{migrationOffer: *offer, vmDir: vmDirPath(rec.dir, a.spec.Name, a.spec.ID), cancel: cancel}
	in.record = migrationRecord{Migration: publish.Migration{Ordered: offer.Ordered, From: a.spec.Host, To: a.spec.Next}, Token: a.token}
	if err := rec.registerIncoming(in); err != nil {
		return err
	}
	if err = rec.receiveGuest(ctx, in, a, conn, from); err != nil {
		err = errors.Join(cmp.Or(context.Cause(ctx), err), rec.removeIncoming(in))
	}
	guest := in.guest
	in.mu.Unlock()
	if err != nil {
		return err
	}
	rec.wake()
	select {
	case <-ctx.Done():
		if err = context.Cause(ctx); errors.Is(err, errArrived) {
			return nil
		}
		return err
	case <-guest.Ended():
		rec.wake()
		return errCopyExited
	case <-time.After(handoverTimeout):
		return errors.New("the cluster did not assign the VM to the destination in time")
	}
}

// awaitAssignment waits until this host's daemon announces the offered migration. The source may learn of a migration
// slightly earlier than the destination.
func (rec *reconciler) awaitAssignment(ctx context.Context, offer *migrationOffer) (a *assignment, err error) {
	found := pollUntil(ctx, func() bool {
		d := rec.desired.Load()
		if d == nil || !d.Valid {
			return false
		}
		a = findVM(d, d.Coming, offer.ID)
		return a != nil && tableEntry(a.spec).DestinationAction(a.spec.Next, offer.Ordered) == virtual.KeepCopy
	})
	if !found {
		return nil, errors.New("the destination does not expect this VM")
	}
	return a, nil
}

// pollUntil waits for up to replyTimeout until the condition holds, and reports whether it does.
func pollUntil(ctx context.Context, holds func() bool) bool {
	for deadline := time.Now().Add(replyTimeout); time.Now().Before(deadline) && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		if holds() {
			return true
		}
	}
	return false
}

// receiveGuest starts QEMU, and returns when the guest is complete and recorded. The caller must hold in.mu.
func (rec *reconciler) receiveGuest(ctx context.Context, in *incomingMigration, a *assignment, conn net.Conn, from *bufio.Reader) error {
	toQEMU, err := rec.startIncoming(ctx, in, a)
	if err != nil {
		return err
	}
	defer toQEMU.Close()
	if err := writeMessage(conn, migrationReply{Commits: true}); err != nil {
		return err
	}
	stream := httputil.NewChunkedReader(from)
	if err := receiveStream(ctx, in.guest, toQEMU, &streamReader{ctx, conn, stream}); err != nil {
		return err
	}
	var commit migrationCommit
	_ = conn.SetReadDeadline(time.Now().Add(replyTimeout))
	if err := errors.Join(writeMessage(conn, migrationReply{}), readMessage(from, &commit)); err != nil {
		return err
	}
	return in.applyCommit(&commit)
}

// startIncoming starts the QEMU process of an incoming migration, and returns the socket from which it reads.
func (rec *reconciler) startIncoming(ctx context.Context, in *incomingMigration, a *assignment) (net.Conn, error) {
	driver, ok := rec.driver.(migrationDriver)
	if !ok {
		return nil, errors.New("the destination does not support live migration")
	}
	// If the VM has just left this host, the reconciler may still be removing it.
	if !pollUntil(ctx, func() bool { return !isVMDir(in.vmDir) }) {
		return nil, fmt.Errorf("the destination still has an earlier copy of the VM in %s", in.vmDir)
	}
	in.ownsDir = true
	if err := makeVMDir(in.vmDir); err != nil {
		return nil, err
	}
	ours, theirs, err := qemu.SocketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	in.stream = theirs
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	guest, err := driver.Receive(ctx, in.vmDir, in.resize(a), in)
	if err != nil {
		ours.Close()
		return nil, err
	}
	in.guest = guest.(migratable)
	return ours, nil
}

// resize returns the assignment with the size that the guest has, instead of the size of VMs that boot now.
func (o *migrationOffer) resize(a *assignment) *assignment {
	c := *a.cluster
	c.CPUs, c.Memory = o.CPUs, o.MemoryBytes
	return &assignment{cluster: &c, spec: a.spec, token: a.token}
}

// receiveStream passes the stream to QEMU, and returns when QEMU has loaded all of it.
func receiveStream(ctx context.Context, guest migratable, toQEMU net.Conn, stream io.Reader) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { toQEMU.Close() })()
	loaded := make(chan error, 1)
	go func() { loaded <- guest.Receive(ctx) }()
	_, copyErr := io.CopyBuffer(stallGuard{toQEMU}, stream, make([]byte, messageBytesMax))
	toQEMU.Close()
	limit := time.AfterFunc(replyTimeout, func() { cancel(errors.New("QEMU on the destination did not finish loading the guest")) })
	defer limit.Stop()
	return cmp.Or(<-loaded, copyErr) // If QEMU has failed, its message explains more than the broken socket.
}

// streamReader reads the stream from a connection. It fails if the stream stalls or if ctx is canceled.
type streamReader struct {
	ctx    context.Context
	conn   net.Conn
	stream io.Reader
}

func (r *streamReader) Read(b []byte) (int, error) {
	_ = r.conn.SetReadDeadline(time.Now().Add(stallTimeout))
	if err := context.Cause(r.ctx); err != nil {
		return 0, err
	}
	return r.stream.Read(b)
}

// applyCommit stores the rest of the VM's state, and records that the guest is complete.
func (in *incomingMigration) applyCommit(c *migrationCommit) error {
	if err := in.guest.SetConsoleOutput(c.Console); err != nil {
		return err
	}
	r := &in.record
	r.Paused, r.Committed = c.Paused, true
	r.Migration.SentBytes, r.Migration.TotalBytes, r.Migration.Rounds = c.Progress.SentBytes, c.Progress.TotalBytes, c.Progress.Rounds
	if err := r.save(in.vmDir, stageReceived); err != nil {
		return err
	}
	in.markReady()
	return nil
}
