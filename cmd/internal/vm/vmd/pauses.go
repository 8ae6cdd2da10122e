package vmd

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"rollcall/dataplane/fence"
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
				err = fence.Freeze(device, freezeLimit)
				since.Store(&now)
			} else {
				err = fence.Thaw(device)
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

// diskFullPauser is implemented by a runningVM that pauses when a write to its disk fails, usually for lack of space.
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

// spaceRetry limits how often a VM is resumed. A write can fail although the file system reports free space, for
// example because of a quota, and the VM then pauses again immediately.
type spaceRetry struct {
	resumed time.Time     // resumed is when the VM was last resumed.
	delay   time.Duration // delay is the time that must pass after that before the VM is resumed again.
}

// record notes an attempt to resume the VM. The delay doubles up to retryMax if the previous attempt was recent.
func (r *spaceRetry) record() {
	if time.Since(r.resumed) > 2*retryMax {
		r.delay = 0
	}
	r.resumed, r.delay = time.Now(), min(max(2*r.delay, freeSpaceInterval), retryMax)
}

// resumeIfSpace resumes a VM that was paused by a full disk if there is free space again. It returns the time until it
// should be called again.
func (rec *reconciler) resumeIfSpace(ctx context.Context, m *vm) time.Duration {
	previous := m.pauseReason
	m.pauseReason = ""
	guest, ok := m.guest.(diskFullPauser)
	if !ok || m.pausedSince.Load() == nil {
		return retryMax
	}
	ctx, cancel := context.WithTimeout(ctx, 2*consoleTimeout)
	defer cancel()
	if !guest.DiskFull(ctx) {
		if ctx.Err() != nil {
			return freeSpaceInterval // QEMU did not answer.
		}
		return retryMax // The VM was paused for another reason, for example by an operator.
	}
	if m.pauseReason = rec.tryResume(ctx, m, guest); m.pauseReason == "" {
		rec.log.Info().Str("folder", m.dir).Msg("VM resumed because disk space is available again")
	} else if previous == "" {
		rec.log.Warn().Str("folder", m.dir).Msg("VM paused: " + m.pauseReason)
	}
	return freeSpaceInterval
}

// tryResume resumes a VM if the file system with its disk has space. It returns why the VM is still paused, or "".
func (rec *reconciler) tryResume(ctx context.Context, m *vm, guest diskFullPauser) string {
	dir := m.dir
	if rec.usesSharedDisk(m) {
		dir = rec.disks.dir
	}
	free, err := callStorage(ctx, m.dir, func() (uint64, error) { return freeSpace(dir) })
	switch {
	case err != nil:
		return fmt.Sprintf("no space for its disk, and checking the free space in %s failed: %v", dir, err)
	case free < freeSpaceMin:
		return fmt.Sprintf("no space for its disk: %s has %d MiB free; the VM resumes when %d MiB are free", dir, free>>20, freeSpaceMin>>20)
	case time.Since(m.spaceRetry.resumed) < m.spaceRetry.delay:
		return fmt.Sprintf("a write to its disk failed, although %s reports free space: check its quotas and inodes, and the kernel's log; "+
			"the VM is retried every %v", dir, m.spaceRetry.delay)
	}
	m.spaceRetry.record()
	if err := guest.Resume(ctx); err != nil {
		return "its disk ran out of space, and it failed to resume: " + err.Error()
	}
	return ""
}

// freeSpace returns the bytes that users other than root can still write to the file system that contains dir. On NFS,
// it always asks the server.
func freeSpace(dir string) (uint64, error) {
	var stat unix.Statfs_t
	err := unix.Statfs(dir, &stat)
	return stat.Bavail * uint64(stat.Bsize), err
}
