package vmd

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"rollcall/cmd/internal/host/sdnotify"
	"rollcall/cmd/internal/vm/vmhost"
)

// If the reconciler's loop hangs, systemd restarts the service, and rollcalld gives away the VMs that have no tap
// device on this host. A process that recovers from a hang may therefore hold assignments that are no longer true. For
// that reason each start creates the VM's tap device first, and then asks rollcalld whether the VM is still assigned
// here. Either rollcalld sees the device and keeps the VM, or the answer shows that the VM is being given away.

// daemonTimeout limits the wait for an answer from rollcalld.
const daemonTimeout = 10 * time.Second

// liveness shows systemd and rollcalld that the reconciler's loop runs. The zero value informs only systemd.
type liveness struct {
	heartbeat *vmhost.Heartbeat
	last      atomic.Pointer[time.Time] // last is the time of the latest heartbeat, or nil before the first.
	// stalled is set if the loop has hung since rollcalld last accepted a connection for the desired state.
	stalled atomic.Bool
}

// beat records that the loop runs.
func (l *liveness) beat() {
	if l.isOverdue() {
		l.stalled.Store(true)
	}
	now := time.Now()
	l.last.Store(&now)
	if l.heartbeat != nil {
		_ = l.heartbeat.Beat() // If this keeps failing, rollcalld reports a hang.
	}
	feedWatchdog()
}

func (l *liveness) isOverdue() bool {
	last := l.last.Load()
	return last != nil && time.Since(*last) > vmhost.HungAfter
}

// feedWatchdog shows systemd that the loop runs. If systemd's queue stays full, the next heartbeat tries again.
func feedWatchdog() { _ = sdnotify.Send(systemd.SdNotifyWatchdog, time.Second) }

// feedWatchdogDuring runs f, and keeps systemd from restarting the service meanwhile. It is for a wait that a restart
// would only repeat. rollcalld still reports a hang.
func feedWatchdogDuring(f func() error) error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	for {
		select {
		case err := <-done:
			return err
		case <-time.After(vmhost.HeartbeatInterval):
			feedWatchdog()
		}
	}
}

// errUnconfirmed means that a VM was not started because it may belong to another host by now.
var errUnconfirmed = errors.New("rollcalld has not confirmed that the VM is still assigned to this host")

// confirmAssignment returns errUnconfirmed unless this host should still run a VM. The VM's tap device must exist.
// While rollcalld is down, the last desired state counts, unless the loop has hung since it arrived.
func (rec *reconciler) confirmAssignment(ctx context.Context, id uint64) error {
	ctx, cancel := context.WithTimeout(ctx, daemonTimeout)
	defer cancel()
	for d, err := range rec.client.Hosted(ctx) {
		if err != nil {
			break
		}
		if !d.Valid || findVM(d, d.Clusters, id) == nil {
			return errUnconfirmed
		}
		return nil
	}
	if rec.liveness.isOverdue() || rec.liveness.stalled.Load() {
		return errUnconfirmed
	}
	return nil
}
