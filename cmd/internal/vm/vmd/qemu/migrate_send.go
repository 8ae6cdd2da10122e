package qemu

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// These are the QMP run states that matter to a migration.
const (
	statusPaused    = "paused"         // An operator has paused the guest.
	statusDebug     = "debug"          // A debugger has stopped the guest.
	statusSwitching = "finish-migrate" // QEMU has paused the guest to send the rest of its state.
	statusMigrated  = "postmigrate"    // QEMU has finished sending the guest, and may have released its disks.
)

// Progress is the state of an outgoing migration.
type Progress struct {
	SentBytes, RemainingBytes, TotalBytes uint64
	Rounds                                int // Rounds is the number of passes over the memory that have begun.
	ThrottlePercent                       int
	// Paused is set if the guest is paused for another reason than the migration, and must stay paused afterwards.
	Paused bool
}

// IsPaused reports whether the guest is paused in a way that a migration must preserve.
func (m *Machine) IsPaused(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	var now status
	err := m.monitor.do(ctx, "query-status", nil, &now)
	return now.State == statusPaused || now.State == statusDebug || now.State == statusMigrated, err
}

// Send writes the VM's state to the destination, and returns when the VM is paused here. It calls report whenever it
// has polled QEMU. If Send fails, the caller must call Abort, and must unblock any pending write by closing the writer.
func (m *Machine) Send(ctx context.Context, to io.Writer, report func(Progress)) error {
	paused, err := m.IsPaused(ctx)
	if err != nil {
		return err
	}
	mustStayPaused, err := m.losesWrites(ctx)
	if err != nil {
		return err
	}
	if mustStayPaused && !paused {
		return ErrLosesWrites
	}
	stream, err := m.startSending(ctx)
	if err != nil {
		return err
	}
	// Closing the stream also frees a QEMU that is blocked in a write and therefore answers no command.
	defer stream.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	copied := make(chan error, 1)
	go func() {
		_, err := io.CopyBuffer(to, struct{ io.Reader }{stream}, make([]byte, copyBufferBytes))
		if copied <- err; err != nil {
			cancel(err)
		}
	}()
	s := &sender{m: m, progress: Progress{Paused: paused}, mustStayPaused: mustStayPaused, limits: limits{began: time.Now()}}
	if err := s.supervise(ctx, report); err != nil {
		return err
	}
	select {
	case err := <-copied:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(SwitchTimeout):
		return errSwitchTimeout
	}
}

// copyBufferBytes is small, because QEMU counts buffered data as sent when it estimates the length of the pause.
const copyBufferBytes = 64 << 10

// startSending starts a migration, and returns the socket to which QEMU writes it.
func (m *Machine) startSending(ctx context.Context) (io.ReadCloser, error) {
	const name = "leaving"
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	ours, theirs, err := SocketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close() // Otherwise the reader would never see EOF.
	err = errors.Join(
		m.enableCapability(ctx, "auto-converge"), // Throttle a guest that changes its memory too fast for the network.
		m.monitor.do(ctx, "migrate-set-parameters", map[string]any{
			"max-bandwidth": unlimitedBandwidth, "downtime-limit": usualPause.Milliseconds(),
			"cpu-throttle-initial": throttleStep, "cpu-throttle-increment": throttleStep, "max-cpu-throttle": throttleMax,
		}, nil),
		m.monitor.passFile(ctx, name, theirs),
	)
	if err == nil {
		err = m.monitor.do(ctx, "migrate", map[string]any{"uri": "fd:" + name}, nil)
	}
	if err != nil {
		ours.Close()
		return nil, err
	}
	return ours, nil
}

// sender supervises one outgoing migration.
type sender struct {
	m              *Machine
	progress       Progress
	limits         limits
	mustStayPaused bool // mustStayPaused is set if QEMU would lose the writes of a running guest.
	relaxed        bool // relaxed is set once QEMU may pause the guest for longPause.
}

// supervise polls QEMU until the migration has ended or has exceeded a limit.
func (s *sender) supervise(ctx context.Context, report func(Progress)) error {
	for {
		ended, err := s.poll(ctx)
		report(s.progress)
		if err == nil && !ended {
			err = awaitNextPoll(ctx)
		}
		if err != nil || ended {
			return err
		}
	}
}

// poll updates the progress, and reports whether the migration has ended.
func (s *sender) poll(ctx context.Context) (ended bool, err error) {
	// QEMU answers no command while it sends the last part of the state, so this deadline also limits that phase.
	ctx, cancel := context.WithTimeoutCause(ctx, SwitchTimeout, errSwitchTimeout)
	defer cancel()
	var run status
	var now migrationStatus
	if err = s.m.monitor.do(ctx, "query-status", nil, &run); err == nil {
		err = s.m.monitor.do(ctx, "query-migrate", nil, &now)
	}
	if err != nil {
		return false, err
	}
	p := &s.progress
	if run.State != statusSwitching && run.State != statusMigrated {
		p.Paused = run.State == statusPaused || run.State == statusDebug
	}
	if now.RAM.Total > 0 {
		p.SentBytes, p.RemainingBytes, p.TotalBytes = now.RAM.Transferred, now.RAM.Remaining, now.RAM.Total
		p.Rounds, p.ThrottlePercent = now.RAM.Rounds, now.Throttle
	}
	switch {
	case s.mustStayPaused && run.Running:
		return false, ErrLosesWrites
	case now.hasEnded():
		return true, now.failure()
	case p.ThrottlePercent >= throttleMax && !s.relaxed:
		s.relaxed = true
		return false, s.m.monitor.do(ctx, "migrate-set-parameters", map[string]any{"downtime-limit": longPause.Milliseconds()}, nil)
	}
	return false, s.limits.check(time.Now(), p, run.State == statusSwitching)
}

// Abort ends any outgoing migration, which also ends the throttling of the guest. It reports whether the transfer had
// already finished. In that case the guest stays paused until Continue. Otherwise it is in the state that it had before
// the migration.
func (m *Machine) Abort(ctx context.Context) (finished bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for err = m.monitor.do(ctx, "migrate_cancel", nil, nil); err == nil; err = awaitNextPoll(ctx) {
		var run status
		var now migrationStatus
		if err := errors.Join(m.monitor.do(ctx, "query-migrate", nil, &now), m.monitor.do(ctx, "query-status", nil, &run)); err != nil {
			return false, fmt.Errorf("abort the migration: %w", err)
		}
		if (now.Status == "" || now.hasEnded()) && run.State != statusSwitching {
			return run.State == statusMigrated, nil
		}
	}
	return false, fmt.Errorf("abort the migration: %w", err)
}
