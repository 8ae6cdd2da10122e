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

// vouchFor is for how long at most this host answers for a machine that is paused. Then its virtual cluster removes it,
// like any that is silent.
const vouchFor = 5 * time.Minute

// pausing is a running machine whose driver hears when somebody pauses it.
type pausing interface {
	// FollowPauses calls f with whether the machine is paused, at once and each time that this changes.
	FollowPauses(f func(paused bool))
}

// standIn has this host's kernel answer for a machine whenever that is paused, and the loop look again.
func (h *hands) standIn(m *machine) {
	m.paused = new(atomic.Pointer[time.Time])
	device, since := deviceOf(m.report.ID), m.paused
	if p, hears := m.now.(pausing); hears {
		p.FollowPauses(func(paused bool) {
			var err error
			if now := time.Now(); paused {
				err = dataplane.Freeze(device, vouchFor)
				since.Store(&now)
			} else {
				err = dataplane.Thaw(device)
				since.Store(nil)
			}
			if err != nil {
				h.log.Error().Err(err).Bool("paused", paused).Msg("the fence of a machine does not know whether that is paused")
			}
			h.wake()
		})
	}
}

// told is the machine's report, as it fares now.
func (m *machine) told() publish.MachineReport {
	r := m.report
	if m.now != nil {
		if since := m.paused.Load(); since != nil {
			r.State, r.Since, r.Why = publish.MachinePaused, *since, m.full
		}
	}
	return r
}

// needing is a running machine that stands still when there is no room to write to its disk.
type needing interface {
	Full(ctx context.Context) bool // whether it does
	Continue(ctx context.Context) error
}

// A machine without room goes on as soon as there is so much, in bytes. That is looked at so often.
const (
	roomLeast = 16 << 20
	roomEvery = 5 * time.Second
)

// makeGoOn has a machine go on that stood still without room, once there is some. It returns when to look again.
func (h *hands) makeGoOn(ctx context.Context, m *machine) time.Duration {
	was := m.full
	m.full = ""
	n, can := m.now.(needing)
	if !can || m.paused.Load() == nil {
		return retryLast
	}
	ctx, cancel := context.WithTimeout(ctx, listenTime)
	defer cancel()
	if !n.Full(ctx) {
		return retryLast // somebody paused it
	}
	var at unix.Statfs_t
	err := unix.Statfs(m.folder, &at)
	free := at.Bavail * uint64(at.Bsize)
	if err == nil && free >= roomLeast {
		if err = n.Continue(ctx); err == nil {
			h.log.Info().Str("folder", m.folder).Msg("a machine goes on: there is room for its disk")
			return roomEvery
		}
	}
	m.full = fmt.Sprintf("no room for its disk: %s has %d MiB left; it goes on when there are %d", h.dir, free>>20, roomLeast>>20)
	if err != nil {
		m.full = "no room was left for its disk, and it does not go on: " + err.Error()
	}
	if was == "" {
		h.log.Warn().Str("folder", m.folder).Msg("a machine stands still: " + m.full)
	}
	return roomEvery
}
