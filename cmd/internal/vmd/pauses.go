package vmd

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/dataplane"
	"rollcall/view/publish"
)

// freezeLimit is the longest time for which this host answers heartbeats on behalf of a paused VM. After that, the
// virtual cluster removes the VM like any other unresponsive node.
const freezeLimit = 5 * time.Minute

// pauseNotifier is implemented by a runningVM that can report when it is paused.
type pauseNotifier interface {
	// FollowPauses calls f immediately with whether the VM is paused, and again after every change.
	FollowPauses(f func(paused bool))
}

// trackPauses makes this host's kernel answer heartbeats on behalf of the VM whenever the VM is paused. Each change
// also triggers a reconciliation.
func (rec *reconciler) trackPauses(m *vm) {
	m.pausedSince = new(atomic.Pointer[time.Time])
	device, since := deviceOf(m.report.ID), m.pausedSince
	if p, ok := m.guest.(pauseNotifier); ok {
		p.FollowPauses(func(paused bool) {
			var err error
			if now := time.Now(); paused {
				err = dataplane.Freeze(device, freezeLimit)
				since.Store(&now)
			} else {
				err = dataplane.Thaw(device)
				since.Store(nil)
			}
			if err != nil {
				rec.log.Error().Err(err).Bool("paused", paused).Msg("failed to update the paused state in the VM's fence")
			}
			rec.wake()
		})
	}
}

// currentReport returns the VM's report, with the state overridden if the VM is paused.
func (m *vm) currentReport() publish.MachineReport {
	r := m.report
	if m.guest != nil {
		if since := m.pausedSince.Load(); since != nil {
			r.State, r.Since, r.Why = publish.MachinePaused, *since, m.pauseReason
		}
	}
	return r
}

// diskFullPauser is implemented by a runningVM that pauses when there is no space to write to its disk.
type diskFullPauser interface {
	DiskFull(ctx context.Context) bool // DiskFull reports whether the VM is paused for that reason.
	Resume(ctx context.Context) error
}

// A VM that was paused by a full disk resumes once freeSpaceMin bytes are free. The free space is checked every
// freeSpaceInterval.
const (
	freeSpaceMin      = 16 << 20
	freeSpaceInterval = 5 * time.Second
)

// resumeIfSpace resumes a VM that was paused by a full disk if there is free space again. It returns the time until it
// should be called again.
func (rec *reconciler) resumeIfSpace(ctx context.Context, m *vm) time.Duration {
	previous := m.pauseReason
	m.pauseReason = ""
	n, ok := m.guest.(diskFullPauser)
	if !ok || m.pausedSince.Load() == nil {
		return retryMax
	}
	ctx, cancel := context.WithTimeout(ctx, consoleTimeout)
	defer cancel()
	if !n.DiskFull(ctx) {
		return retryMax // The VM was paused for another reason, for example by an operator.
	}
	var stat unix.Statfs_t
	err := unix.Statfs(m.dir, &stat)
	free := stat.Bavail * uint64(stat.Bsize)
	if err == nil && free >= freeSpaceMin {
		if err = n.Resume(ctx); err == nil {
			rec.log.Info().Str("folder", m.dir).Msg("VM resumed because disk space is available again")
			return freeSpaceInterval
		}
	}
	m.pauseReason = fmt.Sprintf("no space for its disk: %s has %d MiB free; the VM resumes when %d MiB are free", rec.dir, free>>20, freeSpaceMin>>20)
	if err != nil {
		m.pauseReason = "its disk ran out of space, and it failed to resume: " + err.Error()
	}
	if previous == "" {
		rec.log.Warn().Str("folder", m.dir).Msg("VM paused: " + m.pauseReason)
	}
	return freeSpaceInterval
}
