package vmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"rollcall/cmd/internal/vm/vmd/libvirt"
	"rollcall/cmd/internal/vm/vmd/qemu"
	"rollcall/cmd/internal/vm/vmhost"
	"rollcall/view/publish"
)

// vm is the reconciler's state for a VM that this host should run or has not cleaned up yet.
type vm struct {
	dir     string
	guest   runningVM      // guest is nil if the VM is not running.
	token   *publish.Right // token is the fencing token under which the VM runs.
	isTied  bool           // isTied is set if the fence of the running VM ignores the lease.
	report  publish.MachineReport
	retryAt time.Time
	// pausedSince holds the time at which the running VM was paused, or nil if it is not paused.
	pausedSince  *atomic.Pointer[time.Time]
	pauseReason  string             // pauseReason is set while the VM is paused because of a full disk.
	exitedUnseen bool               // exitedUnseen is set if the VM exited while rollcall-vmd was not running.
	outgoing     *outgoingMigration // outgoing is the live migration to another host, or nil.
	arrival      *migrationRecord   // arrival is the live migration that brought the VM here, or nil.
	removed      bool               // removed is set if the latest step removed the VM from this host.
	spaceRetry   spaceRetry
	ownsDisk     bool // ownsDisk is set once recordOwnership has succeeded under the current fencing token.
	// ownerIsStale is set while the record may still name the VM's previous host, because recordOwnership has failed or
	// because a release up to 0.4 has started the VM. The VM's directory lacks its marker meanwhile, so that the next
	// process knows this too.
	ownerIsStale bool
	// awaitsRecovery is set if the guest was ahead of its record in the latest valid view. Any claim on its disk then
	// comes from the outdated table.
	awaitsRecovery bool

	label    *diskLabel         // label is that of the VM's disk, or nil until it is read after a start.
	unusable *unusableDiskError // unusable is set while the VM waits because of its disk or its image.
	shutdown shutdown           // shutdown is zero unless the guest has been asked to shut down.

	steps stepper
}

func newVM(dir string, id uint64) *vm {
	return &vm{dir: dir, report: publish.MachineReport{ID: id}, steps: stepper{id: id}}
}

// name returns the VM's name.
func (m *vm) name() string {
	name, _, _ := strings.Cut(filepath.Base(m.dir), ".")
	return name
}

// A VM that exits or fails to start is restarted with exponential backoff from retryMin to retryMax. The backoff resets
// if the VM has run for stableUptime. After startsMax starts this host gives up, so that another host can try.
const (
	retryMin     = time.Second
	retryMax     = time.Minute
	stableUptime = vmhost.StableUptime
	// These starts take about two minutes, which allows time for bridges and shared storage to appear.
	startsMax = 8
)

// start starts the VM and records the outcome in its report. The VM reuses its disk, unless another host has run it
// since. start returns an error if the VM does not run.
func (m *vm) start(ctx context.Context, d driver, a *assignment) error {
	err := m.useToken(a)
	if err == nil {
		err = os.Chtimes(filepath.Join(m.dir, tokenFile), time.Time{}, time.Now())
	}
	if err == nil {
		m.guest, err = d.Start(ctx, m.dir, a)
	}
	m.label = nil
	m.unusable, _ = errors.AsType[*unusableDiskError](err)
	if why := m.reasonToWait(a, err); why != "" {
		m.recordWait(why)
		m.report.GivenUp = m.shouldYieldForImage(a)
		m.report.HostFault = m.report.GivenUp
		return err
	}
	if err != nil && hasDataHere(a) { // Only a guest that has run can make this host give up the VM's data.
		m.recordWait(err.Error())
		m.retryAt = time.Now().Add(min(max(retryMin, time.Since(m.report.Since)/4), retryMax/4))
		return err
	}
	m.report.Starts++
	if err != nil {
		m.recordFailure(err.Error())
		m.report.HostFault = isHostFault(err)
		return err
	}
	_ = m.recordStart(m.restartReason(a)) // The VM runs even if the reason cannot be saved.
	m.report.State, m.report.Since, m.report.Why = publish.MachineRuns, time.Now(), ""
	return nil
}

// recordWait records why the VM cannot start yet, and schedules the next attempt.
func (m *vm) recordWait(why string) {
	if m.report.State != publish.MachineWaits {
		m.report.State, m.report.Since = publish.MachineWaits, time.Now()
	}
	m.report.Why, m.retryAt = why, time.Now().Add(retryMin)
}

// missingImageTimeout limits how long a VM waits for its image if another host could run it. It allows time for a mount.
const missingImageTimeout = 2 * time.Minute

// shouldYieldForImage reports whether a waiting VM should try another host, because this host lacks the right image and
// holds none of the VM's data.
func (m *vm) shouldYieldForImage(a *assignment) bool {
	isOverdue := m.unusable != nil && m.unusable.isImage && time.Since(m.report.Since) > missingImageTimeout
	return isOverdue && !hasDataHere(a) && !hasLocalDisk(m.dir)
}

// lockPatience is how long a lock may outlast a crashed host. It exceeds the 90 s for which NFS 4 keeps such locks.
const lockPatience = 3 * time.Minute

// reasonToWait returns why the VM must wait after a start returned err, or "" if it need not. Such a start does not
// count towards startsMax, because the VM is not at fault.
func (m *vm) reasonToWait(a *assignment, err error) string {
	const locked = "its disk is still locked by its previous host or by another program, or its file system has no locks"
	switch {
	case qemu.Locked(err) && m.report.State == publish.MachineWaits && time.Since(m.report.Since) > lockPatience:
		return fmt.Sprintf("%s (%s); NFS 3 keeps the locks of a crashed host, so boot that host or clear its locks on the server",
			locked, oneLine(err))
	case qemu.Locked(err):
		return fmt.Sprintf("%s (%s)", locked, oneLine(err))
	case errors.As(err, new(*unusableDiskError)), errors.Is(err, errImagePending), errors.Is(err, errDiskInUse), errors.Is(err, errDiskRetained),
		errors.Is(err, errDisksUnset), errors.Is(err, errUnconfirmed), a.cluster.Image != "" && isStorageFault(err):
		return err.Error()
	}
	return ""
}

// oneLine joins the lines of an error, because tables show only the last line of a reason.
func oneLine(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }

// isHostFault reports whether a start has failed for a reason that would hit any VM on this host.
func isHostFault(err error) bool {
	text := strings.ToLower(err.Error()) // QEMU and qemu-img report their errors only as text.
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EIO, syscall.ENOMEM} {
		if strings.Contains(text, errno.Error()) {
			return true
		}
	}
	return errors.Is(err, qemu.ErrNetwork) || errors.Is(err, libvirt.ErrUnavailable)
}

// useToken records the fencing token of the assignment in the VM's directory. If the token has changed and another host
// has run the VM since, it first discards the directory, because the disk in it is out of date.
func (m *vm) useToken(a *assignment) error {
	encoded, err := json.Marshal(a.token)
	if err != nil {
		return err
	}
	path := filepath.Join(m.dir, tokenFile)
	_, own := ownDirMode(m.dir)
	if before, _ := os.ReadFile(path); !own || !bytes.Equal(before, encoded) {
		if a.spec.Disk != "" {
			err = discardVMDir(m.dir)
		}
		if err = errors.Join(err, makeVMDir(m.dir)); err == nil {
			err = os.WriteFile(path, encoded, 0o600)
		}
	}
	if err == nil {
		m.token, m.ownsDisk = a.token, false
		m.isTied = a.spec.Tied
	}
	return err
}

// tokenFile, in a VM's directory, holds the fencing token under which the VM runs. Its modification time is the time of
// the start. It is removed when this host stops managing the VM, after which other hosts may run the VM.
const tokenFile = "right"

// adopt takes over the VM in m.dir if an earlier process left it running.
func (m *vm) adopt(ctx context.Context, d driver) (err error) {
	if m.guest, err = d.Adopt(ctx, m.dir); err != nil {
		return err
	}
	_, err = os.Stat(filepath.Join(m.dir, markerFile))
	m.ownerIsStale = errors.Is(err, fs.ErrNotExist) && m.guest != nil && hadDisk(m.dir) && !hasLocalDisk(m.dir)
	if !m.ownerIsStale {
		markVMDir(m.dir)
	}
	m.loadHistory()
	if m.guest == nil {
		return m.stop()
	}
	encoded, err := os.ReadFile(filepath.Join(m.dir, tokenFile))
	if errors.Is(err, fs.ErrNotExist) { // This is an incoming migration that was never handed over to this host.
		return m.discard()
	}
	if err == nil {
		err = json.Unmarshal(encoded, &m.token)
	}
	var started fs.FileInfo
	if err == nil {
		started, err = os.Stat(filepath.Join(m.dir, tokenFile))
	}
	if err != nil {
		return fmt.Errorf("adopt the VM in %s: %w", m.dir, err)
	}
	m.report.State, m.report.Since, m.report.Starts = publish.MachineRuns, started.ModTime(), 1
	return nil
}

// hasStaleToken reports whether the VM's fencing token differs from the current one. If it does, another host may have
// run the VM since, and the VM is fenced off unless it is tied.
func (m *vm) hasStaleToken(current *publish.Right) bool {
	return !sameToken(m.token, current)
}

func sameToken(a, b *publish.Right) bool { return a == b || a != nil && b != nil && *a == *b }

// setOrdered records the number of the operator's latest start command. A new number resets the backoff of a VM that is
// not running.
func (m *vm) setOrdered(accel uint64) {
	if m.guest == nil && m.report.Ordered != accel {
		m.report.Starts, m.report.GivenUp, m.retryAt = 0, false, time.Time{}
	}
	m.report.Ordered = accel
}

// recordFailure records why the VM is not running, and schedules the next start.
func (m *vm) recordFailure(why string) {
	if m.report.State == publish.MachineRuns && time.Since(m.report.Since) > stableUptime {
		m.report.Starts = 1
	}
	m.report.State, m.report.Since, m.report.Why = publish.MachineFailed, time.Now(), why
	m.report.GivenUp, m.report.HostFault, m.report.Offline = m.report.Starts >= startsMax, false, ""
	m.retryAt = time.Now().Add(min(retryMin<<min(m.report.Starts-1, 10), retryMax))
}

// checkExit cleans up and records a failure if the VM has exited.
func (rec *reconciler) checkExit(ctx context.Context, m *vm) {
	if m.guest == nil {
		return
	}
	select {
	case <-m.guest.Ended():
	default:
		return
	}
	output := m.guest.ConsoleOutput(ctx)
	rec.consoles.recordExit(exitOutput{m.name(), m.report.ID, output})
	why := exitReason(m.name(), output)
	if err := m.guest.Kill(); err != nil {
		why += "; " + err.Error()
	} else {
		m.guest = nil
	}
	m.recordFailure(why)
}

// stop powers the VM off if it is running, and leaves its disk in place.
func (m *vm) stop() error {
	if m.guest != nil {
		// A killed process runs no more instructions, and keeps the lock on its disk until its last write has ended.
		if err := m.guest.Kill(); err != nil && !errors.Is(err, qemu.ErrExiting) {
			return fmt.Errorf("stop the VM in %s: %w", m.dir, err)
		}
		m.guest = nil
	}
	if m.outgoing != nil {
		m.outgoing.cancel()
	}
	m.ownerIsStale, m.unusable, m.shutdown = false, nil, shutdown{}
	m.setAwaitsRecovery(false)
	m.report, m.retryAt, m.outgoing, m.arrival = publish.MachineReport{ID: m.report.ID}, time.Time{}, nil, nil
	if _, own := ownDirMode(m.dir); !own {
		return nil
	}
	if err := removeIfExists(filepath.Join(m.dir, tokenFile)); err != nil {
		return fmt.Errorf("remove the fencing token of a stopped VM: %w", err)
	}
	return nil
}

// discard stops the VM and removes its directory, but retains its disk.
func (m *vm) discard() error {
	if err := m.stop(); err != nil {
		return err
	}
	m.label = nil
	return discardVMDir(m.dir)
}

// restartReasonFile, in a VM's directory, holds the reason for the latest restart, so that the next rollcall-vmd can
// report it.
const restartReasonFile = "anew"

// restartReason returns why the VM is being restarted, or "" if this is its first start.
func (m *vm) restartReason(a *assignment) string {
	switch {
	case m.report.State == publish.MachineFailed:
		return m.report.Why
	case a.spec.Anew != "":
		return a.spec.Anew
	case m.exitedUnseen:
		return "it exited while rollcall-vmd was not running, for example because the host was powered off"
	case m.report.Migration != nil && m.report.Migration.Outcome == publish.MigrationRestarted:
		return "its " + m.report.Migration.Why
	case a.spec.Ordered != 0:
		return "it was started at the operator's request after a stop"
	}
	return ""
}

// recordStart saves the restart reason.
func (m *vm) recordStart(why string) error {
	m.report.Anew, m.exitedUnseen = why, false
	m.forgetMigration()
	return os.WriteFile(filepath.Join(m.dir, restartReasonFile), []byte(why), 0o600)
}

// loadHistory restores the restart reason of an adopted VM, and detects whether the VM exited while rollcall-vmd was
// not running.
func (m *vm) loadHistory() {
	why, _ := os.ReadFile(filepath.Join(m.dir, restartReasonFile))
	_, err := os.Stat(filepath.Join(m.dir, tokenFile))
	m.exitedUnseen = m.guest == nil && !errors.Is(err, fs.ErrNotExist)
	_, err = os.Stat(filepath.Join(m.dir, aheadFile))
	m.awaitsRecovery = err == nil
	if m.guest != nil {
		m.report.Anew = withoutConsoleOutput(string(why))
	}
}
