package api

import (
	"context"
	"errors"
	"time"

	"rollcall/cmd/internal/daemon/snapshot"
	"rollcall/control/protocol"
	"rollcall/view/publish"
)

// lease says whether a view could be trusted when it was read, and for how much longer.
type lease struct {
	valid bool
	left  time.Duration
}

// HasValidView reports whether the node holds a valid view.
func (s *Source) HasValidView() bool {
	_, l := s.currentView()
	return l.valid
}

// currentView returns the installed view, which may be nil, and its lease. Every document that reports validity must
// take both from here, because the kernel can learn of a newer view at any time after the request's call of Refresh.
// currentView then waits for that view, unless a wait for it has already timed out.
func (s *Source) currentView() (in *snapshot.View, l lease) {
	ctx, cancel := context.WithTimeout(context.Background(), refreshTimeout)
	defer cancel()
	for ; ; s.Refresh(ctx) {
		if in = s.Installed(); in == nil {
			return nil, lease{}
		}
		l.valid, l.left = s.Lease(in.Cluster)
		// Behind must come first, because it turns false when the newer view is installed.
		isSuperseded := !l.valid && (s.Behind() || s.Installed() != in)
		if !isSuperseded || s.overdue.Load() == in.Cluster || ctx.Err() != nil {
			return in, l
		}
	}
}

// Refresh implements apiserver.Source. It wakes the event loop if the published state is stale. If the kernel
// already knows of a newer view, Refresh also waits for the loop to install it, because the older one is invalid.
func (s *Source) Refresh(ctx context.Context) {
	host, timeout := s.Host(), refreshTimeout
	switch {
	case s.Stuck.Text() != "": // The loop may be blocked, so use the short timeout.
	case host == nil, s.Installed() == nil && s.Behind():
		timeout = startupTimeout // Without a longer wait, all nodes would be shown as absent.
	case s.Now().Since(host.At) < freshFor && !s.Behind():
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// An error means that the loop is busy, so it is already awake.
	_ = s.Daemon.Submit(ctx, publish.Order{}, protocol.HostInput{})
	for changed := s.Changed(); s.Host() == nil || s.Behind(); changed = s.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			if in := s.Installed(); in != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				s.overdue.Store(in.Cluster)
			}
			return
		}
	}
}

const (
	freshFor       = time.Second            // how long a snapshot is served without a refresh
	refreshTimeout = 250 * time.Millisecond // how long a request waits for a refresh
	startupTimeout = 2 * time.Second        // replaces refreshTimeout while a new daemon loads the kernel's state
)
