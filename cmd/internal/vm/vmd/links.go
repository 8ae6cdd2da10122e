package vmd

import (
	"context"
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// connector is implemented by a driver whose VMs have tap devices.
type connector interface {
	// Connect makes sure that the tap device of a running VM is up and attached to a working bridge. It reports whether
	// it had to repair anything.
	Connect(id uint64) (repaired bool, _ error)
	// Unplug detaches the tap device from its bridge, until the next call of Connect.
	Unplug(id uint64) error
}

// reconcileTap reconnects a running VM if its bridge has been replaced, as ifdown and ifup do.
func (rec *reconciler) reconcileTap(m *vm, a *assignment) {
	driver, ok := rec.driver.(connector)
	if !ok || m.outgoing != nil { // A migration decides when its paused copy may be connected.
		return
	}
	before := m.report.Offline
	repaired, err := driver.Connect(a.spec.ID)
	if m.report.Offline = ""; err != nil {
		m.report.Offline = err.Error()
	}
	if repaired {
		rec.log.Info().Str("machine", a.spec.Name).Msg("reconnected the VM to its bridge")
	}
	if err != nil && m.report.Offline != before {
		rec.log.Warn().Err(err).Str("machine", a.spec.Name).Msg("the VM has no network")
	}
}

// whyDisconnected is the report on a guest that disconnect has taken off its bridge.
const whyDisconnected = "the cluster has forgotten it"

// disconnect takes a forgotten guest off its bridge until reconcileTap reconnects it. The fence would not suffice, because
// that of a tied VM never closes.
func (rec *reconciler) disconnect(m *vm) {
	driver, ok := rec.driver.(connector)
	if !ok || m.guest == nil || m.report.Offline == whyDisconnected {
		return
	}
	if err := driver.Unplug(m.report.ID); err != nil {
		rec.log.Error().Err(err).Str("folder", m.dir).Msg("failed to disconnect a VM that the cluster has forgotten")
		return
	}
	m.report.Offline = whyDisconnected
}

// watchLinks requests a pass after a network device has changed, at most once in retryMin, until ctx is canceled.
func (rec *reconciler) watchLinks(ctx context.Context) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		rec.log.Warn().Err(err).Msg("failed to watch the network devices; checking them once a minute")
		return
	}
	socket := os.NewFile(uintptr(fd), "netlink")
	defer socket.Close()
	err = unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_LINK})
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	// The messages are not parsed, and the loss of some, which ENOBUFS reports, is a change like any other.
	for buffer := make([]byte, 1); ctx.Err() == nil; {
		if err != nil && !errors.Is(err, unix.ENOBUFS) && !errors.Is(err, os.ErrDeadlineExceeded) {
			rec.log.Warn().Err(err).Msg("failed to watch the network devices; checking them once a minute")
			return
		}
		_ = socket.SetReadDeadline(time.Time{})
		_, err = socket.Read(buffer)
		for _ = socket.SetReadDeadline(time.Now().Add(retryMin)); err == nil; {
			_, err = socket.Read(buffer)
		}
		rec.wake()
	}
}
