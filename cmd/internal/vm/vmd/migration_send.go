package vmd

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http/httputil"
	"os"
	"sync"
	"time"

	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/view/publish"
)

// transfer is the source's side of the connection of one migration.
type transfer struct {
	guest migratable
	vmDir string

	conn    *tls.Conn
	replies *bufio.Reader

	mu     sync.Mutex
	record migrationRecord // record is guarded by mu.
}

// state returns a copy of the record, which includes the progress.
func (t *transfer) state() migrationRecord {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.record
}

func (t *transfer) setPhase(phase publish.MigrationPhase) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.record.Migration.Phase = phase
}

// setProgress records the progress of the stream.
func (t *transfer) setProgress(p qemu.Progress) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := &t.record.Migration
	m.SentBytes, m.RemainingBytes, m.TotalBytes = p.SentBytes, p.RemainingBytes, p.TotalBytes
	m.Rounds, m.ThrottlePercent = p.Rounds, p.ThrottlePercent
	if t.record.Paused != p.Paused {
		t.record.Paused = p.Paused
		_ = t.record.save(t.vmDir, stageSending) // Only a restart of rollcall-vmd would need it.
	}
}

// sendVM performs the source's steps of a migration. It never resumes the guest.
func (rec *reconciler) sendVM(ctx context.Context, t *transfer, a *assignment) error {
	offer, err := t.prepare(ctx, a)
	if err != nil {
		return err
	}
	if t.conn, err = rec.dialDestination(ctx, a.spec.Next); err != nil {
		return &migrationError{err, publish.MigrationConnectionFailed}
	}
	// Closing the TLS connection itself could block, because that writes to the peer.
	defer t.conn.NetConn().Close()
	defer context.AfterFunc(ctx, func() { t.conn.NetConn().Close() })()
	t.replies = bufio.NewReaderSize(t.conn, messageBytesMax)
	if err := t.sendOffer(offer); err != nil {
		return err
	}
	if err := t.sendStream(ctx); err != nil {
		return err
	}
	t.setPhase(publish.MigrationHandover)
	return t.sendCommit(ctx)
}

// prepare records that the migration has begun, and returns the offer. The offer describes the running guest, because
// the virtual cluster's definition may have changed since the guest booted.
func (t *transfer) prepare(ctx context.Context, a *assignment) (_ *migrationOffer, err error) {
	if hasLocalDisk(t.vmDir) { // The destination could find another disk of this VM on the shared storage.
		return nil, errors.New("the VM has a local disk, which cannot be live-migrated")
	}
	offer := &migrationOffer{ID: a.spec.ID, Ordered: a.spec.Ordered, Commits: true}
	if offer.Hardware, err = t.guest.Hardware(ctx); err != nil {
		return nil, err
	}
	offer.CPU.Model = qemu.CPUModel()
	if offer.CPU.Features, err = t.guest.CPUFeatures(ctx); err != nil {
		return nil, err
	}
	paused, err := t.guest.IsPaused(ctx)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.record.Paused = paused
	return offer, t.record.save(t.vmDir, stageSending)
}

func (t *transfer) sendOffer(offer *migrationOffer) error {
	if err := writeMessage(t.conn, offer); err != nil {
		return err
	}
	_ = t.conn.SetReadDeadline(time.Now().Add(readyTimeout))
	reply, err := readReply(t.replies, publish.MigrationRefused)
	if err != nil {
		return err
	}
	if !reply.Commits {
		return errNoCommit
	}
	return nil
}

// sendStream sends the guest's state, and returns when the destination has confirmed that it has all of it.
func (t *transfer) sendStream(ctx context.Context) error {
	t.setPhase(publish.MigrationCopying)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	_ = t.conn.SetReadDeadline(time.Time{})
	confirmed := make(chan error, 1)
	go func() { // The destination answers early if it fails.
		_, err := readReply(t.replies, publish.MigrationDestinationFailed)
		if confirmed <- err; err != nil {
			cancel(err)
		}
	}()
	stream := httputil.NewChunkedWriter(stallGuard{t.conn})
	err := t.guest.Send(ctx, stream, t.setProgress)
	if err == nil {
		err = stream.Close()
	}
	wait := replyTimeout
	if err != nil {
		wait = reasonWait
	}
	_ = t.conn.SetReadDeadline(time.Now().Add(wait))
	if reply := <-confirmed; err == nil || reply != nil && causeOf(reply) != publish.MigrationConnectionFailed {
		return reply
	}
	return err
}

// reasonWait is how long the source waits for an explanation from the destination after the stream has failed.
const reasonWait = 100 * time.Millisecond

// sendCommit allows the destination to take the VM over, and waits until the guest runs there.
func (t *transfer) sendCommit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, consoleTimeout)
	defer cancel()
	r := t.state()
	commit := migrationCommit{
		Paused: r.Paused, Console: []byte(t.guest.ConsoleOutput(ctx)), ConsoleUsed: true, Progress: r.Migration,
	}
	if err := writeMessage(t.conn, commit); err != nil {
		return err
	}
	_ = t.conn.SetReadDeadline(time.Now().Add(handoverTimeout))
	_, err := readReply(t.replies, publish.MigrationDestinationFailed)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return &migrationError{fmt.Errorf("the destination did not take the VM over within %v", handoverTimeout), publish.MigrationTimedOut}
	}
	return err
}
