package vmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"rollcall/cmd/internal/host/interruptible"
	"rollcall/cmd/internal/host/sdnotify"
	"rollcall/view/publish"
)

// powerButton is implemented by a runningVM whose guest can be asked to shut down.
type powerButton interface {
	// PressPowerButton sends the guest an ACPI event, which the guest may ignore.
	PressPowerButton(ctx context.Context) error
}

// pressInterval is the time between two requests to shut down. A guest that is still booting misses the request, and so
// does a libvirt that is restarting.
const pressInterval = 3 * time.Second

// shutdown is the progress of a guest's clean shutdown. It is zero until the first request.
type shutdown struct {
	began, pressed time.Time
	limit          time.Duration // limit is the time that the guest gets after began.
}

// canShutDown reports whether a VM's guest could react to its power button.
func (m *vm) canShutDown() bool {
	_, ok := m.guest.(powerButton)
	return ok && (m.pausedSince == nil || m.pausedSince.Load() == nil)
}

// requestShutdown presses the power button of a VM that can shut down.
func (rec *reconciler) requestShutdown(ctx context.Context, m *vm) {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	err := m.guest.(powerButton).PressPowerButton(ctx)
	if err != nil { // A busy QEMU may still carry the request out.
		rec.log.Warn().Err(err).Str("machine", filepath.Base(m.dir)).Msg("failed to ask the guest to shut down")
	}
}

// shutdownLimit returns the time that the guest of a VM which this host should no longer run gets to shut down.
func (rec *reconciler) shutdownLimit(p *pass, m *vm) time.Duration {
	r := p.desired.Records.Find(m.report.ID)
	if r == nil {
		return 0 // Nothing shows that the VM runs nowhere else.
	}
	// A VM leaves a host only if that host releases it or leaves the view, which changes the token.
	isOnlyCopy := !m.hasStaleToken(p.token)
	switch isRemoved := r.Cluster == ""; {
	case isRemoved && (hasLocalDisk(m.dir) || isOnlyCopy && hadDisk(m.dir)): // The retained disk should be clean.
		return rec.shutdownTimeout
	case isRemoved:
		return 0
	case isOnlyCopy, slices.Contains(p.desired.Keep, m.report.ID), hasNewestLocalDisk(m, r): // No other host is known to have run it.
		return time.Duration(r.Shutdown) * time.Second // It is 0 while the VM should run on another host.
	}
	return 0 // The VM may already run elsewhere.
}

// hasNewestLocalDisk reports whether the disk in the VM's directory is the one that its record r shows, as on a renamed host.
func hasNewestLocalDisk(m *vm, r *publish.VirtualRecord) bool {
	l, _ := readLabel(filepath.Join(m.dir, diskFile))
	return r.Serial > 0 && l.belongsTo(r) && !l.isOlderThan(r.Serial, r.Revision)
}

// awaitsShutdown reports whether a VM must keep running, because its guest has not used up the given time to shut down.
// It presses the power button when that is due.
func (rec *reconciler) awaitsShutdown(ctx context.Context, p *pass, m *vm, limit time.Duration) bool {
	m.shutdown.limit = limit
	if limit == 0 || m.guest == nil || m.outgoing != nil || isClosed(m.guest.Ended()) {
		return false
	}
	if m.canShutDown() && time.Since(m.shutdown.pressed) >= pressInterval {
		m.shutdown.began = cmp.Or(m.shutdown.began, time.Now())
		rec.requestShutdown(ctx, m)
		m.shutdown.pressed = time.Now()
	}
	if m.shutdown.began.IsZero() {
		return false
	}
	left := limit - time.Since(m.shutdown.began)
	if left <= 0 {
		rec.log.Warn().Str("machine", filepath.Base(m.dir)).Msg("the guest did not shut down in time; powering it off")
		return false
	}
	p.repeatWithin(min(left, pressInterval))
	return true
}

// finishShutdown handles a VM that an operator has started while its guest was shutting down. The shutdown runs its
// course, and the VM then boots again.
func (rec *reconciler) finishShutdown(ctx context.Context, p *pass, m *vm) {
	if m.outgoing != nil { // A live migration has taken over.
		m.shutdown = shutdown{}
	}
	if m.shutdown.began.IsZero() || rec.awaitsShutdown(ctx, p, m, m.shutdown.limit) {
		return
	}
	if err := m.stop(); err != nil {
		rec.retryAfterError(p, filepath.Base(m.dir), err, "failed to power the VM off before its next start")
	}
}

// eachGuest calls f concurrently for the running VMs that have no running step, and waits for the calls.
func (rec *reconciler) eachGuest(f func(*vm)) {
	var calls sync.WaitGroup
	for _, m := range rec.vms {
		if !m.steps.isBusy() && m.guest != nil {
			calls.Go(func() { f(m) })
		}
	}
	calls.Wait()
}

// shutDownGuests asks all guests to shut down, and waits for them for up to rec.shutdownTimeout.
func (rec *reconciler) shutDownGuests(ctx context.Context) {
	if rec.shutdownTimeout == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rec.shutdownTimeout)
	defer cancel()
	rec.eachGuest(func(m *vm) {
		if !m.canShutDown() {
			return
		}
		for ctx.Err() == nil {
			rec.requestShutdown(ctx, m)
			select {
			case <-m.guest.Ended():
				rec.log.Info().Str("machine", filepath.Base(m.dir)).Msg("the guest has shut down")
				return
			case <-time.After(pressInterval):
			case <-ctx.Done():
			}
		}
		rec.log.Warn().Str("machine", filepath.Base(m.dir)).Msg("the guest did not shut down in time")
	})
}

// supervised is implemented by a runningVM that needs rollcall-vmd in order to reboot.
type supervised interface {
	// Unsupervise makes the VM reboot and power off by itself, until it is adopted.
	Unsupervise(ctx context.Context) error
}

// leaveGuests prepares the running VMs for the exit of this process. If the host is shutting down, it shuts them down.
func (rec *reconciler) leaveGuests(ctx context.Context) {
	if err := feedWatchdogDuring(func() error { return rec.shutDownWithHost(ctx) }); err != nil {
		rec.log.Warn().Err(err).Msg("cannot determine whether the host is shutting down, so the guests keep running; " +
			"if it is, they will lose power")
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	rec.eachGuest(func(m *vm) {
		if guest, ok := m.guest.(supervised); ok {
			if err := guest.Unsupervise(ctx); err != nil {
				rec.log.Warn().Err(err).Str("machine", filepath.Base(m.dir)).Msg("the guest cannot reboot until this service runs again")
			}
		}
	})
}

// shutDownWithHost shuts the guests down if the host is shutting down. It returns an error if that is unknown.
func (rec *reconciler) shutDownWithHost(ctx context.Context) error {
	if rec.shutdownTimeout == 0 || len(rec.vms) == 0 {
		return nil
	}
	stopping, err := isHostStopping(ctx)
	if stopping {
		_ = sdnotify.Send(fmt.Sprint("EXTEND_TIMEOUT_USEC=", (rec.shutdownTimeout+time.Minute).Microseconds()), time.Second)
		rec.shutDownGuests(ctx)
	}
	return err
}

// isHostStopping reports whether systemd is shutting the host down. It returns an error if systemd does not answer
// within daemonTimeout. A longer wait would make rollcalld report this process as hung.
func isHostStopping(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, daemonTimeout)
	defer cancel()
	for {
		var stderr strings.Builder
		query := exec.CommandContext(ctx, "systemctl", "is-system-running")
		query.Stderr = &stderr
		out, err := query.Output() // It fails in every state but one.
		if state := strings.TrimSpace(string(out)); state != "" && state != "unknown" || errors.Is(err, exec.ErrNotFound) {
			return state == "stopping", nil
		}
		if !interruptible.Sleep(ctx, 250*time.Millisecond) {
			return false, fmt.Errorf("systemctl is-system-running printed no state within %v: %v: %q", daemonTimeout, err, stderr.String())
		}
	}
}
